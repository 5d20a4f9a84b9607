//! The possible effects of the entries whose changes are unknown.
use bytes::Bytes;
use varve_backend::{Direction, KeyRange};
use varve_machine::apply::entry::v3_in;
use varve_machine::apply::txn::{FlatTxn, Op};
use varve_mvcc::store::RangeOptions;
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest};
use varve_proto::raftpb::Entry;

use super::super::error::Error;
use super::super::request::{as_txn, deletes, revoked_lease};
use super::{ANY_LEASE, DELETED, Deleted, LEASED, LIVE, MAX_ROW_KEY_BYTES, Table, decode, row_key};

impl Table<'_> {
    /// Takes an entry whose changes are unknown. `is_certain` means that its success branch ran.
    pub(super) fn request(&self, entry: &Entry, is_certain: bool) -> Result<(), Error> {
        let (Some(asked), index) = (v3_in(entry), entry.index) else {
            return Ok(());
        };
        if let Some(lease) = revoked_lease(&asked.request).filter(|it| *it != ANY_LEASE) {
            let state = self.state_before(index);
            let known = state.and_then(|state| state.lessor().lease_info(lease, true));
            for key in known.iter().flat_map(|lease| &lease.keys) {
                self.adopt(key, index)?;
            }
            self.has_unseen_deletions
                .update(|has| has || self.indexes.contains(&index));
            self.revoke(lease, lease, index)?;
            return self.revoke(lease, ANY_LEASE, index);
        }
        let txn = as_txn(&asked.request);
        for level in txn.iter().flat_map(FlatTxn::levels) {
            let failure = level.failure.iter().filter(|_| !is_certain);
            let failure = failure.map(|op| (op, &[][..]));
            for (op, guards) in
                failure.chain(level.success.iter().map(|op| (op, &level.compare[..])))
            {
                match op {
                    Op::Put(put) => self.request_put(put, guards, index, is_certain)?,
                    Op::DeleteRange(delete) => {
                        self.request_delete(delete, guards, index, is_certain)?;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn request_put(
        &self,
        put: &PutRequest,
        guards: &[Compare],
        index: u64,
        is_certain: bool,
    ) -> Result<(), Error> {
        if put.key.is_empty() || !put.key.starts_with(self.prefix) {
            return Ok(());
        }
        self.adopt(&put.key, index)?;
        let (live, required) = (
            self.get(&row_key(&put.key))?,
            required_revision(guards, &put.key),
        );
        self.note_put(&put.key, live.as_ref(), required, index)?;
        if live.is_none() && put.ignore_value {
            return Ok(());
        }
        let oldest_put = (live.as_ref())
            .filter(|_| !is_certain)
            .map_or(index, |live| live.oldest_put);
        let mut live = live.unwrap_or_default();
        let new = Deleted {
            key: put.key.clone(),
            value: if put.ignore_value {
                live.value.clone()
            } else {
                put.value.clone()
            },
            lease: if put.ignore_lease {
                live.lease
            } else {
                put.lease
            },
            is_confirmed: is_certain,
            put_index: Some(index),
            stale_revision: live.stale_revision.max(required.unwrap_or(0)),
            oldest_put,
            ..Deleted::default()
        };
        if put.ignore_lease && !live.is_confirmed {
            self.attach_to(ANY_LEASE, &new);
        }
        let looks_failed = match required {
            Some(0) => !live.may_exist && self.is_continuous(&live, index),
            Some(revision) => (1..=live.stale_revision).contains(&revision),
            None => false,
        };
        if !looks_failed {
            self.put(&new);
        } else if required != Some(0) || !live.is_confirmed {
            live.is_confirmed = false;
            self.attach(&new);
            self.put(&live);
        }
        Ok(())
    }

    fn request_delete(
        &self,
        delete: &DeleteRangeRequest,
        guards: &[Compare],
        index: u64,
        is_certain: bool,
    ) -> Result<(), Error> {
        let (start, end) = (&delete.key, &delete.range_end);
        if let Some(state) = self.state_before(index) {
            // Revisions only grow, so this deletion fails even if it is committed.
            if let Some(required) = required_revision(guards, start)
                && let Some(pair) = state.read().get(start)?
                && (1..pair.mod_revision).contains(&required)
            {
                return Ok(());
            }
            let keys = RangeOptions {
                end: end.clone(),
                keys_only: true,
                ..RangeOptions::key(start.clone())
            };
            for pair in state.read().range(&keys)?.pairs()? {
                self.adopt(&pair.key, index)?;
            }
        } else {
            self.note_missing(delete, required_revision(guards, start), index, is_certain)?;
        }
        let range = match &end[..] {
            [] => KeyRange::single(row_key(start)),
            _ => KeyRange {
                start: start.slice(..start.len().min(MAX_ROW_KEY_BYTES)),
                end: (end[..] != [0] && end.len() <= MAX_ROW_KEY_BYTES).then(|| end.clone()),
            },
        };
        let view = self.backend.view();
        let mut rows = view.scan(LIVE, &range, Direction::Forward)?;
        while let Some((_, row)) = rows.next()? {
            let mut live = decode(row)?;
            if deletes(delete, &live.key) {
                let required = required_revision(guards, &live.key).unwrap_or(0);
                let is_pinned = live.is_pinned_by(required);
                // A guess about an earlier entry must not hide a selected deletion that names the key.
                live.is_probably_gone &= !(end.is_empty()
                    && self.indexes.contains(&index)
                    && live.delete_index < self.indexes.start);
                if required > live.stale_revision {
                    // Its client has read the key, so earlier deletions have failed.
                    (live.stale_revision, live.is_probably_gone) = (required, true);
                    live.is_confirmed &= !live.may_exist;
                    live.may_exist = false;
                }
                self.delete_if_present(live, index, is_certain, is_pinned)?;
            }
        }
        Ok(())
    }

    /// Takes the revocation of `lease` for the keys that [`LEASED`] has under `id`.
    fn revoke(&self, lease: i64, id: i64, index: u64) -> Result<(), Error> {
        let is_own_id = id == lease;
        let (view, id) = (self.backend.view(), id.to_be_bytes());
        let range = KeyRange::from(Bytes::copy_from_slice(&id));
        let mut rows = view.scan(LEASED, &range, Direction::Forward)?;
        while let Some((key, attached)) = rows.next()?
            && let Some(row) = key.strip_prefix(&id)
        {
            let (Some(mut live), attached) = (self.get(row)?, decode(attached)?) else {
                continue;
            };
            if live.lease == lease && is_own_id {
                if !live.is_probably_gone {
                    live.is_confirmed &= !live.may_exist;
                    (live.is_probably_gone, live.may_exist) = (true, false);
                }
                self.delete_if_present(live, index, false, false)?;
            } else if live.lease != lease && attached.oldest_put == live.oldest_put {
                // If the guessed put failed, the key had this lease, and the value that was put with it.
                let is_likelier = !live.is_probably_gone && !self.is_current(&live, index)?;
                self.delete_if_present(live, index, false, false)?;
                if is_likelier && self.indexes.contains(&index) {
                    let listed = Deleted {
                        is_confirmed: false,
                        delete_index: index,
                        lease,
                        ..attached
                    };
                    self.write(DELETED, row_key(&listed.key), &listed);
                }
            }
        }
        Ok(())
    }
}

/// The modification revision that `guards` require of `key`. It is 0 if the key must not exist.
fn required_revision(guards: &[Compare], key: &[u8]) -> Option<i64> {
    let mut on_key = guards.iter().filter(|guard| {
        guard.key == key && guard.range_end.is_empty() && guard.result() == CompareResult::Equal
    });
    on_key.find_map(|guard| match (guard.target(), &guard.target_union) {
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision))) => Some(*revision),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(0)))
        | (CompareTarget::Version, Some(TargetUnion::Version(0))) => Some(0),
        _ => None,
    })
}
