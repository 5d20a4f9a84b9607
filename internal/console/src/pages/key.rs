//! One key: its value in the form that tells most, and how it came to be.
use askama::Template;
use bytes::Bytes;
use http::header::{CONTENT_DISPOSITION, HeaderValue};
use http::{StatusCode, header};
use varve_client::proto::mvccpb::KeyValue;
use varve_diagnosis::units::{number, size};
use varve_kubernetes::{Opaque, decode};

use super::Shown;
use super::history::{Timeline, show_deleted};
use super::keys::{Crumb, Separator, crumbs};
use crate::cluster::history;
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter, plain};
use crate::text::value::{self, Form};
use crate::web::answer::{page, whole};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "key.html")]
struct KeyPage {
    frame: Frame,
    crumbs: Vec<Crumb>,
    name: Markup,
    link: String,
    /// The revision that is shown, if it is not the newest.
    revision: Option<String>,
    /// What links carry along to stay there.
    at: String,
    facts: Facts,
    forms: Vec<Form>,
    form: Form,
    /// Why a Kubernetes object is not decoded.
    opaque: Option<Opaque>,
    value: Markup,
    is_empty: bool,
    is_editable: bool,
    is_cut: bool,
    timeline: Timeline,
}

/// What is known of a pair beside key and value.
struct Facts {
    size: String,
    created: String,
    modified: String,
    version: String,
    lease: Option<String>,
}

/// The requested key, and the requested revision unless it is the latest.
fn requested(visit: &Visit) -> Result<(Bytes, Option<i64>), Failure> {
    let name = visit.query.bytes("key");
    if name.is_empty() {
        return Err(Failure::Wrong("No key specified.".to_owned()));
    }
    let revision = visit.query.number("revision");
    Ok((name, revision.filter(|revision| *revision > 0)))
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let (name, revision) = requested(visit)?;
    let Some(pair) = history::at(&visit.client, &name, revision.unwrap_or(0)).await? else {
        return Box::pin(show_deleted(site, visit, &name, revision.unwrap_or(0))).await;
    };
    let timeline = Timeline::load(site, visit, None, Some(pair.clone())).await?;
    let forms = value::forms(&pair.value);
    let asked = visit.query.text("as");
    let form = forms.iter().copied().find(|form| form.word() == asked);
    let form = form.or(forms.first().copied()).unwrap_or(Form::Hex);
    let whole = visit.query.get("whole").is_some();
    let shown = value::show(&pair.value, form, whole);
    let key_page = KeyPage {
        frame: site.frame(visit, Place::Keys, plain(&pair.key)),
        crumbs: crumbs("keys", parent(&pair.key), Separator(b'/')),
        name: key(&pair.key),
        link: parameter(&pair.key),
        at: revision.map_or_default(|revision| format!("&revision={revision}")),
        revision: revision.map(number),
        facts: facts(&pair),
        forms,
        form,
        opaque: decode(&pair.value).and_then(Result::err),
        value: shown.markup,
        is_empty: pair.value.is_empty(),
        is_editable: value::is_editable(&pair.value),
        is_cut: shown.is_cut,
        timeline,
    };
    Ok(page(StatusCode::OK, &key_page))
}

fn facts(pair: &KeyValue) -> Facts {
    Facts {
        size: size(pair.value.len() as u64),
        created: number(pair.create_revision),
        modified: number(pair.mod_revision),
        version: number(pair.version),
        lease: (pair.lease != 0).then(|| format!("{:x}", pair.lease)),
    }
}

/// The folder that a key is in; empty at the top.
fn parent(key: &[u8]) -> &[u8] {
    let end = key
        .iter()
        .rposition(|byte| *byte == b'/')
        .map_or(0, |at| at + 1);
    &key[..end]
}

/// The value as a file, whatever it holds: no browser may take it for a page.
pub(crate) async fn download(visit: &Visit) -> Shown {
    let (name, revision) = requested(visit)?;
    let pair = history::at(&visit.client, &name, revision.unwrap_or(0)).await?;
    let pair = pair.ok_or_else(|| Failure::Missing(format!("Key {} not found.", plain(&name))))?;
    let mut answer = whole(StatusCode::OK, "application/octet-stream", pair.value);
    let name: String = parent_less(&pair.key).chars().take(100).collect();
    let name = format!("attachment; filename=\"{name}\"");
    let name = HeaderValue::from_str(&name).unwrap_or(HeaderValue::from_static("attachment"));
    answer.headers_mut().insert(CONTENT_DISPOSITION, name);
    answer.headers_mut().insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox"),
    );
    Ok(answer)
}

/// The last part of a key, with what every file system and header takes.
fn parent_less(key: &[u8]) -> String {
    let name = key.get(parent(key).len()..).unwrap_or_default();
    let harmless = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let name: String = name
        .iter()
        .map(|byte| {
            if harmless(byte) {
                char::from(*byte)
            } else {
                '_'
            }
        })
        .collect();
    if name.trim_matches('.').is_empty() {
        "value".to_owned()
    } else {
        name
    }
}
