//! The only way to build a normal Raft log entry.
//!
//! A [`Proposal`] is encoded from a decoded request, never copied from a client's bytes. It therefore has no unknown
//! or repeated fields, explicit defaults or invalid UTF-8, which etcd's releases decode differently. The exception is
//! the salt of a plaintext password: every release keeps the last value of a repeated string.
//!
//! # Invariants
//! 1. Every release from [`Context::oldest`] on understands the entry.
//! 2. A request that only some releases reject when they apply it is rejected here instead, if the proposer's state
//!    shows the cause. An alarm or an auth change that commits between this check and the entry can still make
//!    members disagree, as it does among etcd members.
mod context;
mod requests;
mod txn;
pub mod validate;

use bytes::Bytes;
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::Node;
use varve_raftnode::membership::{Attributes, to_json};
use varve_v2store::Request as V2Request;

use crate::apply::compat::minor;
use crate::apply::request::{RequestKind, envelope, request_error};
use crate::auth::{Identity, credentials};

pub use context::{Context, Rejection};
pub use requests::{Proposable, decode};
pub use txn::ValidTxn;

/// A validated entry in canonical encoding.
#[derive(Debug)]
pub struct Proposal {
    id: u64,
    entry: Bytes,
}

impl Proposal {
    /// Validates and encodes a v3 request by `who`.
    pub fn new(
        id: u64,
        who: &Identity,
        request: &dyn Proposable,
        context: &Context<'_>,
    ) -> Result<Self, Rejection> {
        let kind = request.kind();
        if kind.since() > context.oldest {
            return Err(Rejection::Invalid(RpcError::NotCapable));
        }
        if std::str::from_utf8(&who.user).is_err() {
            return Err(Rejection::Invalid(RpcError::InvalidAuthToken));
        }
        if kind.changes_auth() && context.may_skip_permissions() {
            context.check_admin(who)?;
        }
        // etcd checks a request's form, then the alarms, then the permissions.
        match request.check(who, context) {
            Err(invalid @ Rejection::Invalid(_)) => return Err(invalid),
            checked => context
                .check_alarms(kind, request.needs_space())
                .and(checked)?,
        }
        // Only older releases check an administrator's auth revision here. All accept one that cannot be outdated.
        let is_exempt = kind == RequestKind::LeaseRevoke
            && context.auth.is_enabled()
            && context.check_admin(who).is_ok();
        let revision = if is_exempt {
            u64::MAX
        } else {
            context.auth.revision_to_log(who)
        };
        let user = (&who.user[..], revision);
        let entry = envelope(kind, id, user, request.size(), |out| request.write(out));
        let entry = match kind {
            RequestKind::AuthUserAdd | RequestKind::AuthUserChangePassword => {
                credentials::salt(entry)
            }
            _ => entry,
        };
        Ok(Self { id, entry })
    }

    /// Validates and encodes a v2 request. From 3.6 on, etcd exits when it applies one that is not member metadata.
    pub fn v2(request: &V2Request, cluster_version: Option<&str>) -> Result<Self, RpcError> {
        let is_metadata = request.path.as_bytes().starts_with(b"/0/");
        if is_metadata || cluster_version.and_then(minor) >= Some((3, 6)) {
            return Err(RpcError::NotCapable);
        }
        Ok(Self::encode_v2(request))
    }

    /// Publishes a member's attributes in the v2 form, which etcd 3.4 and 3.5 use.
    pub fn v2_attributes(id: u64, member: u64, attributes: &Attributes) -> Self {
        let path = format!("/0/members/{member:x}/attributes");
        Self::v2_metadata(id, &path, &to_json(attributes))
    }

    /// Sets the cluster version in the v2 form, which etcd 3.4 and 3.5 use.
    pub fn v2_cluster_version(id: u64, version: &str) -> Self {
        Self::v2_metadata(id, "/0/version", version)
    }

    fn v2_metadata(id: u64, path: &str, value: &str) -> Self {
        Self::encode_v2(&V2Request {
            id,
            method: "PUT".into(),
            path: path.into(),
            value: value.into(),
            ..V2Request::default()
        })
    }

    fn encode_v2(request: &V2Request) -> Self {
        Self {
            id: request.id,
            entry: request.encode().into(),
        }
    }

    /// An entry without effect: the one that `etcdctl alarm list` logs.
    pub fn noop(id: u64) -> Self {
        let entry = envelope(RequestKind::Alarm, id, (b"", 0), 0, |_| ());
        Self { id, entry }
    }

    /// The request ID under which the proposer waits.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The entry's size in bytes.
    pub fn size(&self) -> usize {
        self.entry.len()
    }

    /// Passes the entry to Raft. With a `term`, Raft drops it unless this member is the leader in that term.
    pub fn submit(self, node: &Node, term: Option<u64>) -> Result<(), Status> {
        let submitted = match term {
            Some(term) => node.propose_in_term(self.id, self.entry, term),
            None => node.propose(self.id, self.entry),
        };
        Ok(submitted.map_err(request_error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v2_requests_need_a_cluster_that_has_the_api_and_cannot_change_metadata() {
        let request = |path: &str| V2Request {
            method: "PUT".into(),
            path: path.into(),
            ..V2Request::default()
        };
        assert!(Proposal::v2(&request("/1/k"), Some("3.5.0")).is_ok());
        assert!(Proposal::v2(&request("/1/k"), Some("3.6.0")).is_err());
        assert!(Proposal::v2(&request("/0/version"), Some("3.5.0")).is_err());
    }
}
