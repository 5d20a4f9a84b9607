//! The audit log's records and their JSON form. Values, passwords and tokens are never formatted.
use std::io::Write as _;

use bytes::Bytes;
use varve_archive::{format_time, unix_ms};
use varve_diagnosis::reports::key_text;
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_proto::authpb::permission;
use varve_proto::etcdserverpb::AlarmType;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::downgrade_request::DowngradeAction;
use varve_proto::rpc::{Method, Status};
use varve_proto::wire::{Field, Fields};

use crate::observe::load::Client;

/// These bound the size of a record that a rejected client can cause.
const MAX_KEY_BYTES: usize = 1024;
const MAX_FAILED_OPERATIONS: usize = 8;
const MAX_PEER_URLS: usize = 16;

/// Whether calls of this method are recorded. A transaction is recorded only if it can write.
pub(crate) fn is_audited(method: Method) -> bool {
    use Method as M;
    matches!(
        method,
        M::Put
            | M::DeleteRange
            | M::Txn
            | M::Compact
            | M::LeaseGrant
            | M::LeaseRevoke
            | M::Lock
            | M::Unlock
            | M::Campaign
            | M::Proclaim
            | M::Resign
            | M::MemberAdd
            | M::MemberRemove
            | M::MemberUpdate
            | M::MemberPromote
            | M::Alarm
            | M::Defragment
            | M::Snapshot
            | M::MoveLeader
            | M::Downgrade
            | M::AuthEnable
            | M::AuthDisable
            | M::Authenticate
            | M::UserAdd
            | M::UserDelete
            | M::UserChangePassword
            | M::UserGrantRole
            | M::UserRevokeRole
            | M::RoleAdd
            | M::RoleDelete
            | M::RoleGrantPermission
            | M::RoleRevokePermission
    )
}

#[derive(Debug)]
pub(crate) struct Record<'a> {
    /// `None` for an expiry, which has no caller.
    pub(crate) client: Option<&'a Client>,
    pub(crate) subject: Subject,
    /// The revision that the request created.
    pub(crate) revision: Option<i64>,
    pub(crate) outcome: Outcome,
}

#[derive(Debug)]
pub(crate) enum Subject {
    Call(Method, Bytes),
    /// A `Txn` call that has been decoded.
    Txn(FlatTxn),
    /// The HTTP method and the path of a v2 request.
    V2(&'static str, Bytes),
    LeaseExpiry(i64),
}

#[derive(Debug)]
pub(crate) enum Outcome {
    Ok,
    /// The results of the comparisons of a transaction, and of the nested ones that ran, in that order.
    Txn(bool, Vec<bool>),
    Failed(Status),
    /// The request may still take effect.
    Unknown,
}

impl Record<'_> {
    /// Whether a client without any permission could have caused this record. An empty transaction needs none.
    pub(super) fn needs_no_permission(&self) -> bool {
        match self.outcome {
            Outcome::Ok => false,
            Outcome::Failed(_) => true,
            Outcome::Txn(..) | Outcome::Unknown => {
                self.revision.is_none() && self.client.is_none_or(|client| client.user().is_empty())
            }
        }
    }

    /// Formats the line after its timestamp. `search` relies on the revision coming first.
    pub(super) fn fields(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(256);
        let out = &mut text;
        if let Some(revision) = self.revision {
            field(out, "revision", &revision);
        }
        if let Some(client) = self.client {
            out.extend_from_slice(client.audit_fields.get_or_init(|| {
                let ((user, address), mut text) = (client.labels(), Vec::new());
                field(&mut text, "user", &user);
                field(&mut text, "address", &address);
                text
            }));
        }
        match &self.subject {
            Subject::Call(method, message) => {
                plain_field(out, "method", method.name().as_bytes());
                arguments(out, *method, message, &self.outcome);
            }
            Subject::Txn(txn) => {
                plain_field(out, "method", Method::Txn.name().as_bytes());
                txn_keys(out, txn, &self.outcome);
            }
            Subject::V2(method, path) => {
                plain_field(out, "method", method.as_bytes());
                keys(out, [("v2", &path[..], &[][..])]);
            }
            Subject::LeaseExpiry(id) => {
                plain_field(out, "method", b"LeaseExpiry");
                field(out, "lease", &format!("{id:016x}"));
            }
        }
        match &self.outcome {
            Outcome::Ok => plain_field(out, "outcome", b"ok"),
            Outcome::Txn(succeeded, _) => {
                plain_field(out, "outcome", b"ok");
                field(out, "succeeded", succeeded);
            }
            Outcome::Failed(status) => {
                plain_field(out, "outcome", b"failed");
                field(out, "error", status.message());
            }
            Outcome::Unknown => plain_field(out, "outcome", b"unknown"),
        }
        out.extend_from_slice(b"}\n");
        text
    }
}

