//! Recovers the value that each deleted key had last.
//!
//! Where an entry's changes are known, they give the value. Elsewhere, every put and deletion in a request counts as
//! possible. Of the puts that compare a key with the same revision, only the first can have succeeded, which picks the
//! right value for clients like Kubernetes. By the same rule, a key belongs to the first deletion that probably succeeded.
//! Neither guess confirms a value, or rules out a lease: a key may have any lease that it got since its last certain write.
use std::cell::Cell;
use std::ops::Range;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use varve_backend::{Backend, Bucket, Direction, KeyRange};
use varve_machine::StartError;
use varve_machine::apply::entry::v3_in;
use varve_machine::apply::{FlatTxn, Op};
use varve_mvcc::{RangeOptions, Store};
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;

use super::analysis::Analysis;
use super::error::Error;
use super::log::Log;
use super::outcome::{Change, Status};
use super::request::{as_txn, deletes, revoked_lease};
use super::scratch::Scratch;

/// The keys that may exist.
const LIVE: Bucket = Bucket::new("live");
/// The last possible put of each key with each lease, by lease ID and row key.
const LEASED: Bucket = Bucket::new("leased");
const DELETED: Bucket = Bucket::new("deleted");

/// The ID in [`LEASED`] of puts that keep a lease which is not known. No lease has this ID.
const ANY_LEASE: i64 = 0;

/// A longer key is cut to this length and followed by its digest.
const MAX_ROW_KEY_BYTES: usize = 1024;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Deleted {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Whether the key was certainly deleted, and had this value then.
    #[prost(bool, tag = "4")]
    pub is_confirmed: bool,
    /// `None` if the value comes from a database.
    #[prost(uint64, optional, tag = "5")]
    pub put_index: Option<u64>,
    /// Without a `delete_revision`, another selected entry may be the one that deleted the key.
    #[prost(uint64, tag = "6")]
    pub delete_index: u64,
    #[prost(int64, optional, tag = "7")]
    pub delete_revision: Option<i64>,
    /// Whether the key exists after the last committed entry, if that is known.
    #[prost(bool, optional, tag = "8")]
    pub exists: Option<bool>,
    /// A write that requires this or a lower modification revision fails, if clients require only revisions they read.
    #[prost(int64, tag = "9")]
    stale_revision: i64,
    /// Whether the deletion may have failed.
    #[prost(bool, tag = "10")]
    may_exist: bool,
    /// Whether the deletion was a lease's revocation, or the first write to require a revision.
    #[prost(bool, tag = "11")]
    is_probably_gone: bool,
    /// The index of the oldest put that may be in effect, because all later ones may have failed.
    #[prost(uint64, tag = "12")]
    oldest_put: u64,
}

/// Calls `visit` in key order for each key with `prefix` that an entry in `indexes` deleted, unless it certainly has the
/// same value again, or was never deleted. `analysis` must have the values of `prefix`.
///
/// Returns how many deletions it has left out, because an entry before `indexes` had probably deleted their keys.
pub fn deleted_keys<E: From<Error>>(
    log: &Log,
    scratch: &Scratch,
    analysis: &mut Analysis,
    (prefix, indexes): (&[u8], Range<u64>),
    mut visit: impl FnMut(Deleted) -> Result<(), E>,
) -> Result<u64, E> {
    let table = Table {
        backend: scratch.backend()?,
        log,
        prefix,
        indexes,
        last_state: analysis.last_state.clone(),
        last_index: analysis.last_index,
        left_out: Cell::new(0),
    };
    table.fill(analysis)?;
    let sees_all = table.indexes.end > log.outline.last_index();
    let view = table.backend.view();
    let rows = view.scan(DELETED, &KeyRange::all(), Direction::Forward);
    let mut rows = rows.map_err(Error::from)?;
    while let Some((_, row)) = rows.next().map_err(Error::from)? {
        let mut deleted = decode(row)?;
        // The last state decides a deletion only if nothing can have written the key since.
        let is_last_write = sees_all
            && table.get(&row_key(&deleted.key))?.as_ref() == Some(&deleted)
            && log.outline.reach(deleted.delete_index) >= analysis.last_index;
        // The state says nothing about an uncommitted deletion.
        let mut has_value = false;
        if let Some(state) = table.state_after(deleted.delete_index) {
            let current = state.read().get(&deleted.key).map_err(Error::from)?;
            deleted.exists = Some(current.is_some());
            has_value = current.is_some_and(|pair| pair.value == deleted.value);
        }
        let is_gone = is_last_write && deleted.exists == Some(false);
        deleted.is_confirmed &= !deleted.may_exist || is_gone;
        if !(has_value && (deleted.is_confirmed || is_last_write)) {
            visit(deleted)?;
        }
    }
    Ok(table.left_out.get())
}

