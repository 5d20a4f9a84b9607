//! Which entries are shown.
use std::collections::{BTreeSet, HashMap};

use anyhow::{Result, bail};
use varve_kubernetes::Filter as ObjectFilter;
use varve_state::replay::Change;

use super::args::Cli;
use super::request::Request;
use super::schema::requests::INTERNAL_RAFT_REQUEST;
use super::tree::{Tree, Value};

/// The names `--entry-type` takes, as in etcd's tool.
pub(super) const ENTRY_TYPES: [&str; 12] = [
    "ConfigChange",
    "Normal",
    "Request",
    "InternalRaftRequest",
    "IRRRange",
    "IRRPut",
    "IRRDeleteRange",
    "IRRTxn",
    "IRRCompaction",
    "IRRLeaseGrant",
    "IRRLeaseRevoke",
    "IRRLeaseCheckpoint",
];

/// What an entry must be to be shown.
#[derive(Debug)]
pub(super) struct Filter {
    entry_types: Vec<String>,
    request_types: Vec<String>,
    keys: Option<KeyFilter>,
}

/// The namespace of the v2 store that holds the clients' keys.
const V2_KEYS: &[u8] = b"/1";

/// Follows the keys with a prefix through the entries, because an expiry does not name them.
#[derive(Debug, Default)]
struct KeyFilter {
    prefix: Vec<u8>,
    /// Narrows the prefix to `--kind` and `--namespace`.
    objects: ObjectFilter,
    /// Whether such a key was put with each lease that is not revoked yet. Others may have keys from outside the search.
    leases: HashMap<i64, bool>,
    /// When such v2 keys may expire. A later request replaces no time, because it may have failed.
    v2_expiries: BTreeSet<i64>,
    /// Revocations of leases whose keys are unknown.
    unknown_revocations: u64,
    /// v2 SYNC requests that may have expired keys from outside the search.
    unknown_syncs: u64,
    /// Whether an entry before the newest was not searched.
    has_gap: bool,
    /// The index of the newest entry.
    index: u64,
}

impl Filter {
    /// What the command line asks for.
    pub(super) fn of(cli: &Cli) -> Result<Self> {
        let prefix = cli
            .filters_keys()
            .then(|| cli.key_prefix.as_deref().unwrap_or_default());
        let mut filter = Self::new(&cli.entry_type, &cli.request_type, prefix)?;
        if let Some(keys) = &mut filter.keys {
            keys.objects = cli.objects.filter();
        }
        Ok(filter)
    }

    /// Refuses types nobody knows: what is left out by a typing error would look like what is not there.
    pub(super) fn new(
        entry_types: &str,
        request_types: &[String],
        key_prefix: Option<&str>,
    ) -> Result<Self> {
        let entry_types: Vec<_> = entry_types.split(',').map(str::to_owned).collect();
        for name in &entry_types {
            if !ENTRY_TYPES.contains(&name.as_str()) {
                bail!(
                    "unknown entry type {name:?}; valid types: {}",
                    ENTRY_TYPES.join(", ")
                );
            }
        }
        for name in request_types {
            if !is_request_type(name) {
                let known: Vec<_> = request_types_known().collect();
                bail!(
                    "unknown request type {name:?}; valid types: {}",
                    known.join(", ")
                );
            }
        }
        Ok(Self {
            entry_types,
            request_types: request_types.to_vec(),
            keys: key_prefix.map(|prefix| KeyFilter {
                prefix: prefix.into(),
                ..KeyFilter::default()
            }),
        })
    }

    /// Takes the index of the next entry. The entries in a gap before it may have attached keys to any lease, or
    /// written v2 keys with a TTL.
    pub(super) fn advance_to(&mut self, index: u64) {
        if let Some(keys) = &mut self.keys {
            if index.saturating_sub(1) > keys.index {
                keys.leases.retain(|_, has_keys| *has_keys);
                keys.has_gap = true;
            }
            keys.index = index;
        }
    }