/// Caches the start of a line, which is the same for all records of one millisecond.
#[derive(Debug, Default)]
pub(super) struct Timestamp {
    time_ms: Option<u64>,
    text: String,
}

impl Timestamp {
    pub(super) fn line_start(&mut self, time_ms: u64) -> &[u8] {
        if self.time_ms.replace(time_ms) != Some(time_ms) {
            self.text = format!(r#"{{"time":"{}""#, format_time(time_ms));
        }
        self.text.as_bytes()
    }
}

/// Appends the line that marks a gap.
pub(super) fn push_dropped(out: &mut Vec<u8>, count: u64) {
    let time = format_time(unix_ms());
    let _infallible = writeln!(out, r#"{{"time":"{time}","dropped":{count}}}"#);
}

#[inline]
fn field_name(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
}

#[inline]
fn field(out: &mut Vec<u8>, name: &str, value: &(impl serde::Serialize + ?Sized)) {
    field_name(out, name);
    let _infallible = serde_json::to_writer(out, value);
}

/// Writes a string that needs no escaping.
#[inline]
fn plain_field(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    field_name(out, name);
    out.push(b'"');
    out.extend_from_slice(value);
    out.push(b'"');
}

/// Writes the name of an enum value, or its number if it has none.
fn enum_field<E: TryFrom<i32>>(
    out: &mut Vec<u8>,
    name: &str,
    value: u64,
    text: fn(&E) -> &'static str,
) {
    match i32::try_from(value).map(E::try_from) {
        Ok(Ok(known)) => field(out, name, text(&known)),
        _ => field(out, name, &value.to_string()),
    }
}

fn key_field(out: &mut Vec<u8>, name: &str, key: &[u8]) {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !matches!(byte, b'\\' | b'"');
    if key.len() > MAX_KEY_BYTES {
        field(out, name, &(key_text(&key[..MAX_KEY_BYTES]) + "..."));
    } else if key.iter().all(is_plain) {
        plain_field(out, name, key);
    } else {
        field(out, name, &key_text(key));
    }
}

/// Writes operations, each with its key and its range end.
fn keys<'a>(
    out: &mut Vec<u8>,
    operations: impl IntoIterator<Item = (&'static str, &'a [u8], &'a [u8])>,
) {
    out.extend_from_slice(br#","keys":["#);
    for (i, (op, key, end)) in operations.into_iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        out.extend_from_slice(br#"{"op":""#);
        out.extend_from_slice(op.as_bytes());
        out.push(b'"');
        key_field(out, "key", key);
        if !end.is_empty() {
            key_field(out, "range_end", end);
        }
        out.push(b'}');
    }
    out.push(b']');
}

/// The fields of a message that have this number. The last one determines a scalar's value.
fn numbered(message: &[u8], number: u32) -> impl Iterator<Item = Field<'_>> {
    let fields = Fields::tolerant(message).map_while(Result::ok);
    fields.filter(move |field| field.number == number)
}

/// Writes what a call was aimed at. Only the fields named here are read, so no secret can be.
fn arguments(out: &mut Vec<u8>, method: Method, message: &Bytes, outcome: &Outcome) {
    use Method as M;
    fn last_bytes<'a>(fields: impl Iterator<Item = Field<'a>>) -> &'a [u8] {
        let bytes = fields.last().and_then(|field| field.bytes().ok());
        bytes.unwrap_or_default()
    }
    let bytes = |number| last_bytes(numbered(message, number));
    let number = |number| {
        let field = numbered(message, number).last();
        field
            .and_then(|field| field.uint64().ok())
            .unwrap_or_default()
    };
    // Protobuf merges the occurrences of a nested message.
    let nested = |outer, inner| {
        let messages = numbered(message, outer).filter_map(|field| field.bytes().ok());
        messages.flat_map(move |message| numbered(message, inner))
    };
    let leader_key = || last_bytes(nested(1, 2));
    let member = |out: &mut Vec<u8>, at| field(out, "member", &format!("{:x}", number(at)));
    let lease = |out: &mut Vec<u8>, at| field(out, "lease", &format!("{:016x}", number(at)));
    let peer_urls = |out: &mut Vec<u8>, at| {
        let urls = numbered(message, at).filter_map(|field| field.bytes().ok());
        let urls = urls.map(|url| key_text(&url[..url.len().min(MAX_KEY_BYTES)]));
        field(
            out,
            "peer_urls",
            &urls.take(MAX_PEER_URLS).collect::<Vec<_>>(),
        );
    };
    match method {
        M::Put => keys(out, [("put", bytes(1), &[][..])]),
        M::DeleteRange => keys(out, [("delete", bytes(1), bytes(2))]),
        M::Unlock => keys(out, [("delete", bytes(1), &[][..])]),
        M::Proclaim => keys(out, [("put", leader_key(), &[][..])]),
        M::Resign => keys(out, [("delete", leader_key(), &[][..])]),
        M::Txn => match FlatTxn::decode(message) {
            Ok(txn) => txn_keys(out, &txn, outcome),
            Err(_) => keys(out, []),
        },
        M::Compact => field(out, "compact_revision", &number(1)),
        M::LeaseGrant => {
            lease(out, 2);
            field(out, "ttl", &number(1));
        }
        M::LeaseRevoke => lease(out, 1),
        M::Lock | M::Campaign => {
            key_field(out, "name", bytes(1));
            lease(out, 2);
        }
        M::MemberAdd => {
            peer_urls(out, 1);
            field(out, "learner", &(number(2) != 0));
        }
        M::MemberUpdate => {
            member(out, 1);
            peer_urls(out, 2);
        }
        M::MemberRemove | M::MemberPromote | M::MoveLeader => member(out, 1),
        M::Alarm => {
            enum_field(out, "action", number(1), AlarmAction::as_str_name);
            member(out, 2);
            enum_field(out, "alarm", number(3), AlarmType::as_str_name);
        }
        M::Downgrade => {
            enum_field(out, "action", number(1), DowngradeAction::as_str_name);
            key_field(out, "version", bytes(2));
        }
        M::RoleGrantPermission => {
            key_field(out, "name", bytes(1));
            let kind = nested(2, 1).last().and_then(|field| field.uint64().ok());
            enum_field(
                out,
                "permission",
                kind.unwrap_or(0),
                permission::Type::as_str_name,
            );
            keys(
                out,
                [("grant", last_bytes(nested(2, 2)), last_bytes(nested(2, 3)))],
            );
        }
        M::RoleRevokePermission => {
            key_field(out, "name", bytes(1));
            keys(out, [("revoke", bytes(2), bytes(3))]);
        }
        M::UserGrantRole | M::UserRevokeRole => {
            key_field(out, "name", bytes(1));
            key_field(out, "role", bytes(2));
        }
        M::Authenticate
        | M::UserAdd
        | M::UserDelete
        | M::UserChangePassword
        | M::RoleAdd
        | M::RoleDelete => key_field(out, "name", bytes(1)),
        _ => {}
    }
}

