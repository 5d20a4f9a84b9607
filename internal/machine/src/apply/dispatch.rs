//! Normal entries: decode the request, run it, answer whoever waits.

use bytes::Bytes;
use varve_mvcc::store::WriteTxn;
use varve_proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use varve_proto::raftpb::Entry;
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::Fatal;

use super::access::Access;
use super::compat;
use super::entry::{self, Asked, NotCarriedOut, Request};
use super::error::ApplyError;
use super::mistyped::Mistyped;
use super::outcome::Applied;
use super::quota;
use super::state::Applier;
use super::txn::{self, FlatTxn, HasClient, Op};
use crate::auth::{Identity, RecordKey};
use crate::compat_version::CompatVersion;
use crate::engine_kind::EngineKind;

impl Applier {
    pub(super) fn normal(&mut self, entry: &Entry, data: Bytes) -> Result<(), Fatal> {
        match entry::v3(&data) {
            Ok(Asked {
                request: Request::Other(request),
                ..
            }) if request.v2.is_some() => self.v2_request(entry, &entry::v2_inside(&data)?),
            Ok(asked) => self.internal(entry, asked),
            Err(not_v3) => match entry::header(&data) {
                Some(header) => self.malformed(entry, &data, header.id),
                None => {
                    let request = entry::v2(&data).map_err(|not_v2| {
                        let what = format!(
                            "neither a v3 request ({not_v3}) nor a v2 request ({not_v2}) in {} bytes",
                            data.len()
                        );
                        NotCarriedOut::new(entry, what)
                    })?;
                    self.v2_request(entry, &request)
                }
            },
        }
    }

    /// Handles a v3 entry that etcd up to 3.6 cannot decode, as 3.7 does. If 3.7 cannot either, it has no effect.
    /// Varve 0.2 logged such requests.
    fn malformed(&mut self, entry: &Entry, data: &Bytes, id: u64) -> Result<(), Fatal> {
        if !self.is_new(entry.index) {
            self.withhold_log(entry.index);
        }
        // After a rollback, etcd would stop when it replays the entry.
        self.request_snapshot();
        match entry::v3_with(data, Mistyped::Skip) {
            Ok(asked) => self.internal(entry, asked),
            Err(error) => {
                tracing::warn!(index = entry.index, %error, "skipped a malformed request in the Raft log");
                self.advance(entry);
                let status = Status::internal(format!("failed to decode the request: {error}"));
                self.parts.waiters.complete(id, Err(status));
                Ok(())
            }
        }
    }

    /// The release whose rules apply where etcd's releases differ. `None` until the cluster version is decided.
    pub fn cluster_release(&self) -> Option<CompatVersion> {
        self.parts
            .cluster
            .read()
            .version()
            .and_then(compat::release)
    }

    /// Applies `asked` in place of the entry's request. Only for offline replays: the entry gets no fingerprint.
    pub fn apply_request(&mut self, entry: &Entry, asked: Asked) -> Result<(), Fatal> {
        self.internal(entry, asked)?;
        self.applied = self.applied.max(entry.index);
        Ok(())
    }

    fn internal(&mut self, entry: &Entry, asked: Asked) -> Result<(), Fatal> {
        let Asked { header, request } = asked;
        let id = header.id;
        let request = match request {
            Request::Other(request) if Self::is_membership(&request) => {
                return self.membership_request(entry, id, *request);
            }
            other => other,
        };
        if !self.is_new(entry.index) {
            self.inspect_replayed(entry.index, &request);
            return Ok(());
        }
        // After a rollback, etcd would stop when it replays the entry.
        self.snapshot_wanted |= adds_unstorable_name(&request);
        self.apply_alone(entry, Asked { header, request })
    }

