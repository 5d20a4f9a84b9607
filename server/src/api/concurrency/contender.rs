//! A caller's key under a name, from its creation until it is the oldest.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use tokio::runtime::Handle;
use varve_machine::apply::{OpApplied, quota};
use varve_machine::auth::{Access, Identity};
use varve_mvcc::store::{Comparison, KeyField, RangeOptions, SortOrder, SortTarget, prefix_end};
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use varve_proto::rpc::{Code, RpcError, Status};

use super::commit::{Place, if_unchanged};
use super::queue::{Queues, Turn};
use crate::admission::gate::Permit;
use crate::api::lease;
use crate::member::core::Core;
use crate::member::proposal::spawn_for_caller;

/// Time to live, in seconds, of the lease of a caller who brings none. Nobody renews it.
const LEASE_TTL_SECONDS: i64 = 60;

/// What the keys of a name begin with.
pub(super) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The lease that the caller brings, or a new one if that is 0.
pub(super) async fn session(core: &Core, who: &Identity, lease: i64) -> Result<i64, Status> {
    if lease != 0 {
        return Ok(lease);
    }
    core.auth().rules().check_known(who)?;
    core.check_quota(quota::LEASE_COST).await?;
    let request = LeaseGrantRequest {
        ttl: LEASE_TTL_SECONDS,
        id: 0,
    };
    Ok(lease::grant_to(core, who, request).await?.id)
}

/// A caller's key. Dropped while it waits, it deletes the key.
pub(super) struct Contender {
    core: Arc<Core>,
    prefix: Bytes,
    place: Place,
    lease: i64,
    value: Bytes,
    /// The store's revision after the key was written or found.
    revision: i64,
    /// The key's value, if the lease had a key under the name before.
    found: Option<Bytes>,
    on_cancel: OnCancel,
}

/// What happens to the key if the call is canceled.
///
/// The client can retry with the same lease on any member, and be granted the key before this member's deletion
/// commits. The key is therefore deleted unconditionally only where etcd does the same.
#[derive(Clone, Copy, Debug)]
enum OnCancel {
    Keep,
    DeleteUnlessOwner,
    Delete,
}

impl Contender {
    /// Writes the caller's key, unless its lease has one under the name already.
    ///
    /// # Errors
    /// The lease does not exist; the caller may not write the key or not read those of the others.
    pub(super) async fn enter(
        core: &Arc<Core>,
        who: &Identity,
        name: &[u8],
        lease: i64,
        value: Bytes,
        permit: Option<Permit>,
    ) -> Result<Self, Status> {
        let prefix = prefix(name);
        core.access(who).range(&prefix, &prefix_end(&prefix))?;
        Self::write(core, who, prefix, lease, value, permit).await
    }

    /// Writes in a separate task, so that the key is cleaned up if the caller leaves meanwhile.
    async fn write(
        core: &Arc<Core>,
        who: &Identity,
        prefix: Bytes,
        lease: i64,
        value: Bytes,
        permit: Option<Permit>,
    ) -> Result<Self, Status> {
        let (core, who) = (Arc::clone(core), who.clone());
        spawn_for_caller(async move {
            let _permit = permit;
            Self::write_key(core, &who, prefix, lease, value).await
        })
        .await
    }

