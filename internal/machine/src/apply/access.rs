//! What a request needs permission for, once authentication is on.
//!
//! Asked on the apply thread for what goes through the log, and by the services for what is only read.
//! Source: etcd `server/etcdserver/apply/apply_auth.go`.

use std::sync::Arc;

use varve_mvcc::store::Lessor;
use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestHeader};
use varve_proto::rpc::RpcError;

use super::txn::{FlatTxn, Op};
use crate::auth::{Access as Kind, AuthStore, Identity, Rules};

/// Who made the request of the log that has this header.
pub fn identity(header: RequestHeader) -> Identity {
    Identity {
        user: header.username,
        revision: header.auth_revision,
    }
}

/// The rules, as they are now, for one caller.
#[derive(Debug)]
pub struct Access<'a> {
    /// `None` while authentication is off: everything is permitted.
    rules: Option<Arc<Rules>>,
    lessor: &'a Lessor,
    who: &'a Identity,
    denies_ambiguous: bool,
}

impl<'a> Access<'a> {
    pub fn new(auth: &AuthStore, lessor: &'a Lessor, who: &'a Identity) -> Self {
        Self {
            rules: auth.is_enabled().then(|| auth.rules()),
            lessor,
            who,
            denies_ambiguous: false,
        }
    }

    /// Also denies the ranges that an etcd member might deny.
    pub(crate) fn for_proposal(mut self) -> Self {
        self.denies_ambiguous = true;
        self
    }

    /// The second half of a seeded bug.
    pub(super) fn permit_everything(&mut self) {
        self.rules = None;
    }

    fn keys(&self, key: &[u8], range_end: &[u8], kind: Kind) -> Result<(), RpcError> {
        let Some(rules) = &self.rules else {
            return Ok(());
        };
        rules.check(self.who, key, range_end, kind)?;
        if self.denies_ambiguous && rules.is_ambiguous(self.who, key, range_end, kind) {
            return Err(RpcError::PermissionDenied);
        }
        Ok(())
    }

    /// Reading a range, or one key when `range_end` is empty.
    pub fn range(&self, key: &[u8], range_end: &[u8]) -> Result<(), RpcError> {
        self.keys(key, range_end, Kind::Read)
    }

    pub fn put(&self, put: &PutRequest) -> Result<(), RpcError> {
        self.keys(&put.key, b"", Kind::Write)?;
        // Whoever may not write a lease's keys cannot revoke it either, so he may add none.
        self.lease_revoke(put.lease)?;
        if put.prev_kv {
            self.range(&put.key, b"")?;
        }
        Ok(())
    }

    pub fn delete_range(&self, delete: &DeleteRangeRequest) -> Result<(), RpcError> {
        self.keys(&delete.key, &delete.range_end, Kind::Write)?;
        if delete.prev_kv {
            self.range(&delete.key, &delete.range_end)?;
        }
        Ok(())
    }

    /// Revoking a lease deletes its keys.
    pub fn lease_revoke(&self, id: i64) -> Result<(), RpcError> {
        self.lease_keys(id, Kind::Write)
    }

    /// Doing something to every key of a lease; one that does not exist has none.
    pub fn lease_keys(&self, id: i64, kind: Kind) -> Result<(), RpcError> {
        let Some(rules) = self.rules.as_ref().filter(|_| id != 0) else {
            return Ok(());
        };
        // Administrators need no key check. Copying the keys on every put would make filling a lease quadratic.
        if rules.check_admin(self.who).is_ok() {
            return Ok(());
        }
        match self.lessor.time_to_live(id) {
            Some(lease) => {
                (lease.keys.iter()).try_for_each(|key| rules.check(self.who, key, b"", kind))
            }
            None => Ok(()),
        }
    }

    /// Both branches of every transaction, whichever will run, and what is compared.
    pub fn txn(&self, txn: &FlatTxn) -> Result<(), RpcError> {
        if self.rules.is_none() {
            return Ok(());
        }
        for level in txn.levels() {
            for compare in &level.compare {
                self.range(&compare.key, &compare.range_end)?;
            }
            for operation in level.success.iter().chain(&level.failure) {
                match operation {
                    Op::Range(range) => self.range(&range.key, &range.range_end)?,
                    Op::Put(put) => self.put(put)?,
                    Op::DeleteRange(delete) => self.delete_range(delete)?,
                    // It is a level of its own.
                    Op::Txn(_) | Op::Nothing => {}
                }
            }
        }
        Ok(())
    }
}
