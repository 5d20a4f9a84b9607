//! The audit log's records and their JSON form. Values, passwords and tokens are never formatted.
use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use varve_archive::{format_time, unix_ms};
use varve_diagnosis::reports::key_text;
use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use varve_proto::v3electionpb::{ProclaimRequest, ResignRequest};
use varve_proto::wire::{self, Fields};
use varve_rpc::{Method, Status, decode};
use varve_state::apply::{FlatTxn, Op};

use crate::observe::load::Client;

/// Longer keys are cut, and a failed transaction lists only so many, so that a rejected client cannot quickly rotate
/// the earlier records away.
const MAX_KEY_BYTES: usize = 1024;
const MAX_FAILED_OPERATIONS: usize = 8;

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
pub(crate) struct Record {
    pub(crate) time_ms: u64,
    /// `None` for an expiry, which has no caller.
    pub(crate) client: Option<Arc<Client>>,
    pub(crate) subject: Subject,
    /// The revision that the request created.
    pub(crate) revision: Option<i64>,
    pub(crate) outcome: Outcome,
}

#[derive(Debug)]
pub(crate) enum Subject {
    Call(Method, Bytes),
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

impl Record {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.subject {
                Subject::Call(_, bytes) | Subject::V2(_, bytes) => bytes.len(),
                Subject::LeaseExpiry(_) => 0,
            }
    }
}

/// Formatted records.
#[derive(Debug, Default)]
pub(super) struct Lines {
    pub(super) text: Vec<u8>,
    /// The previous record's time and client with their text, which the next one often shares.
    time: (u64, String),
    client: Option<(Arc<Client>, Vec<u8>)>,
}