    async fn write_key(
        core: Arc<Core>,
        who: &Identity,
        prefix: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Self, Status> {
        let mut place = Place {
            created: 0,
            key: key_of(&prefix, lease),
        };
        let put = Request::RequestPut(PutRequest {
            key: place.key.clone(),
            value: value.clone(),
            lease,
            ..PutRequest::default()
        });
        let get = Request::RequestRange(RangeRequest {
            key: place.key.clone(),
            ..RangeRequest::default()
        });
        let applied = if_unchanged(&core, who, &place, put, Some(get)).await?;
        place.created = applied.revision;
        let mut found = None;
        if !applied.succeeded
            && let Some(OpApplied::Range(range)) = applied.responses.into_iter().next()
            && let Some(pair) = range.pairs()?.pop()
        {
            place.created = pair.create_revision;
            found = Some(pair.value);
        }
        Ok(Self {
            core,
            prefix,
            place,
            lease,
            value,
            revision: applied.revision,
            on_cancel: match found {
                Some(_) => OnCancel::Keep,
                None => OnCancel::DeleteUnlessOwner,
            },
            found,
        })
    }

    /// The key and the revision that created it.
    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// The store's revision after the key was written or found.
    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    /// The key's value, if the lease had a key under the name before.
    pub(super) fn found(&self) -> Option<&Bytes> {
        self.found.as_ref()
    }

    /// Waits until no older key is left under the name. Returns the store's revision at which that was so;
    /// `None` if the key is gone, with its lease or by somebody's hand.
    ///
    /// # Errors
    /// The member stops, or the caller may not read the key any more. The key is deleted then.
    pub(super) async fn win(
        &mut self,
        queues: &Queues,
        who: &Identity,
    ) -> Result<Option<i64>, Status> {
        let won = self.take_turn(queues, who).await?;
        if won.is_some() || self.found.is_none() {
            return Ok(won);
        }
        // This call is a retry, and the canceled call's cleanup may have deleted the key that they shared.
        let (prefix, value) = (self.prefix.clone(), self.value.clone());
        *self = match Self::write(&self.core, who, prefix, self.lease, value, None).await {
            // The lease has ended.
            Err(error) if error.code() == Code::NotFound => return Ok(None),
            written => written?,
        };
        self.take_turn(queues, who).await
    }

    async fn take_turn(&mut self, queues: &Queues, who: &Identity) -> Result<Option<i64>, Status> {
        let mut won = Ok(Some(self.revision));
        if !self.is_oldest()? {
            self.on_cancel = if self.core.auth().is_enabled() {
                OnCancel::DeleteUnlessOwner
            } else {
                OnCancel::Delete
            };
            won = tokio::select! {
                won = self.wait(queues, who) => won,
                () = self.core.shutdown_signal() => Err(RpcError::Stopped.into()),
            };
            if won.is_err() {
                self.withdraw().await;
            }
        }
        self.on_cancel = OnCancel::Keep;
        won
    }

    /// Deletes the key.
    pub(super) async fn withdraw(&mut self) {
        // In case this is cut short.
        self.on_cancel = OnCancel::DeleteUnlessOwner;
        delete(&self.core, &self.place, None).await;
        self.on_cancel = OnCancel::Keep;
    }

    /// Whether the key is the oldest, by a look at the index. False is no final answer for a new key: it
    /// only looks whether it is alone, which takes the same time however many there are.
    fn is_oldest(&self) -> Result<bool, Status> {
        let view = self.core.store().read();
        let own = view.locate(&RangeOptions::key(self.place.key.clone()))?;
        let all = RangeOptions::prefix(self.prefix.clone());
        if self.found.is_none() {
            let all = view.locate(&RangeOptions {
                count_only: true,
                ..all
            })?;
            return Ok(own.count == 1 && all.count == 1);
        }
        let oldest = view.locate(&RangeOptions {
            sort: SortOrder::Ascend,
            target: SortTarget::Create,
            limit: 1,
            ..all
        })?;
        Ok(own.count == 1 && own.revisions == oldest.revisions)
    }

    async fn wait(&self, queues: &Queues, who: &Identity) -> Result<Option<i64>, Status> {
        let turn = queues.turn(&self.core, &self.prefix, &self.place).await?;
        if turn == Turn::Gone {
            return Ok(None);
        }
        // This member may lag behind, and the key be gone.
        self.core.linearizable_read().await?;
        self.still_permitted(who)?;
        let view = self.core.store().read();
        let is_own = Comparison::new(
            KeyField::CreateRevision,
            Ordering::is_eq,
            self.place.created,
        );
        let owns = view.compare(&self.place.key, b"", &is_own);
        Ok(owns.then(|| view.revision()))
    }

    /// After a long wait it counts what the caller may do now, not how old its token has become.
    fn still_permitted(&self, who: &Identity) -> Result<(), RpcError> {
        let rules = self.core.auth().rules();
        let mut now = who.clone();
        if now.revision != 0 {
            now.revision = rules.revision();
        }
        rules.check(&now, &self.place.key, b"", Access::Read)
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        let unless_owner_of = match self.on_cancel {
            OnCancel::Keep => return,
            OnCancel::DeleteUnlessOwner => Some(self.prefix.clone()),
            OnCancel::Delete => None,
        };
        // Where no runtime is left, the key stays until its lease ends.
        if let Ok(runtime) = Handle::try_current() {
            let (core, place) = (Arc::clone(&self.core), self.place.clone());
            runtime.spawn(async move { delete(&core, &place, unless_owner_of).await });
        }
    }
}

/// The key of a lease under a name: the lease's id as Go prints it in hexadecimal.
fn key_of(prefix: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let id = format!("{sign}{:x}", lease.unsigned_abs());
    [prefix, id.as_bytes()].concat().into()
}

/// Deletes a key that the member wrote for a caller, if it is still the same. With a prefix, the key stays if it is the
/// oldest under that prefix.
async fn delete(core: &Core, place: &Place, unless_owner_of: Option<Bytes>) {
    let mut delete = Request::RequestDeleteRange(DeleteRangeRequest {
        key: place.key.clone(),
        ..DeleteRangeRequest::default()
    });
    if let Some(prefix) = unless_owner_of {
        let none_is_older = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Create.into(),
            range_end: prefix_end(&prefix),
            key: prefix,
            target_union: Some(TargetUnion::CreateRevision(place.created - 1)),
        };
        delete = Request::RequestTxn(TxnRequest {
            compare: vec![none_is_older],
            success: Vec::new(),
            failure: vec![RequestOp {
                request: Some(delete),
            }],
        });
    }
    if let Err(error) = if_unchanged(core, &core.itself(), place, delete, None).await {
        tracing::warn!(
            %error,
            key = %place.key.escape_ascii(),
            "failed to delete the key of a canceled waiter; it remains until its lease expires"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_ends_with_its_lease_as_go_prints_it() {
        assert_eq!(key_of(&prefix(b"name"), 0x6e5e_10ff), "name/6e5e10ff");
        assert_eq!(key_of(&prefix(b""), -255), "/-ff");
    }
}