    /// Takes the entries in order. `changes` are the keys that this one changed, if they are known.
    pub(super) fn passes(&mut self, request: &Request<'_>, changes: Option<&[Change]>) -> bool {
        let name = request.type_name();
        (self.keys.as_mut()).is_none_or(|keys| keys.is_affected(request, changes))
            && (self.entry_types.iter()).any(|wanted| is_of_type(request, wanted))
            && (self.request_types.is_empty() || self.request_types.iter().any(|t| t == name))
    }

    /// Whether `--kind` and `--namespace` have decided on every key.
    pub(super) fn is_decided(&self) -> bool {
        self.keys
            .as_ref()
            .is_none_or(|keys| keys.objects.omission().is_none())
    }

    /// What the search for keys could not decide.
    pub(super) fn omissions(&self) -> impl Iterator<Item = String> {
        let counts = self.keys.iter().flat_map(|keys| {
            [
                (
                    "revocations of leases that may have",
                    keys.unknown_revocations,
                ),
                ("v2 SYNC requests that may expire", keys.unknown_syncs),
            ]
        });
        let expiries = counts.filter(|(_, count)| *count > 0).map(|(what, count)| {
            format!(
                "left out {what} keys from outside the searched entries ({count}); they may have deleted matching \
                 keys, which --outcomes shows where it can"
            )
        });
        expiries.chain(self.keys.as_ref().and_then(|keys| keys.objects.omission()))
    }
}

/// The names `--request-type` takes: fields of `InternalRaftRequest`, and what is none of them.
fn request_types_known() -> impl Iterator<Item = &'static str> {
    let fields = INTERNAL_RAFT_REQUEST.fields.iter().map(|field| field.name);
    let requests = fields.filter(|name| !["header", "ID"].contains(name));
    requests.chain(["empty", "conf_change", "conf_change_v2", "unknown"])
}

fn is_request_type(name: &str) -> bool {
    request_types_known().any(|known| known == name)
}

/// etcd's tool counts an entry without data as an empty internal request.
fn is_of_type(request: &Request<'_>, wanted: &str) -> bool {
    let field = match wanted {
        "ConfigChange" => {
            return matches!(request, Request::ConfChange(_) | Request::ConfChangeV2(_));
        }
        "Normal" => return !matches!(request, Request::ConfChange(_) | Request::ConfChangeV2(_)),
        "Request" => return matches!(request, Request::V2(_)),
        "InternalRaftRequest" => return matches!(request, Request::Internal(_) | Request::Empty),
        "IRRRange" => "range",
        "IRRPut" => "put",
        "IRRDeleteRange" => "delete_range",
        "IRRTxn" => "txn",
        "IRRCompaction" => "compaction",
        "IRRLeaseGrant" => "lease_grant",
        "IRRLeaseRevoke" => "lease_revoke",
        "IRRLeaseCheckpoint" => "lease_checkpoint",
        _ => return false,
    };
    matches!(request, Request::Internal(tree) if tree.get(field).is_some())
}

impl KeyFilter {
    fn is_affected(&mut self, request: &Request<'_>, changes: Option<&[Change]>) -> bool {
        let tree = match request {
            Request::V2(tree) => return self.is_affected_in_v2(tree, changes),
            Request::Internal(tree) => tree,
            _ => return false,
        };
        if let Some(Value::Message(v2)) = tree.get("v2") {
            return self.is_affected_in_v2(v2, changes);
        }
        if let Some(Value::Message(grant)) = tree.get("lease_grant")
            && is_generated(tree, signed(grant, "ID"))
        {
            self.leases.entry(signed(grant, "ID")).or_default();
        }
        if let Some(Value::Message(revoke)) = tree.get("lease_revoke") {
            let had_keys = self.leases.remove(&signed(revoke, "ID"));
            // A revocation may be denied, and the lease then expires later.
            if had_keys == Some(true) && is_restricted(tree) {
                self.leases.insert(signed(revoke, "ID"), true);
            }
            self.unknown_revocations += u64::from(had_keys.is_none() && changes.is_none());
            let mut changed = changes.into_iter().flatten();
            return had_keys == Some(true)
                || changed.any(|it| {
                    it.key.starts_with(&self.prefix) && self.objects.selects(&it.key, None)
                });
        }
        let mut is_affected = false;
        tree.walk(&mut |message| {
            if message_touches(message, &self.prefix) && self.may_touch_objects(message) {
                is_affected = true;
                if message.get("lease").is_some() && message.get("target").is_none() {
                    self.leases.insert(signed(message, "lease"), true);
                }
            }
        });
        is_affected
    }