impl Lines {
    pub(super) fn push_dropped(&mut self, count: u64) {
        let time = format_time(unix_ms());
        let _infallible = writeln!(self.text, r#"{{"time":"{time}","dropped":{count}}}"#);
    }

    /// `search` relies on the order of the first two fields.
    pub(super) fn push(&mut self, record: &Record) {
        if self.time.0 != record.time_ms {
            self.time = (record.time_ms, format_time(record.time_ms));
        }
        let out = &mut self.text;
        for part in [r#"{"time":""#, &self.time.1, "\""] {
            out.extend_from_slice(part.as_bytes());
        }
        if let Some(revision) = record.revision {
            field(out, "revision", &revision);
        }
        if let Some(client) = &record.client {
            self.client
                .take_if(|(cached, _)| !Arc::ptr_eq(cached, client));
            let (_, text) = self.client.get_or_insert_with(|| {
                let ((user, address), mut text) = (client.labels(), Vec::new());
                field(&mut text, "user", &user);
                field(&mut text, "address", &address);
                (Arc::clone(client), text)
            });
            out.extend_from_slice(text);
        }
        match &record.subject {
            Subject::Call(method, message) => {
                field(out, "method", method.name());
                arguments(out, *method, message, &record.outcome);
            }
            Subject::V2(method, path) => {
                field(out, "method", method);
                keys(out, [("v2", &path[..], &[][..])]);
            }
            Subject::LeaseExpiry(id) => {
                field(out, "method", "LeaseExpiry");
                field(out, "lease", &format!("{id:016x}"));
            }
        }
        match &record.outcome {
            Outcome::Ok => out.extend_from_slice(br#","outcome":"ok""#),
            Outcome::Txn(succeeded, _) => {
                field(out, "outcome", "ok");
                field(out, "succeeded", succeeded);
            }
            Outcome::Failed(status) => {
                field(out, "outcome", "failed");
                field(out, "error", status.message());
            }
            Outcome::Unknown => field(out, "outcome", "unknown"),
        }
        out.extend_from_slice(b"}\n");
    }
}

fn field(out: &mut Vec<u8>, name: &str, value: &(impl serde::Serialize + ?Sized)) {
    for part in [",\"", name, "\":"] {
        out.extend_from_slice(part.as_bytes());
    }
    let _infallible = serde_json::to_writer(out, value);
}

fn key_field(out: &mut Vec<u8>, name: &str, key: &[u8]) {
    if key.len() > MAX_KEY_BYTES {
        return field(out, name, &(key_text(&key[..MAX_KEY_BYTES]) + "..."));
    }
    match std::str::from_utf8(key) {
        Ok(text)
            if key
                .iter()
                .all(|byte| byte.is_ascii_graphic() && *byte != b'\\') =>
        {
            field(out, name, text);
        }
        _ => field(out, name, &key_text(key)),
    }
}

/// Writes operations, each with its key and its range end.
fn keys<'a>(
    out: &mut Vec<u8>,
    operations: impl IntoIterator<Item = (&'static str, &'a [u8], &'a [u8])>,
) {
    out.extend_from_slice(br#","keys":["#);
    for (i, (op, key, end)) in operations.into_iter().enumerate() {
        for part in [if i == 0 { "" } else { "," }, r#"{"op":""#, op, "\""] {
            out.extend_from_slice(part.as_bytes());
        }
        key_field(out, "key", key);
        if !end.is_empty() {
            key_field(out, "range_end", end);
        }
        out.push(b'}');
    }
    out.push(b']');
}

/// Writes what a call was aimed at. Only the fields named here are read, so no secret can be.
fn arguments(out: &mut Vec<u8>, method: Method, message: &Bytes, outcome: &Outcome) {
    use Method as M;
    let find = |number| {
        Fields::tolerant(message)
            .map_while(Result::ok)
            .filter(|field| field.number == number)
            .last()
    };
    let bytes = |number| {
        find(number)
            .and_then(|field| field.bytes().ok())
            .unwrap_or_default()
    };
    let number = |number| {
        find(number)
            .and_then(|field| field.uint64().ok())
            .unwrap_or_default()
    };
    match method {
        M::Put => {
            let put: Option<PutRequest> =
                wire::put_request(message).or_else(|| decode(message.clone()).ok());
            keys(out, put.iter().map(|put| ("put", &put.key[..], &[][..])));
        }
        M::DeleteRange => {
            let delete: Option<DeleteRangeRequest> = decode(message.clone()).ok();
            keys(
                out,
                delete
                    .iter()
                    .map(|delete| ("delete", &delete.key[..], &delete.range_end[..])),
            );
        }
        M::Txn => {
            let txn = FlatTxn::decode(message).ok();
            let operations = txn.iter().flat_map(|txn| executed(txn, outcome));
            keys(
                out,
                operations.filter_map(|op| match op {
                    Op::Put(put) => Some(("put", &put.key[..], &[][..])),
                    Op::DeleteRange(delete) => {
                        Some(("delete", &delete.key[..], &delete.range_end[..]))
                    }
                    _ => None,
                }),
            );
        }
        M::Unlock => keys(out, [("delete", bytes(1), &[][..])]),
        M::Proclaim => {
            let leader = decode::<ProclaimRequest>(message.clone())
                .ok()
                .and_then(|request| request.leader);
            keys(
                out,
                leader
                    .iter()
                    .map(|leader| ("put", &leader.key[..], &[][..])),
            );
        }
        M::Resign => {
            let leader = decode::<ResignRequest>(message.clone())
                .ok()
                .and_then(|request| request.leader);
            keys(
                out,
                leader
                    .iter()
                    .map(|leader| ("delete", &leader.key[..], &[][..])),
            );
        }
        M::Compact => field(out, "compact_revision", &number(1)),
        M::LeaseGrant => field(out, "ttl", &number(1)),
        M::LeaseRevoke => field(out, "lease", &format!("{:016x}", number(1))),
        M::MemberRemove | M::MemberUpdate | M::MemberPromote | M::MoveLeader => {
            field(out, "member", &format!("{:x}", number(1)));
        }
        M::UserGrantRole | M::UserRevokeRole => {
            key_field(out, "name", bytes(1));
            key_field(out, "role", bytes(2));
        }
        M::Lock
        | M::Campaign
        | M::Authenticate
        | M::UserAdd
        | M::UserDelete
        | M::UserChangePassword
        | M::RoleAdd
        | M::RoleDelete
        | M::RoleGrantPermission
        | M::RoleRevokePermission => key_field(out, "name", bytes(1)),
        _ => {}
    }
}

/// The operations that ran, or all of them if that is not known.
fn executed<'a>(txn: &'a FlatTxn, outcome: &Outcome) -> Vec<&'a Op> {
    let Outcome::Txn(succeeded, nested) = outcome else {
        let failed = matches!(outcome, Outcome::Failed(_));
        return txn
            .all_operations()
            .take(if failed {
                MAX_FAILED_OPERATIONS
            } else {
                usize::MAX
            })
            .collect();
    };
    let branch = |level: usize, succeeded: bool| {
        let level = &txn.levels()[level];
        if succeeded {
            level.success.iter()
        } else {
            level.failure.iter()
        }
    };
    let (mut nested, mut stack, mut operations) =
        (nested.iter(), vec![branch(0, *succeeded)], Vec::new());
    while let Some(current) = stack.last_mut() {
        match current.next() {
            Some(Op::Txn(level)) => {
                stack.extend(nested.next().map(|succeeded| branch(*level, *succeeded)));
            }
            Some(op) => operations.push(op),
            None => drop(stack.pop()),
        }
    }
    operations
}
