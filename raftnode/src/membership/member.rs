//! A member of the cluster, in the JSON that etcd stores and puts into conf changes.
//!
//! Source: etcd `server/etcdserver/api/membership/member.go`.
use std::fmt::Write as _;

use serde::{Deserialize, Deserializer, Serialize};
use varve_proto::raftpb::ConfState;

/// One member. Field order is the order of etcd's JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Member ID; a JSON number that may exceed 2^53.
    pub id: u64,
    /// The advertised peer URLs.
    #[serde(rename = "peerURLs", default, deserialize_with = "null_as_empty")]
    pub peer_urls: Vec<String>,
    /// A learner receives the log but does not vote.
    #[serde(rename = "isLearner", default, skip_serializing_if = "is_false")]
    pub is_learner: bool,
    /// The member's name. Empty until it publishes its attributes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The advertised client URLs. Empty until the member publishes its attributes.
    #[serde(
        rename = "clientURLs",
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "null_as_empty"
    )]
    pub client_urls: Vec<String>,
}

/// A member's Raft settings, stored as `raftAttributes` in the v2 store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftAttributes {
    /// The advertised peer URLs.
    #[serde(rename = "peerURLs", default, deserialize_with = "null_as_empty")]
    pub peer_urls: Vec<String>,
    /// A learner receives the log but does not vote.
    #[serde(rename = "isLearner", default, skip_serializing_if = "is_false")]
    pub is_learner: bool,
}

/// A member's published name and client URLs, stored as `attributes` in the v2 store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// The member's name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The advertised client URLs.
    #[serde(
        rename = "clientURLs",
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "null_as_empty"
    )]
    pub client_urls: Vec<String>,
}

/// The context of a conf change: the member and whether this is a learner's promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfChangeContext {
    /// The member that is added, promoted or updated.
    #[serde(flatten)]
    pub member: Member,
    /// Whether the change promotes a learner. If so, only the member's ID is set.
    #[serde(rename = "isPromote", default, skip_serializing_if = "is_false")]
    pub is_promote: bool,
}

impl Member {
    /// The part the v2 store keeps as `raftAttributes`.
    pub fn raft_attributes(&self) -> RaftAttributes {
        RaftAttributes {
            peer_urls: self.peer_urls.clone(),
            is_learner: self.is_learner,
        }
    }

    /// The part the v2 store keeps as `attributes`.
    pub fn attributes(&self) -> Attributes {
        Attributes {
            name: self.name.clone(),
            client_urls: self.client_urls.clone(),
        }
    }

    /// Whether the member has published its attributes.
    pub fn is_started(&self) -> bool {
        !self.name.is_empty()
    }
}

/// Serializes a value as JSON with Go's escaping, because members compare the bytes. Serialization of the value
/// must be infallible.
pub fn to_json<T: Serialize>(value: &T) -> String {
    let json = serde_json::to_string(value).expect("a struct of strings and integers serialises");
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            // Outside of strings they do not occur.
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                write!(out, "\\u{:04x}", u32::from(c)).expect("a string takes everything");
            }
            _ => out.push(c),
        }
    }
    out
}

/// Converts a `ConfState` to the JSON that etcd stores in its database. Empty lists are omitted, and `auto_leave`
/// is always present.
pub fn conf_state_json(state: &ConfState) -> serde_json::Value {
    let mut json = serde_json::Map::new();
    for (name, ids) in [
        ("voters", &state.voters),
        ("learners", &state.learners),
        ("voters_outgoing", &state.voters_outgoing),
        ("learners_next", &state.learners_next),
    ] {
        if !ids.is_empty() {
            json.insert(name.to_owned(), ids.clone().into());
        }
    }
    json.insert("auto_leave".to_owned(), state.auto_leave.into());
    json.into()
}

// serde's `skip_serializing_if` hands over a reference.
#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde fixes this signature"
)]
fn is_false(b: &bool) -> bool {
    !*b
}

/// Go writes a nil slice as `null`.
fn null_as_empty<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::<Vec<String>>::deserialize(d)?.unwrap_or_default())
}

#[cfg(test)]
mod tests;
