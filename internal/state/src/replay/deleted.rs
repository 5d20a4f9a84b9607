//! Recovers the value that each deleted key had last, or before an incident.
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
use varve_mvcc::store::Store;
use varve_proto::prost::Message as _;

use super::analysis::Analysis;
use super::error::Error;
use super::log::Log;
use super::outcome::{Change, Status};
use super::scratch::Scratch;

mod incident;
mod missing;
mod requests;

/// The keys that may exist.
const LIVE: Bucket = Bucket::new("live");
/// The last possible put of each key with each lease, by lease ID and row key.
const LEASED: Bucket = Bucket::new("leased");
const DELETED: Bucket = Bucket::new("deleted");
/// The selected deletions that have no value.
const MISSING: Bucket = Bucket::new("missing");
/// The keys that an entry has certainly deleted.
const GONE: Bucket = Bucket::new("gone");
/// The state of each key before the incident first wrote it.
const BEFORE: Bucket = Bucket::new("before");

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
    /// The value's modification revision, or 0 if it is unknown.
    #[prost(int64, tag = "13")]
    mod_revision: i64,
    /// Whether no input has the value. With a `range_end`, the deletion may have removed any number of such keys.
    #[prost(bool, tag = "14")]
    pub is_missing: bool,
    #[prost(bytes = "bytes", tag = "15")]
    pub range_end: Bytes,
    /// The value at the deletion, if `value` is an older one.
    #[prost(bytes = "bytes", optional, tag = "16")]
    pub last_value: Option<Bytes>,
}

impl Deleted {
    /// Whether a deletion that requires this revision shows that the key had this value, even after a gap.
    fn is_pinned_by(&self, required: i64) -> bool {
        required > 0
            && required == self.mod_revision
            && (required > self.stale_revision || self.is_confirmed)
    }
}

/// The deletions to list.
#[derive(Debug)]
pub struct Selection<'a> {
    pub prefix: &'a [u8],
    pub indexes: Range<u64>,
    /// Whether to list the values from before `indexes`, instead of the last ones.
    pub is_incident: bool,
}

/// Calls `visit` in key order for each key with `prefix` that an entry in `indexes` deleted, unless it certainly has the
/// same value again, or was never deleted. Those that no entry has put come last. `analysis` must have the values of `prefix`.
///
/// Returns how many deletions it has left out, because an entry before `indexes` had probably deleted their keys.
pub fn deleted_keys<E: From<Error>>(
    log: &Log,
    scratch: &Scratch,
    analysis: &mut Analysis,
    Selection {
        prefix,
        indexes,
        is_incident,
    }: Selection<'_>,
    mut visit: impl FnMut(Deleted) -> Result<(), E>,
) -> Result<u64, E> {
    let table = Table {
        backend: scratch.backend()?,
        log,
        prefix,
        indexes,
        is_incident,
        last_state: analysis.last_state.clone(),
        last_index: analysis.last_index,
        left_out: Cell::new(0),
        has_unseen_deletions: Cell::new(false),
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
        let state = table.state_after(deleted.delete_index);
        let current = state
            .map(|state| state.read().get(&deleted.key))
            .transpose()
            .map_err(Error::from)?;
        deleted.exists = current.as_ref().map(Option::is_some);
        let current = current.flatten().map(|pair| pair.value);
        let has_failed = is_last_write && current.as_ref() == Some(&deleted.value);
        table.rewind(&mut deleted)?;
        let is_gone = is_last_write && deleted.exists == Some(false);
        deleted.is_confirmed &= !deleted.may_exist || is_gone;
        let is_back = deleted.is_confirmed && current.as_ref() == Some(&deleted.value);
        // Otherwise, the incident deleted an earlier value first, which is listed below.
        let is_first = !is_incident || table.row(MISSING, &deleted.key)?.is_none();
        if is_first && !has_failed && !is_back {
            visit(deleted)?;
        }
    }
    let mut rows = view
        .scan(MISSING, &KeyRange::all(), Direction::Forward)
        .map_err(Error::from)?;
    while let Some((_, row)) = rows.next().map_err(Error::from)? {
        table
            .check_missing(decode(row)?)?
            .map_or(Ok(()), &mut visit)?;
    }
    Ok(table.left_out.get())
}

struct Table<'a> {
    backend: Backend,
    log: &'a Log,
    prefix: &'a [u8],
    indexes: Range<u64>,
    is_incident: bool,
    last_state: Option<Store>,
    last_index: u64,
    left_out: Cell<u64>,
    /// Whether a selected entry so far may have deleted keys that the table lacks.
    has_unseen_deletions: Cell<bool>,
}

impl Table<'_> {
    fn fill(&self, analysis: &mut Analysis) -> Result<(), Error> {
        let mut guard = self.backend.begin();
        for bucket in [LIVE, LEASED, DELETED, MISSING, GONE, BEFORE] {
            guard.create_bucket(bucket);
        }
        guard.end();
        if let Some(snapshot) = &analysis.older_state {
            self.seed(snapshot)?;
        }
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

    fn row(&self, bucket: Bucket, key: &Bytes) -> Result<Option<Deleted>, Error> {
        let row = self.backend.view().get(bucket, &row_key(key))?;
        row.map(decode).transpose()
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
        self.note_before(&live.key, index, Some(live.clone()))?;
        let earlier = self.earlier_loss(&live)?;
        let (mut guard, row) = (self.backend.begin(), row_key(&live.key));
        let value = Bytes::from(live.encode_to_vec());
        if is_certain {
            guard.delete(LIVE, row.clone());
            guard.put(GONE, row.clone(), Bytes::new());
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
        let earlier = self.row(DELETED, &latest.key)?;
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
        is_pinned: bool,
    ) -> Result<(), Error> {
        live.is_confirmed = is_pinned || (live.is_confirmed && self.is_continuous(&live, index));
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
            let replaced = change.replaced.map(|value| Deleted {
                value,
                lease: change.replaced_lease,
                put_index: None,
                ..known.clone()
            });
            self.note_before(&known.key, index, replaced)?;
            self.put(&known);
        }
        Ok(())
    }

    /// Whether the WAL has every entry from the key's last put to `index`.
    fn is_continuous(&self, live: &Deleted, index: u64) -> bool {
        (live.put_index).is_some_and(|put| self.log.outline.reach(put) >= index)
    }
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
