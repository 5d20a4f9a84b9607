//! The intended differences from etcd. Each names the row of `docs/guide/src/differences.md` that gives its reason.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::response::{Response, mask, remove, visit};
use crate::programs::Version;
use crate::requests::{Body, Form, MAX_REQUEST_BYTES, Request, User};

/// A request, and what Varve responded.
#[derive(Debug)]
pub(super) struct Exchange<'a> {
    pub(super) request: &'a Request,
    pub(super) message: &'a Value,
    pub(super) varve: &'a Response,
    pub(super) etcd: Version,
    pub(super) has_alarm: bool,
}

enum Effect {
    /// The request has no effect on Varve, and etcd does not get it.
    Skip(fn(&Exchange<'_>) -> bool),
    /// A part of both responses is not compared.
    Mask(fn(&Exchange<'_>, &mut Response)),
    /// Some rows of the databases are not compared.
    Rows(fn(&mut Vec<Value>, Version)),
}

const NOT_CAPABLE: &str = "etcdserver: not capable";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const CORRUPT: &str = "etcdserver: corrupt cluster";
const PERMISSION_DENIED: u64 = 7;

/// The errors of checks that the outdated releases lack.
const LATER_ERRORS: [&str; 4] = [
    "invalid sort option",
    "invalid auth management",
    "permission not given",
    "bcrypt",
];

/// Whether a release is older than the minimum in the migration guide.
pub(super) fn is_outdated([_, minor, patch]: Version) -> bool {
    matches!((minor, patch), (4, ..44) | (5, ..33) | (6, ..14) | (7, ..1))
}

const PATCHES: &str = "Behavior that a later patch release changed";
const WITHOUT_LOGIN: &str = "A malformed request, an invalid peer URL or a negative start revision, without the required permission";
const REVERSED: &str = "A reversed range that spans one of the user's permissions";
const TOMBSTONE: &str = "Tombstone at the compaction revision";
const DETAILS_OF_34: &str = "Errors of the JSON gateway, and the header of `Alarm`, at 3.4";

#[rustfmt::skip]
const DIFFERENCES: &[(&str, Effect)] = &[
    ("The error for a request that cannot be decoded", Effect::Mask(|it, response| {
        if it.is_undecodable() {
            (response.error, response.body) = Default::default();
        }
    })),
    (WITHOUT_LOGIN, Effect::Skip(|it| {
        let is_malformed = it.message.is_null() || may_be_too_large(it.message);
        it.is_denied() && (is_malformed || matches!(it.method(), "MemberAdd" | "MemberUpdate"))
    })),
    (WITHOUT_LOGIN, Effect::Mask(|it, response| {
        if it.method() == "Watch" && it.messages().to_string().contains(r#""start_revision":-"#) {
            mask(&mut response.body, &["cancel_reason"]);
        }
    })),
    ("A request over `--max-request-bytes`, during an alarm", Effect::Skip(|it| {
        it.has_alarm && may_be_too_large(it.message) && [NO_SPACE, CORRUPT].contains(&it.varve.error.as_str())
    })),
    ("A request field with the wrong wire type", Effect::Skip(|it| {
        it.etcd >= [3, 7, 0] && it.request.form == Form::Mistyped && it.is_undecodable()
    })),
    ("A varint with more than 64 bits", Effect::Skip(|it| it.etcd < [3, 7, 0] && it.is_undecodable() && has_long_varint(it.request))),
    ("A user or role name that is not UTF-8", Effect::Skip(|it| {
        it.etcd < [3, 7, 0] && has_invalid_text(it.request) && it.is_undecodable()
    })),
    ("A password that is not UTF-8", Effect::Skip(|it| it.method() == "Authenticate" && has_invalid_text(it.request))),
    ("A read with an explicit empty `range_end`", Effect::Skip(|it| {
        it.etcd < [3, 7, 0] && it.request.form == Form::ExplicitDefaults && is_read(it)
    })),
    ("`RangeStream` before 3.7", Effect::Skip(|it| it.etcd < [3, 7, 0] && it.method() == "RangeStream")),
    ("`RangeStream` with a sort target but no order", Effect::Skip(|it| {
        it.method() == "RangeStream" && it.varve.is_ok() && !it.message["sort_target"].is_null() && it.message["sort_order"].is_null()
    })),
    ("A put with `ignore_value` or `ignore_lease` after an unbounded delete that covers its key, in one transaction", Effect::Skip(|it| {
        it.varve.error == "etcdserver: key not found" && has_unbounded_delete(it.message)
    })),
    ("A transaction whose only puts are nested, during a NOSPACE alarm", Effect::Skip(|it| {
        let is_put = |operation: &Value| operation.get("request_put").is_some();
        let mut operations = ["success", "failure"].into_iter().filter_map(|branch| it.message[branch].as_array()).flatten();
        is_outdated(it.etcd) && it.method() == "Txn" && it.varve.error == NO_SPACE && !operations.any(is_put)
    })),
    ("A transaction with several missing keys, leases or revisions", Effect::Mask(|it, response| {
        let is_missing = |response: &Response| ["key not found", "lease not found", "required revision"].iter().any(|error| response.error.contains(error));
        if it.etcd < [3, 7, 0] && it.method() == "Txn" && is_missing(it.varve) && is_missing(response) {
            response.clone_from(it.varve);
            response.normalize(it.method(), it.message);
        }
    })),
    ("Permission checks during an alarm", Effect::Skip(|it| it.etcd < [3, 6, 0] && it.has_alarm && it.is_denied())),
    ("A lock or campaign without permission for its name, during an alarm", Effect::Skip(|it| {
        matches!(it.method(), "Lock" | "Campaign") && it.has_alarm && it.is_denied()
    })),
    ("Ties in a range that is sorted by version, revision or value", Effect::Mask(|it, response| {
        let is_sorted = it.message.to_string().contains("sort_target");
        let unstable_from = if it.etcd[1] == 5 && is_outdated(it.etcd) { 7 } else { 13 };
        visit(&mut response.body, &mut |range| {
            // The gateway sends numbers as strings.
            let count = range["count"].as_u64().or_else(|| range["count"].as_str()?.parse().ok());
            if is_sorted && count >= Some(unstable_from) {
                mask(range, &["kvs"]);
            }
        });
    })),
    ("Keys-only ranges at 3.7", Effect::Mask(|it, response| {
        let applies = it.etcd >= [3, 7, 0] && it.message.to_string().contains("keys_only");
        visit(&mut response.body, &mut |kv| {
            if applies && kv.get("value").is_none() && let Value::Object(fields) = kv {
                fields.remove("lease");
            }
        });
    })),
    ("An unknown alarm action, or raising an unknown alarm type", Effect::Skip(|it| {
        let raises_none = it.message["action"] == 1 && it.message["alarm"].is_null();
        it.method() == "Alarm" && (raises_none || it.varve.error == NOT_CAPABLE)
    })),
    ("A permission of an unknown type", Effect::Skip(|it| {
        !(0..3).contains(&it.message["perm"]["permType"].as_i64().unwrap_or_default()) && !it.varve.is_ok()
    })),
    (REVERSED, Effect::Skip(|it| {
        it.request.user == User::Restricted && has_reversed_range(it.message)
            && (is_read(it) || it.method() == "DeleteRange" || !it.varve.is_ok())
    })),
    (REVERSED, Effect::Mask(|it, response| {
        if it.method() == "Watch" && it.request.user == User::Restricted && has_reversed_range(&it.messages()) {
            mask(&mut response.body, &["cancel_reason"]);
        }
    })),
    ("A password change without a plaintext password, at 3.4", Effect::Skip(|it| {
        it.etcd < [3, 5, 0] && it.method() == "UserChangePassword" && it.varve.error == NOT_CAPABLE
    })),
    (DETAILS_OF_34, Effect::Skip(|it| it.etcd < [3, 5, 0] && it.varve.http_status == Some(501))),
    (DETAILS_OF_34, Effect::Mask(|it, response| {
        if it.etcd < [3, 5, 0] && it.method() == "Alarm" {
            remove(&mut response.body, &["header"]);
        }
        if it.etcd < [3, 5, 0] && it.method() != "V2" && response.code != 0 {
            response.http_status = None;
        }
    })),
    ("`meta/confState` at 3.4", Effect::Rows(|rows, etcd| rows.retain(|row| etcd >= [3, 5, 0] || row["key"] != "confState"))),
    (PATCHES, Effect::Skip(|it| {
        let is_rejected = it.is_denied() && !matches!(it.method(), "Range" | "UserAdd" | "UserDelete" | "RoleAdd" | "RoleDelete")
            || LATER_ERRORS.iter().any(|error| it.varve.error.contains(error))
            || it.etcd < [3, 5, 0] && it.is_undecodable();
        // Later releases respond with the hash of a compaction, even of one at revision 0.
        let is_other_hash = it.method() == "HashKV"
            && (it.varve.http_status.is_some() || !it.message["revision"].is_null() || it.varve.body["compact_revision"] == -1);
        is_outdated(it.etcd) && (is_rejected || is_other_hash || it.method() == "RoleGet" && it.message["role"] == "root")
    })),
    (PATCHES, Effect::Mask(|it, response| {
        if is_outdated(it.etcd) && it.method() == "Watch" && it.varve.body.to_string().contains(r#""cancel_reason":""#) {
            *response = Response::default();
        }
    })),
    (PATCHES, Effect::Mask(|it, response| {
        // A restart of etcd 3.5.1 loads only the leases from 1 to `i64::MAX - 1`.
        if is_outdated(it.etcd) && let Some(Value::Array(leases)) = response.body.get_mut("leases") {
            leases.retain(|lease| lease["ID"].as_i64().is_none_or(|id| (1..i64::MAX).contains(&id)));
            if leases.is_empty() {
                remove(&mut response.body, &["leases"]);
            }
        }
    })),
    (PATCHES, Effect::Rows(|rows, etcd| {
        // etcd 3.5.1 omits the client URLs.
        for row in rows.iter_mut().filter(|row| is_outdated(etcd) && row["bucket"] == "members") {
            remove(row, &["value"]);
        }
    })),
    (TOMBSTONE, Effect::Mask(|it, response| {
        if is_outdated(it.etcd) && it.method() == "Watch" {
            let messages = it.request.messages().unwrap_or_default();
            let is_start = |revision: &Value| messages.iter().any(|message| message["create_request"]["start_revision"] == *revision);
            visit(&mut response.body, &mut |events| {
                if let Value::Array(events) = events {
                    events.retain(|event| event["type"] != 1 || !is_start(&event["kv"]["mod_revision"]));
                }
            });
        }
    })),
    (TOMBSTONE, Effect::Rows(|rows, etcd| {
        let compacted = rows.iter().find(|row| row["key"] == "finishedCompactRev").map(|row| row["value"]["main"].clone());
        rows.retain(|row| !is_outdated(etcd) || row["tombstone"] != true || Some(&row["revision"]["main"]) != compacted.as_ref());
    })),
];

fn is_read(exchange: &Exchange<'_>) -> bool {
    let text = exchange.message.to_string();
    matches!(exchange.request.method(), "Range" | "RangeStream" | "Txn")
        && !text.contains("request_put")
        && !text.contains("request_delete")
}

/// Whether a gRPC message has `len` consecutive bytes that satisfy `test`.
fn has_bytes(request: &Request, len: usize, test: fn(&[u8]) -> bool) -> bool {
    let Body::Grpc { messages, .. } = &request.body else {
        return false;
    };
    let mut messages = messages
        .iter()
        .flat_map(|text| BASE64_STANDARD.decode(text));
    messages.any(|message| message.windows(len).any(test))
}

fn has_long_varint(request: &Request) -> bool {
    has_bytes(request, 10, |bytes| {
        bytes[..9].iter().all(|byte| *byte >= 0x80) && bytes[9] > 1
    })
}

/// A truncation can split a two-byte character.
fn has_invalid_text(request: &Request) -> bool {
    request.form == Form::InvalidText
        || request.form == Form::Truncated
            && has_bytes(request, 2, |bytes| bytes[0] == 0xc3 && bytes[1] < 0x80)
}

fn has_unbounded_delete(message: &Value) -> bool {
    let mut found = false;
    visit(&mut message.clone(), &mut |operation| {
        found |= operation["request_delete_range"]["range_end"] == "\\x00";
    });
    found
}

fn has_reversed_range(message: &Value) -> bool {
    let mut found = false;
    visit(&mut message.clone(), &mut |range| {
        let [key, end] = ["key", "range_end"].map(|field| range[field].as_str().map(unescape));
        found |= end.as_ref().is_some_and(|end| end != b"\0") && end < key;
    });
    found
}

/// The inverse of `escape_ascii`, whose output does not sort as the bytes do.
fn unescape(mut text: &str) -> Vec<u8> {
    let next = || {
        let (byte, rest) = (0..=u8::MAX)
            .find_map(|byte| Some((byte, text.strip_prefix(&byte.escape_ascii().to_string())?)))?;
        text = rest;
        Some(byte)
    };
    std::iter::from_fn(next).collect()
}

/// The JSON form is longer than the encoded message, so this errs only towards `true`.
fn may_be_too_large(message: &Value) -> bool {
    message.to_string().len() > MAX_REQUEST_BYTES
}

/// Whether only Varve might accept a transaction, because it drops the value of a comparison with an unknown enum.
pub(super) fn may_shrink_below_limit(txn: &Value) -> bool {
    let is_known = |value: &Value, count| (0..count).contains(&value.as_i64().unwrap_or_default());
    let mut found = false;
    visit(&mut txn.clone(), &mut |level| {
        let mut comparisons = level["compare"].as_array().into_iter().flatten();
        found |= comparisons.any(|it| !is_known(&it["result"], 4) || !is_known(&it["target"], 5));
    });
    found && may_be_too_large(txn)
}

impl Exchange<'_> {
    fn method(&self) -> &str {
        self.request.method()
    }

    fn messages(&self) -> Value {
        self.request.messages().unwrap_or_default().into()
    }

    fn is_denied(&self) -> bool {
        // The lock and election services report every error with the code Unknown.
        let error = self.varve.error.strip_prefix("etcdserver: ");
        self.varve.code == PERMISSION_DENIED
            || matches!(error, Some("user name is empty" | "permission denied"))
    }

    fn is_undecodable(&self) -> bool {
        self.message.is_null() && !self.varve.is_ok()
    }

    pub(super) fn is_skipped(&self) -> bool {
        DIFFERENCES
            .iter()
            .any(|(_, effect)| matches!(effect, Effect::Skip(applies) if applies(self)))
    }

    /// Returns the part of a response that must be equal on all servers.
    pub(super) fn comparable(&self, response: &Response) -> Response {
        let mut response = response.clone();
        response.normalize(self.request.method(), self.message);
        for (_, effect) in DIFFERENCES {
            if let Effect::Mask(mask) = effect {
                mask(self, &mut response);
            }
        }
        response
    }
}

pub(super) fn drop_rows(rows: &mut Vec<Value>, etcd: Version) {
    for (_, effect) in DIFFERENCES {
        if let Effect::Rows(drop) = effect {
            drop(rows, etcd);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_reversed_by_the_order_of_its_bytes() {
        let keys: [&[u8]; 9] = [
            b"a", b"a\0", b"a\n", b"a/1", b"a0", b"a\\x00", b"a~", b"a\xfe", b"\xff",
        ];
        for key in keys {
            for end in keys {
                let [from, to] = [key, end].map(|bytes| bytes.escape_ascii().to_string());
                let range = serde_json::json!({"key": from, "range_end": to});
                assert_eq!(has_reversed_range(&range), end < key, "{range}");
            }
        }
    }

    #[test]
    fn every_difference_is_documented() {
        let page = include_str!("../../../../docs/guide/src/differences.md");
        for (case, _) in DIFFERENCES {
            assert!(page.contains(&format!("\n| {case} |")), "{case}");
        }
    }
}