/// Writes the puts and deletes that ran, or all of them if that is not known.
fn txn_keys(out: &mut Vec<u8>, txn: &FlatTxn, outcome: &Outcome) {
    fn written(op: &Op) -> Option<(&'static str, &[u8], &[u8])> {
        match op {
            Op::Put(put) => Some(("put", &put.key, &[])),
            Op::DeleteRange(delete) => Some(("delete", &delete.key, &delete.range_end)),
            _ => None,
        }
    }
    let all = txn.all_operations().filter_map(written);
    match outcome {
        Outcome::Txn(succeeded, nested) => {
            keys(out, executed(txn, *succeeded, nested).filter_map(written));
        }
        Outcome::Failed(_) => keys(out, all.take(MAX_FAILED_OPERATIONS)),
        Outcome::Ok | Outcome::Unknown => keys(out, all),
    }
}

/// The operations that ran, given the results of the outermost and of the nested comparisons.
fn executed<'a>(
    txn: &'a FlatTxn,
    succeeded: bool,
    nested: &'a [bool],
) -> impl Iterator<Item = &'a Op> {
    let branch = |level: usize, succeeded: bool| {
        let level = &txn.levels()[level];
        if succeeded {
            level.success.iter()
        } else {
            level.failure.iter()
        }
    };
    let (mut nested, mut current, mut outer) = (nested.iter(), branch(0, succeeded), Vec::new());
    std::iter::from_fn(move || {
        loop {
            match current.next() {
                Some(Op::Txn(level)) => {
                    if let Some(succeeded) = nested.next() {
                        outer.push(std::mem::replace(&mut current, branch(*level, *succeeded)));
                    }
                }
                Some(op) => return Some(op),
                None => current = outer.pop()?,
            }
        }
    })
}
