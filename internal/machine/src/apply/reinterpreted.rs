//! Finds already applied entries that Varve 0.2 decided differently from this release.
//!
//! The database has the old decision, and a member that applied the entry now would reach another. Such a member must
//! get a snapshot instead. The replay at startup decodes every entry anyway, so the search needs no extra pass.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use varve_proto::authpb::permission;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmType, InternalRaftRequest};

use super::entry::Request;
use super::state::Applier;
use super::txn::Op;

impl Applier {
    /// Inspects a request whose effect is already in the database.
    pub(super) fn inspect_replayed(&mut self, index: u64, request: &Request) {
        let differs = match request {
            Request::Put(_) => false,
            Request::Txn(txn) => {
                let is_put = |op: &Op| matches!(op, Op::Put(_));
                let is_nested = !txn.operations().any(is_put) && txn.all_operations().any(is_put);
                self.reinterpreted.has_nested_puts |= is_nested;
                // An alarm of that time is either still active, or cleared by a later entry.
                is_nested && self.parts.alarms.is_active(AlarmType::Nospace)
                    || txn.levels().iter().any(|level| level.had_unknown_enum)
            }
            Request::Other(request) => {
                match request.alarm.map(|alarm| (alarm.action(), alarm.alarm())) {
                    Some((AlarmAction::Activate, AlarmType::None)) => true,
                    Some((AlarmAction::Deactivate, AlarmType::Nospace)) => {
                        self.reinterpreted.has_nested_puts
                    }
                    _ => auth_change_differs(request),
                }
            }
        };
        if differs {
            self.withhold_log(index);
        }
    }

    /// Varve 0.2 granted all keys for a permission with an empty key, so any write may depend on one.
    pub(super) fn inspect_permissions(&mut self) {
        if self.parts.auth.rules().has_permission_without_key() {
            self.withhold_log(self.parts.durable_index);
        }
    }

    /// Withholds all replayed entries, because the later ones may depend on the decision about the one at `index`.
    pub(super) fn withhold_log(&mut self, index: u64) {
        if index > self.reinterpreted.withheld_index {
            tracing::info!(
                index,
                "Varve 0.2 or etcd may have decided this entry differently; members that lack it will get a snapshot"
            );
            self.reinterpreted.withheld_index = self.parts.durable_index;
            self.request_snapshot();
        }
    }
}

fn auth_change_differs(request: &InternalRaftRequest) -> bool {
    let password_differs = |plaintext: &str, hash: &str| {
        plaintext.is_empty() && hash.is_empty() || STANDARD.decode(hash).is_err()
    };
    if let Some(add) = &request.auth_user_add {
        !add.options.is_some_and(|options| options.no_password)
            && password_differs(&add.password, &add.hashed_password)
    } else if let Some(change) = &request.auth_user_change_password {
        password_differs(&change.password, &change.hashed_password)
    } else if let Some(revoke) = &request.auth_role_revoke_permission {
        // Earlier writes may depend on it; see `inspect_permissions`.
        revoke.key.is_empty()
    } else if request.auth_role_delete.is_some() {
        // The role may have had such a permission.
        true
    } else {
        let grant = request.auth_role_grant_permission.as_ref();
        grant
            .and_then(|grant| grant.perm.as_ref())
            .is_some_and(|perm| permission::Type::try_from(perm.perm_type).is_err())
    }
}