    /// Runs a request in an open write. The outer error is fatal: the log holds something that this
    /// version cannot carry out, and going on would make this member differ from the others.
    pub(super) fn execute(
        &self,
        write: &mut WriteTxn<'_>,
        entry: &Entry,
        who: &Identity,
        request: Request,
        has_client: HasClient<'_>,
    ) -> Result<Result<Applied, ApplyError>, Fatal> {
        let alarms = &self.parts.alarms;
        let mut access = Access::new(&self.parts.auth, self.parts.store.lessor(), who);
        if self.parts.seeded.permits_when_proposed() {
            access.permit_everything();
        }
        if alarms.is_active(AlarmType::Corrupt) && is_barred_by_corruption(&request) {
            return Ok(Err(RpcError::Corrupt.into()));
        }
        let no_space = alarms.is_active(AlarmType::Nospace);
        Ok(match request {
            Request::Put(_) if no_space => Err(RpcError::NoSpace.into()),
            Request::Put(put) => match access.put(&put) {
                Ok(()) => {
                    let fits = self.fits(quota::put_cost(&put));
                    self.put(write, put, has_client)
                        .and_then(|a| within(fits, a))
                }
                Err(refused) => Err(refused.into()),
            },
            Request::Txn(txn) => self.txn(write, &txn, no_space, &access, has_client),
            Request::Other(request) => {
                return self.execute_other(write, entry, who, &access, *request, has_client);
            }
        })
    }

    /// Runs what is neither a put nor a transaction.
    fn execute_other(
        &self,
        write: &mut WriteTxn<'_>,
        entry: &Entry,
        who: &Identity,
        access: &Access<'_>,
        request: InternalRaftRequest,
        has_client: HasClient<'_>,
    ) -> Result<Result<Applied, ApplyError>, Fatal> {
        let alarms = &self.parts.alarms;
        let outcome = if let Some(delete) = request.delete_range {
            match access.delete_range(&delete) {
                Ok(()) => Self::delete_range(write, &delete, has_client),
                Err(refused) => Err(refused.into()),
            }
        } else if request.range.is_some() || request.downgrade_version_test.is_some() {
            // Neither changes the state.
            Ok(Applied::Empty)
        } else if let Some(compaction) = request.compaction {
            self.compact(write, compaction.revision)
        } else if let Some(grant) = request.lease_grant {
            if alarms.is_active(AlarmType::Nospace) {
                return Ok(Err(RpcError::NoSpace.into()));
            }
            let fits = self.fits(quota::LEASE_COST);
            write
                .lease_grant_replicated(grant.id, grant.ttl)
                .map(|lease| Applied::LeaseGrant {
                    revision: write.revision(),
                    id: lease.id,
                    ttl: lease.ttl,
                })
                .map_err(Into::into)
                .and_then(|a| within(fits, a))
        } else if let Some(revoke) = request.lease_revoke {
            if let Err(refused) = access.lease_revoke(revoke.id) {
                return Ok(Err(refused.into()));
            }
            write
                .lease_revoke(revoke.id)
                .map(|()| Applied::LeaseRevoke {
                    revision: after(write),
                })
                .map_err(Into::into)
        } else if let Some(checkpoint) = request.lease_checkpoint {
            for point in checkpoint.checkpoints {
                write.lease_checkpoint(point.id, point.remaining_ttl);
            }
            Ok(Applied::Empty)
        } else if let Some(alarm) = request.alarm {
            let alarms = alarms.apply(write, &alarm, self.cluster_release());
            Ok(Applied::Alarm {
                revision: write.revision(),
                alarms,
            })
        } else if let Some(outcome) =
            self.parts
                .auth
                .apply(write, who, &request, entry, self.cluster_release())
        {
            let revision = write.revision();
            outcome
                .map(|outcome| Applied::Auth { revision, outcome })
                .map_err(Into::into)
        } else {
            return Err(NotCarriedOut::new(entry, "a request from a newer etcd version").into());
        };
        Ok(outcome)
    }

    fn put(
        &self,
        write: &mut WriteTxn<'_>,
        put: varve_proto::etcdserverpb::PutRequest,
        has_client: HasClient<'_>,
    ) -> Result<Applied, ApplyError> {
        txn::check_put(write, &put, self.parts.store.lessor())?;
        let prev_kv = txn::put(write, put, has_client)?;
        Ok(Applied::Put {
            revision: after(write),
            prev_kv,
        })
    }

    fn delete_range(
        write: &mut WriteTxn<'_>,
        delete: &varve_proto::etcdserverpb::DeleteRangeRequest,
        has_client: HasClient<'_>,
    ) -> Result<Applied, ApplyError> {
        let (deleted, prev_kvs) = txn::delete_range(write, delete, has_client)?;
        Ok(Applied::DeleteRange {
            revision: after(write),
            deleted,
            prev_kvs,
        })
    }

