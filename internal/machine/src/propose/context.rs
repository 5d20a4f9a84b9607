//! The cluster state against which a request is validated.
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::AlarmType;
use varve_proto::rpc::{RpcError, Status};

use crate::apply::Alarms;
use crate::apply::access::Access;
use crate::apply::request::RequestKind;
use crate::auth::{AuthStore, Identity};
use crate::compat_version::CompatVersion;

/// The proposer's view of the cluster.
#[derive(Debug)]
pub struct Context<'a> {
    /// The oldest release that may apply the entry. 3.4 is always safe.
    pub oldest: CompatVersion,
    pub store: &'a Store,
    pub auth: &'a AuthStore,
    pub alarms: &'a Alarms,
}

/// Why a request is not proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The request is invalid in any state.
    Invalid(RpcError),
    /// The proposer's state rejects it. That state may lag, so this is final only after a linearizable read.
    ByState(RpcError),
}

impl From<Rejection> for Status {
    fn from((Rejection::Invalid(error) | Rejection::ByState(error)): Rejection) -> Self {
        error.into()
    }
}

impl Context<'_> {
    /// Whether a member may apply an entry without checking permissions, as etcd 3.4 and 3.5 do during an alarm.
    pub(super) fn may_skip_permissions(&self) -> bool {
        self.auth.is_enabled()
            && (self.alarms.is_active(AlarmType::Nospace)
                || self.alarms.is_active(AlarmType::Corrupt))
    }

    pub(super) fn check_admin(&self, who: &Identity) -> Result<(), Rejection> {
        self.auth
            .rules()
            .check_admin(who)
            .map_err(Rejection::ByState)
    }

    /// With both alarms raised, etcd 3.4 and 3.5 enforce only the last, and neither once one is disarmed.
    pub(super) fn check_alarms(
        &self,
        kind: RequestKind,
        needs_space: bool,
    ) -> Result<(), Rejection> {
        use RequestKind::{Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn};
        let is_write = matches!(
            kind,
            Put | Txn | DeleteRange | Compaction | LeaseGrant | LeaseRevoke
        );
        if is_write && self.alarms.is_active(AlarmType::Corrupt) {
            return Err(Rejection::ByState(RpcError::Corrupt));
        }
        if needs_space && self.alarms.is_active(AlarmType::Nospace) {
            return Err(Rejection::ByState(RpcError::NoSpace));
        }
        Ok(())
    }

    /// Runs the state machine's permission checks of a key-value request.
    pub(super) fn check_access(
        &self,
        who: &Identity,
        check: impl FnOnce(&Access<'_>) -> Result<(), RpcError>,
    ) -> Result<(), Rejection> {
        check(&Access::new(self.auth, self.store.lessor(), who).for_proposal())
            .map_err(Rejection::ByState)
    }
}