    /// A range can contain objects of any kind and namespace.
    fn may_touch_objects(&mut self, message: &Tree<'_>) -> bool {
        let (key, value) = (message.bytes("key"), message.bytes("value"));
        if message.get("target").is_some() {
            // A comparison accompanies the write of its key, which has the value.
            return self.objects.decide(key, None) == Ok(true);
        }
        !message.bytes("range_end").is_empty()
            || self
                .objects
                .selects(key, Some(value).filter(|value| !value.is_empty()))
    }

    fn is_affected_in_v2(&mut self, request: &Tree<'_>, changes: Option<&[Change]>) -> bool {
        if self.objects.is_set() {
            return false;
        }
        let (method, path) = (request.bytes("Method"), request.bytes("Path"));
        if method == b"SYNC" {
            // Its changes are known only if it expired nothing.
            if changes.is_some() {
                return false;
            }
            let later = (self.v2_expiries).split_off(&signed(request, "Time").saturating_add(1));
            let is_due = !std::mem::replace(&mut self.v2_expiries, later).is_empty();
            self.unknown_syncs += u64::from(self.has_gap && !is_due);
            return is_due;
        }
        let touches = |key: &[u8]| {
            // A directory's deletion or expiry removes the keys in it, and a POST adds one.
            let below = self.prefix.strip_prefix(key).filter(|_| method != b"QGET");
            key.starts_with(&self.prefix)
                || below.is_some_and(|rest| rest.starts_with(b"/") || key.ends_with(b"/"))
        };
        let is_affected = touches(path) || path.strip_prefix(V2_KEYS).is_some_and(touches);
        let expiry = signed(request, "Expiration");
        if is_affected && expiry != 0 {
            self.v2_expiries.insert(expiry);
        }
        is_affected
    }
}

fn signed(message: &Tree<'_>, field: &str) -> i64 {
    match message.get(field) {
        Some(Value::Signed(number)) => *number,
        _ => 0,
    }
}

/// Whether the member generated this lease ID, which it does just before the request's ID. The grant of an ID that the
/// client chose may be a failed repetition, so it does not show that the lease is new.
fn is_generated(request: &Tree<'_>, lease: i64) -> bool {
    let Some(Value::Message(header)) = request.get("header") else {
        return false;
    };
    let Some(Value::Unsigned(id)) = header.get("ID") else {
        return false;
    };
    (id.wrapping_sub(1).cast_signed() & i64::MAX) == lease
}

/// Whether the request is from a user other than root, as whom a member revokes expired leases.
fn is_restricted(request: &Tree<'_>) -> bool {
    matches!(request.get("header"), Some(Value::Message(header)) if !matches!(header.bytes("username"), b"" | b"root"))
}

fn message_touches(message: &Tree<'_>, prefix: &[u8]) -> bool {
    if message.get("key").is_none() {
        return false;
    }
    let (key, end) = (message.bytes("key"), message.bytes("range_end"));
    if key.starts_with(prefix) {
        return true;
    }
    // A range that begins before the prefix reaches it when its end lies beyond; "\0" is no end.
    !end.is_empty() && key < prefix && (end == b"\0" || end > prefix)
}

#[cfg(test)]
mod tests;