struct Table<'a> {
    backend: Backend,
    log: &'a Log,
    prefix: &'a [u8],
    indexes: Range<u64>,
    last_state: Option<Store>,
    last_index: u64,
    left_out: Cell<u64>,
}

impl Table<'_> {
    fn fill(&self, analysis: &mut Analysis) -> Result<(), Error> {
        let mut guard = self.backend.begin();
        for bucket in [LIVE, LEASED, DELETED] {
            guard.create_bucket(bucket);
        }
        guard.end();
        for logged in self.log.entries() {
            let logged = logged?;
            let index = logged.entry.index;
            if index >= self.indexes.end {
                continue;
            }
            let outcome =
                (analysis.outcomes).with_guesses(self.log, &logged, |it| self.change(index, it))?;
            match outcome.status() {
                _ if outcome.revision.is_some() => {}
                Status::Overwritten | Status::Rejected => {}
                status => self.request(&logged.entry, status == Status::Applied)?,
            }
        }
        self.backend
            .failure()
            .map_or(Ok(()), |error| Err(error.into()))
    }

    fn get(&self, row: &[u8]) -> Result<Option<Deleted>, Error> {
        self.backend.view().get(LIVE, row)?.map(decode).transpose()
    }

    fn put(&self, live: &Deleted) {
        self.attach(live);
        self.write(LIVE, row_key(&live.key), live);
    }

    fn attach(&self, put: &Deleted) {
        if put.lease != 0 {
            self.attach_to(put.lease, put);
        }
    }

    fn attach_to(&self, lease: i64, put: &Deleted) {
        let row = [&lease.to_be_bytes()[..], &row_key(&put.key)].concat();
        self.write(LEASED, row.into(), put);
    }

    fn write(&self, bucket: Bucket, row: Bytes, value: &Deleted) {
        let mut guard = self.backend.begin();
        guard.put(bucket, row, value.encode_to_vec().into());
        guard.end();
    }

    /// The last state, if it includes the entry at `index`.
    fn state_after(&self, index: u64) -> Option<&Store> {
        (self.last_state.as_ref()).filter(|_| index <= self.last_index)
    }

    /// The last state, if the entry at `index` is uncommitted and follows it.
    fn state_before(&self, index: u64) -> Option<&Store> {
        (self.last_state.as_ref()).filter(|_| index > self.last_index)
    }

    /// Whether the key is known to have this value in a state that includes the entry at `index`.
    fn is_current(&self, put: &Deleted, index: u64) -> Result<bool, Error> {
        let pair = self.state_after(index).map(|it| it.read().get(&put.key));
        Ok((pair.transpose()?.flatten()).is_some_and(|pair| pair.value == put.value))
    }

    /// Takes a key from the last state when an uncommitted entry first refers to it. Its put may be older than the WAL.
    fn adopt(&self, key: &Bytes, index: u64) -> Result<(), Error> {
        let state = self.state_before(index);
        let Some(state) = state.filter(|_| key.starts_with(self.prefix)) else {
            return Ok(());
        };
        let live = self.get(&row_key(key))?.unwrap_or_default();
        if live.oldest_put <= self.last_index
            && let Some(pair) = state.read().get(key)?
        {
            self.put(&Deleted {
                put_index: live.put_index.filter(|_| live.value == pair.value),
                key: pair.key,
                value: pair.value,
                lease: pair.lease,
                stale_revision: pair.mod_revision - 1,
                oldest_put: index,
                ..Deleted::default()
            });
        }
        Ok(())
    }

    fn delete(&self, mut live: Deleted, index: u64, is_certain: bool) -> Result<(), Error> {
        (live.delete_index, live.may_exist) = (index, !is_certain);
        let earlier = self.earlier_loss(&live)?;
        let (mut guard, row) = (self.backend.begin(), row_key(&live.key));
        let value = Bytes::from(live.encode_to_vec());
        if is_certain {
            guard.delete(LIVE, row.clone());
        } else {
            guard.put(LIVE, row.clone(), value.clone());
        }
        if self.indexes.contains(&index) {
            let listed = earlier.map_or(value, |it| it.encode_to_vec().into());
            guard.put(DELETED, row, listed);
        }
        guard.end();
        Ok(())
    }

    /// The deletion to list instead of `latest`, if that is unconfirmed and the key still has its value.
    fn earlier_loss(&self, latest: &Deleted) -> Result<Option<Deleted>, Error> {
        let is_proven = latest.is_confirmed && !latest.may_exist;
        if is_proven || !self.is_current(latest, latest.delete_index)? {
            return Ok(None);
        }
        let earlier = self.backend.view().get(DELETED, &row_key(&latest.key))?;
        let earlier = earlier.map(decode).transpose()?;
        let earlier = earlier.filter(|it| it.put_index != latest.put_index);
        Ok(earlier.map(|it| Deleted {
            is_confirmed: false,
            ..it
        }))
    }

    /// Takes a deletion of a key that an earlier entry may have deleted already.
    fn delete_if_present(
        &self,
        mut live: Deleted,
        index: u64,
        is_certain: bool,
    ) -> Result<(), Error> {
        live.is_confirmed &= self.is_continuous(&live, index);
        let is_selected = self.indexes.contains(&index);
        let follows_unselected = live.may_exist && !self.indexes.contains(&live.delete_index);
        if live.may_exist && live.is_probably_gone {
            (self.left_out).update(|count| count + u64::from(is_selected && follows_unselected));
            let earlier = live.delete_index;
            self.delete(live, earlier, is_certain)
        } else {
            live.is_confirmed &= !follows_unselected;
            self.delete(live, index, is_certain)
        }
    }

    fn change(&self, index: u64, change: Change) -> Result<(), Error> {
        let Some(value) = change.value else {
            return Ok(());
        };
        let mut known = Deleted {
            key: change.key,
            value,
            lease: change.lease,
            is_confirmed: true,
            put_index: Some(index),
            stale_revision: change.revision - 1,
            oldest_put: index,
            ..Deleted::default()
        };
        if change.is_delete {
            let live = self.get(&row_key(&known.key))?;
            if change.is_guess {
                // This only supplies a value. The entry's request then counts as a possible deletion.
                known.oldest_put = live.as_ref().map_or(index, |it| it.oldest_put);
                if live.is_none_or(|it| it.value != known.value || it.lease != known.lease) {
                    (known.is_confirmed, known.put_index, known.stale_revision) = (false, None, 0);
                    self.put(&known);
                }
                return Ok(());
            }
            known.put_index = live.and_then(|it| it.put_index.filter(|_| it.value == known.value));
            known.delete_revision = Some(change.revision);
            self.delete(known, index, true)?;
        } else if !change.is_guess {
            self.put(&known);
        }
        Ok(())
    }

    /// Takes an entry whose changes are unknown. `is_certain` means that its success branch ran.
    fn request(&self, entry: &Entry, is_certain: bool) -> Result<(), Error> {
        let (Some(asked), index) = (v3_in(entry), entry.index) else {
            return Ok(());
        };
        if let Some(lease) = revoked_lease(&asked.request).filter(|it| *it != ANY_LEASE) {
            let state = self.state_before(index);
            let known = state.and_then(|state| state.lessor().lease_info(lease, true));
            for key in known.iter().flat_map(|lease| &lease.keys) {
                self.adopt(key, index)?;
            }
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
                if required > live.stale_revision {
                    // Its client has read the key, so earlier deletions have failed.
                    (live.stale_revision, live.is_probably_gone) = (required, true);
                    live.is_confirmed &= !live.may_exist;
                    live.may_exist = false;
                }
                self.delete_if_present(live, index, is_certain)?;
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
                self.delete_if_present(live, index, false)?;
            } else if live.lease != lease && attached.oldest_put == live.oldest_put {
                // If the guessed put failed, the key had this lease, and the value that was put with it.
                let is_likelier = !live.is_probably_gone && !self.is_current(&live, index)?;
                self.delete_if_present(live, index, false)?;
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

    /// Whether the WAL has every entry from the key's last put to `index`.
    fn is_continuous(&self, live: &Deleted, index: u64) -> bool {
        (live.put_index).is_some_and(|put| self.log.outline.reach(put) >= index)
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

fn row_key(key: &Bytes) -> Bytes {
    match key.split_at_checked(MAX_ROW_KEY_BYTES) {
        Some((head, [_, ..])) => [head, digest(&SHA256, key).as_ref()].concat().into(),
        // A slice would keep its block of the WAL in memory.
        _ => Bytes::copy_from_slice(key),
    }
}

fn decode(row: Bytes) -> Result<Deleted, Error> {
    let corrupt = |error| StartError::Other(format!("failed to read a temporary file: {error}"));
    Ok(Deleted::decode(row).map_err(corrupt)?)
}
