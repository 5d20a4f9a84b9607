//! What changes something. Nothing is written before its consequences were shown and confirmed.
use askama::Template;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::StatusCode;
use varve_client::proto::etcdserverpb::alarm_request::AlarmAction;
use varve_client::proto::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
};
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Operation as _, modified_at};

use super::Shown;
use crate::cluster::{history, leases};
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter, plain};
use crate::text::diff::{self, Line};
use crate::text::value::is_editable;
use crate::web::answer::{page, see};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

/// Keys of a lease that are named before it is revoked.
const NAMED_KEYS: usize = 20;

#[derive(Template)]
#[template(path = "edit.html")]
struct Edit {
    frame: Frame,
    /// `None` for a new key.
    name: Option<Markup>,
    key64: String,
    value: String,
    /// When the value was written that is edited; 0 for a new key.
    seen: i64,
    back: String,
}

#[derive(Template)]
#[template(path = "confirm.html")]
struct Confirm {
    frame: Frame,
    question: &'static str,
    name: Markup,
    notes: Vec<Markup>,
    lines: Vec<Line>,
    /// Where the form goes, and what it sends.
    action: &'static str,
    hidden: Vec<(&'static str, String)>,
    button: &'static str,
    /// Whether something is lost.
    destroys: bool,
    back: String,
}

fn key_link(name: &[u8]) -> String {
    format!("key?key={}", parameter(name))
}

/// The current state of a key, if there is one.
async fn current(visit: &Visit, name: &Bytes) -> Result<Option<KeyValue>, Failure> {
    Ok(history::at(&visit.client, name, 0).await?)
}

fn damaged() -> Failure {
    Failure::Wrong("Invalid form data.".to_owned())
}

/// Bytes that a form carries unseen.
fn carried(visit: &Visit, field: &str) -> Result<Bytes, Failure> {
    let bytes = STANDARD.decode(visit.form.bytes(field));
    bytes.map(Bytes::from).map_err(|_| damaged())
}

/// Shows a field with the value of a key, or with none for a new one.
pub(crate) async fn edit(site: &Site, visit: &Visit) -> Shown {
    let name = visit.query.bytes("key");
    let pair = if name.is_empty() {
        None
    } else {
        current(visit, &name).await?
    };
    let pair = pair.unwrap_or_default();
    if !is_editable(&pair.value) {
        let why = "This value is binary or too large to edit here. Use `varvectl put`.";
        return Err(Failure::Wrong(why.to_owned()));
    }
    let edit = Edit {
        frame: site.frame(visit, Place::Keys, "Edit key"),
        name: (!name.is_empty()).then(|| key(&name)),
        key64: STANDARD.encode(&name),
        value: String::from_utf8_lossy(&pair.value).into_owned(),
        seen: pair.mod_revision,
        back: if name.is_empty() {
            "keys".to_owned()
        } else {
            key_link(&name)
        },
    };
    Ok(page(StatusCode::OK, &edit))
}

/// Shows what a write would change.
pub(crate) async fn review(site: &Site, visit: &Visit) -> Shown {
    let name = match visit.form.get("name") {
        Some(name) => name.clone(),
        None => carried(visit, "key64")?,
    };
    if name.is_empty() {
        return Err(Failure::Wrong("The key must not be empty.".to_owned()));
    }
    // Browsers write each end of a line as two characters.
    let value = visit.form.text("value").replace("\r\n", "\n");
    let seen = visit.form.number("seen").unwrap_or(0);
    let before = current(visit, &name).await?;
    let old = before.as_ref().map_or_default(|pair| pair.value.clone());
    let is_same = before.is_some() && old == value;
    let confirm = Confirm {
        frame: site.frame(visit, Place::Keys, "Confirm change"),
        question: if before.is_some() {
            "Save this change?"
        } else {
            "Create this key?"
        },
        name: key(&name),
        notes: is_same
            .then(|| key(b"The value is unchanged. Saving creates a new revision."))
            .into_iter()
            .collect(),
        lines: diff::diff(&old, value.as_bytes()),
        action: "write",
        hidden: vec![
            ("key64", STANDARD.encode(&name)),
            ("value64", STANDARD.encode(&value)),
            ("seen", seen.to_string()),
        ],
        button: "Save",
        destroys: false,
        back: if before.is_some() {
            key_link(&name)
        } else {
            "keys".to_owned()
        },
    };
    Ok(page(StatusCode::OK, &confirm))
}

/// Writes what was confirmed.
pub(crate) async fn write(visit: &Visit) -> Shown {
    let name = carried(visit, "key64")?;
    let request = PutRequest {
        key: name.clone(),
        value: carried(visit, "value64")?,
        // A key that is there keeps its lease.
        ignore_lease: visit.form.number("seen") != Some(0),
        ..PutRequest::default()
    };
    unless_changed(visit, &name, request.operation()).await?;
    Ok(see(&key_link(&name)))
}

/// Asks whether a key shall go.
pub(crate) async fn ask_delete(site: &Site, visit: &Visit) -> Shown {
    let name = visit.query.bytes("key");
    let missing = || Failure::Missing(format!("Key {} not found.", plain(&name)));
    let pair = current(visit, &name).await?.ok_or_else(missing)?;
    let confirm = Confirm {
        frame: site.frame(visit, Place::Keys, "Confirm deletion"),
        question: "Delete this key?",
        name: key(&name),
        notes: Vec::new(),
        lines: diff::diff(&pair.value, b""),
        action: "delete",
        hidden: vec![
            ("key64", STANDARD.encode(&name)),
            ("seen", pair.mod_revision.to_string()),
        ],
        button: "Delete key",
        destroys: true,
        back: key_link(&name),
    };
    Ok(page(StatusCode::OK, &confirm))
}

/// Deletes the key that was confirmed.
pub(crate) async fn delete(visit: &Visit) -> Shown {
    let name = carried(visit, "key64")?;
    unless_changed(visit, &name, varve_client::delete(name.clone()).operation()).await?;
    Ok(see("keys"))
}

/// Carries something out unless the key was changed since the form was made.
async fn unless_changed(visit: &Visit, name: &Bytes, operation: RequestOp) -> Result<(), Failure> {
    let seen = visit.form.number("seen").ok_or_else(damaged)?;
    let request = TxnRequest {
        compare: vec![modified_at(name.clone(), seen)],
        success: vec![operation],
        ..TxnRequest::default()
    };
    if visit.client.txn(request).await?.succeeded {
        return Ok(());
    }
    let text = format!(
        "{} was modified after you loaded it. Nothing was written.",
        plain(name)
    );
    Err(Failure::Conflict(text))
}

/// Asks whether a lease shall end, and names the keys that go with it.
pub(crate) async fn ask_revoke(site: &Site, visit: &Visit) -> Shown {
    let id = visit.query.text("lease");
    let number = u64::from_str_radix(id, 16)
        .map_err(|_| damaged())?
        .cast_signed();
    let lease = leases::look(&visit.client, number)
        .await
        .map_err(Failure::Wrong)?;
    let mut notes = vec![key(match lease.keys.len() {
        0 => b"No keys are attached to this lease.",
        _ => b"These attached keys will be deleted:",
    })];
    notes.extend(lease.keys.iter().take(NAMED_KEYS).map(|name| key(name)));
    if let Some(others @ 1..) = lease.keys.len().checked_sub(NAMED_KEYS) {
        notes.push(key(format!("and {others} more").as_bytes()));
    }
    let confirm = Confirm {
        frame: site.frame(visit, Place::Leases, "Confirm revocation"),
        question: "Revoke this lease?",
        name: key(id.as_bytes()),
        notes,
        lines: Vec::new(),
        action: "revoke",
        hidden: vec![("lease", number.to_string())],
        button: "Revoke lease",
        destroys: true,
        back: "leases".to_owned(),
    };
    Ok(page(StatusCode::OK, &confirm))
}

/// Revokes the lease that was confirmed.
pub(crate) async fn revoke(visit: &Visit) -> Shown {
    let id = visit.form.number("lease").ok_or_else(damaged)?;
    visit.client.lease_revoke(LeaseRevokeRequest { id }).await?;
    Ok(see("leases"))
}

/// Asks whether an alarm shall be cleared.
pub(crate) fn ask_disarm(site: &Site, visit: &Visit) -> Shown {
    let alarm = visit
        .query
        .number("alarm")
        .and_then(|alarm| i32::try_from(alarm).ok());
    let kind = alarm
        .and_then(|alarm| AlarmType::try_from(alarm).ok())
        .ok_or_else(damaged)?;
    let member = visit.query.text("member").to_owned();
    let confirm = Confirm {
        frame: site.frame(visit, Place::Overview, "Confirm disarm"),
        question: "Disarm this alarm?",
        name: key(kind.as_str_name().as_bytes()),
        notes: vec![key(
            b"The alarm will be raised again if its cause persists.",
        )],
        lines: Vec::new(),
        action: "disarm",
        hidden: vec![("member", member), ("alarm", i32::from(kind).to_string())],
        button: "Disarm alarm",
        destroys: false,
        back: "./".to_owned(),
    };
    Ok(page(StatusCode::OK, &confirm))
}

/// Clears the alarm that was confirmed.
pub(crate) async fn disarm(visit: &Visit) -> Shown {
    let alarm = visit
        .form
        .number("alarm")
        .and_then(|alarm| i32::try_from(alarm).ok());
    let request = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id: visit.form.text("member").parse().map_err(|_| damaged())?,
        alarm: alarm.ok_or_else(damaged)?,
    };
    visit.client.alarm(request).await?;
    Ok(see("./"))
}