    fn txn(
        &self,
        write: &mut WriteTxn<'_>,
        request: &FlatTxn,
        no_space: bool,
        access: &Access<'_>,
        has_client: HasClient<'_>,
    ) -> Result<Applied, ApplyError> {
        let cost = quota::txn_cost(request);
        // No release of etcd 3.4 counts nested puts.
        let is_counted = || {
            self.cluster_release() != Some(CompatVersion::V34)
                || request.operations().any(|op| matches!(op, Op::Put(_)))
        };
        if no_space && cost > 0 && is_counted() {
            return Err(RpcError::NoSpace.into());
        }
        access.txn(request)?;
        let fits = cost == 0 || self.fits(cost);
        let applied = txn::apply_txn(write, self.parts.store.lessor(), request, has_client)?;
        within(fits, Applied::Txn(applied))
    }

    fn compact(&self, write: &mut WriteTxn<'_>, revision: i64) -> Result<Applied, ApplyError> {
        write.compact(revision)?;
        let (done, physical) = tokio::sync::oneshot::channel();
        self.parts.store.on_compaction_done(
            revision,
            Box::new(move |_| {
                // Nobody waits unless the client asked for a physical compaction.
                let _gone = done.send(());
            }),
        );
        Ok(Applied::Compaction {
            revision: write.revision(),
            physical,
        })
    }

    fn fits(&self, cost: u64) -> bool {
        let Some(limit) = self.local.quota_bytes else {
            return true;
        };
        let engine = self.parts.database.kind();
        let sizes = quota::database_sizes(engine, &self.parts.store);
        let fits = quota::counted_bytes(engine, sizes).saturating_add(cost) < limit;
        if !fits && engine == EngineKind::Lsm {
            // Compression may still make room, so a write that is stored must not be reported as rejected.
            self.parts.waiters.note_exceeded();
            return true;
        }
        fits
    }
}

/// What was applied beyond the quota stands in the store as on every other member; the client is told
/// otherwise (etcd `server/etcdserver/apply/apply_quota.go`).
fn within(fits: bool, applied: Applied) -> Result<Applied, ApplyError> {
    if fits {
        Ok(applied)
    } else {
        Err(RpcError::NoSpace.into())
    }
}

/// The store's revision once this write ends.
pub(super) fn after(write: &WriteTxn<'_>) -> i64 {
    write.revision() + i64::from(write.changes() > 0)
}

fn adds_unstorable_name(request: &Request) -> bool {
    let Request::Other(request) = request else {
        return false;
    };
    let user = request.auth_user_add.as_ref().map(|add| &add.name);
    let role = request.auth_role_add.as_ref().map(|add| &add.name);
    user.or(role)
        .is_some_and(|name| RecordKey::new(name.as_bytes()).is_err())
}

/// Whether a member whose data is in doubt refuses the request.
fn is_barred_by_corruption(request: &Request) -> bool {
    match request {
        Request::Put(_) | Request::Txn(_) => true,
        Request::Other(request) => {
            request.alarm.is_none()
                && (request.delete_range.is_some()
                    || request.range.is_some()
                    || request.compaction.is_some()
                    || request.lease_grant.is_some()
                    || request.lease_revoke.is_some())
        }
    }
}

/// Label of the apply histogram, as etcd names operations.
pub(super) fn name(request: &Request) -> &'static str {
    let request = match request {
        Request::Put(_) => return "Put",
        Request::Txn(txn) if txn.operations().all(|op| matches!(op, Op::Range(_))) => {
            return "TxnReadOnly";
        }
        Request::Txn(_) => return "Txn",
        Request::Other(request) => request,
    };
    if request.delete_range.is_some() {
        "DeleteRange"
    } else if request.range.is_some() {
        "Range"
    } else if request.compaction.is_some() {
        "Compaction"
    } else if request.lease_grant.is_some() {
        "LeaseGrant"
    } else if request.lease_revoke.is_some() {
        "LeaseRevoke"
    } else if request.lease_checkpoint.is_some() {
        "LeaseCheckpoint"
    } else if request.alarm.is_some() {
        "Alarm"
    } else if request.authenticate.is_some() {
        "Authenticate"
    } else {
        "Auth"
    }
}
