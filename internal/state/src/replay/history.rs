//! Derives outcomes for the entries that a database has already applied, from its history.
//!
//! Each entry leaves the revision as it is or raises it by one. The database gives the revision after its last entry.
//! A backward pass bounds the revision after each earlier one, by matching rows with requests. A forward pass then
//! evaluates each request at the lowest and the highest revision that remain possible. An outcome is reported only if
//! those are equal, and leave one possibility.
//!
//! A request that fails because it had already succeeded before the WAL's first entry looks like the one that
//! succeeded. So the bounds meet only after a request that would have written again, such as an unconditional put, or the
//! creation of a key that no longer exists. Until then, the lowest revision yields a [`Guess`].
use varve_machine::apply::Alarms;
use varve_machine::apply::access::{Access, identity};
use varve_machine::apply::entry::{Request, v3_in};
use varve_machine::apply::txn::{FlatTxn, Level, Op};
use varve_machine::apply::v2::request_in;
use varve_machine::auth::{AuthStore, Identity};
use varve_mvcc::store::{ReadView, Store};
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use varve_proto::raftpb::{Entry, EntryType};
use varve_proto::rpc::RpcError;

use super::error::Error;
use super::log::Log;
use super::offline::{load_auth, open_store};
use super::outcome::{Guess, Outcome, Recorder, Status};
use super::request::{At, as_txn, deletes, revoked_lease, strip_put_options, strip_ranges};
use super::scratch::{Cursor, Scratch};
use super::stored::{Stored, revision_before, rows};

const MAY_REPEAT: &str = "the database's history also fits if it repeats an older request";
const ONLY_KEYS: &str = "the database's history shows only changes of keys";

/// The database's newest values that the WAL's puts explain.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Matched {
    pub(super) values: usize,
    /// The entry that wrote the oldest of them.
    pub(super) first_index: u64,
}

/// The possible revisions after an entry.
#[derive(Clone, Copy, prost::Message)]
struct Bounds {
    #[prost(int64, tag = "1")]
    low: i64,
    #[prost(int64, tag = "2")]
    high: i64,
}

/// Whether a request passes the checks that the history of keys does not determine.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gate {
    Open,
    Closed(RpcError),
    /// It has the error if only one is possible.
    Unknown(Option<RpcError>),
}

impl Gate {
    fn or_fails_with(self, error: Option<RpcError>) -> Self {
        match self {
            Self::Open => Self::Unknown(error),
            Self::Unknown(other) => Self::Unknown(error.filter(|_| other == error)),
            Self::Closed(_) => self,
        }
    }

    /// Adds the checks of the operations that run.
    fn with(self, operations: &[Op]) -> Self {
        operations.iter().fold(self, |mut gate, op| {
            match op {
                Op::Range(range) if range.revision != 0 => gate = gate.or_fails_with(None),
                Op::Put(put) => {
                    if put.lease != 0 {
                        gate = gate.or_fails_with(Some(RpcError::LeaseNotFound));
                    }
                    if put.ignore_value || put.ignore_lease {
                        gate = gate.or_fails_with(Some(RpcError::KeyNotFound));
                    }
                }
                _ => {}
            }
            gate
        })
    }
}

/// A request that can change keys.
struct Write {
    /// A revocation has an empty one.
    txn: FlatTxn,
    is_txn: bool,
    revoked: Option<i64>,
    gate: Gate,
}

impl Write {
    /// The operations that run whatever the state is, if there are no others.
    fn certain_operations(&self) -> Option<&[Op]> {
        match self.txn.levels() {
            [level] if level.compare.is_empty() && self.revoked.is_none() => {
                (self.gate.with(&level.success) == Gate::Open).then_some(&level.success[..])
            }
            _ => None,
        }
    }

    fn applied(&self, branches: Vec<bool>) -> Outcome {
        Outcome::applied(if self.is_txn { branches } else { Vec::new() })
    }
}

/// The outcomes with which an entry can keep or raise a revision.
#[derive(Clone, Default)]
struct Moves {
    keep: Option<Outcome>,
    raise: Option<Outcome>,
}

struct History<'a> {
    stored: &'a Stored,
    store: Store,
    view: ReadView,
    auth: AuthStore,
    /// After this entry, the auth store and the absence of alarms are as in the database.
    horizon: u64,
}

/// Matches the entries from `first` to the database's index, and records the outcomes of those after `recorded`.
pub(super) fn explain(
    log: &Log,
    stored: &Stored,
    (first, recorded): (u64, u64),
    scratch: &Scratch,
    recorder: &mut Recorder,
) -> Result<Matched, Error> {
    let store = open_store(stored.backend.clone(), true)?;
    let mut history = History {
        stored,
        view: store.read(),
        auth: load_auth(&store)?,
        store,
        horizon: 0,
    };
    let mut entries = history.spool_entries(log, first, scratch)?;
    let (start, mut bounds, matched) = history.bound_revisions(&mut entries, scratch)?;
    let compacted = stored.compacted;
    let Bounds { mut low, mut high } = start;
    while let (Some(entry), Some(after)) = (entries.next::<Entry>()?, bounds.previous::<Bounds>()?)
    {
        let (index, write) = (entry.index, history.write_in(&entry));
        let moves = |revision| history.moves(&entry, write.as_ref(), revision, after);
        (low, high) = (low.max(after.low - 1), high.min(after.high));
        // Nothing can be evaluated below the compaction revision.
        let highest = first_possible((low.max(compacted)..=high).rev(), moves)?;
        let lowest = match &highest {
            _ if low < compacted => None,
            None => return Err(history.unexplained(index)),
            Some((top, _)) => first_possible(low..*top, moves)?.or_else(|| highest.clone()),
        };
        let top = highest.as_ref().map(|(revision, _)| *revision);
        high = match highest {
            Some((revision, moves)) => revision + i64::from(moves.raise.is_some()),
            None => compacted.min(high + i64::from(write.is_some())),
        };
        let certain = (write.as_ref()).filter(|write| write.certain_operations().is_some());
        let mut found = certain.map(|write| write.applied(vec![true]));
        if let Some((before, moves)) = lowest {
            low = before + i64::from(moves.keep.is_none());
            let has_one_move = moves.keep.is_none() || moves.raise.is_none();
            let is_proven = has_one_move && top == Some(before);
            if is_proven {
                found = moves.keep.or(moves.raise).map(|outcome| Outcome {
                    revision: request_in(&entry).is_none().then_some(low),
                    ..outcome
                });
            } else if has_one_move && write.is_some() {
                found
                    .get_or_insert_with(|| Outcome::unknown(MAY_REPEAT))
                    .guess = Some(Guess {
                    revision: low,
                    has_changed_keys: low > before,
                });
            }
            if low > before && index > recorded {
                recorder.revision(index, &history.store, low, !is_proven)?;
            }
        }
        low = low.max(after.low);
        if let Some(outcome) = found.filter(|_| index > recorded) {
            recorder.outcome(Outcome {
                index,
                is_matched: true,
                ..outcome
            })?;
        }
    }
    Ok(matched)
}

fn first_possible(
    revisions: impl Iterator<Item = i64>,
    moves: impl Fn(i64) -> Result<Moves, Error>,
) -> Result<Option<(i64, Moves)>, Error> {
    for revision in revisions {
        let moves = moves(revision)?;
        if moves.keep.is_some() || moves.raise.is_some() {
            return Ok(Some((revision, moves)));
        }
    }
    Ok(None)
}

impl History<'_> {
    /// Returns a cursor at the end, and sets the horizon.
    fn spool_entries(&mut self, log: &Log, first: u64, scratch: &Scratch) -> Result<Cursor, Error> {
        let (mut spool, index) = (scratch.spool()?, self.stored.index);
        let (mut auth_change, mut was_enabled) = (0, self.auth.is_enabled());
        let is_ahead = self.stored.may_be_ahead_of_index();
        for entry in log.between(first - 1, if is_ahead { u64::MAX } else { index }) {
            let entry = entry?;
            if let Some(Request::Other(other)) = v3_in(&entry).map(|asked| asked.request) {
                if (other.alarm).is_some_and(|alarm| alarm.action() != AlarmAction::Get) {
                    self.horizon = entry.index;
                } else if changes_auth(&other) {
                    auth_change = entry.index;
                    was_enabled |= other.auth_disable.is_some();
                }
            }
            if entry.index <= index {
                spool.push(&entry)?;
            }
        }
        if was_enabled {
            self.horizon = self.horizon.max(auth_change);
        }
        let alarms = Alarms::load(self.view.backend_view())?;
        if !alarms.list(AlarmType::None).is_empty() {
            self.horizon = index;
        }
        let mut cursor = spool.into_cursor()?;
        cursor.seek_to_end();
        Ok(cursor)
    }

    /// Returns the bounds before the first entry, and a cursor that reads those after each entry backwards.
    ///
    /// Giving each revision to the latest entry that could have written it yields the lower bound. Giving one to each
    /// entry that must have written yields the upper bound.
    fn bound_revisions(
        &self,
        entries: &mut Cursor,
        scratch: &Scratch,
    ) -> Result<(Bounds, Cursor, Matched), Error> {
        let (mut spool, mut matched) = (scratch.spool()?, Matched::default());
        let view = self.view.backend_view();
        let mut bounds = Bounds {
            low: revision_before(view, i64::MAX)?,
            high: self.stored.revision,
        };
        while let Some(entry) = entries.previous::<Entry>()? {
            spool.push(&bounds)?;
            let Some(write) = self.write_in(&entry) else {
                continue;
            };
            let certain = write.certain_operations().unwrap_or_default();
            if certain.iter().any(|op| matches!(op, Op::Put(_))) {
                while bounds.high > self.stored.compacted.max(bounds.low - 1)
                    && self.may_write(&write, bounds.high)?.is_none()
                {
                    bounds.high -= 1;
                }
                if bounds.high < bounds.low {
                    return Err(self.unexplained(entry.index));
                }
                bounds.high -= 1;
            }
            if let Some(values) = self.may_write(&write, bounds.low)? {
                bounds.low = revision_before(view, bounds.low)?;
                matched.values += values;
                if values > 0 {
                    matched.first_index = entry.index;
                }
            }
            if bounds.high < bounds.low {
                return Err(self.unexplained(entry.index));
            }
        }
        let mut cursor = spool.into_cursor()?;
        cursor.seek_to_end();
        Ok((bounds, cursor, matched))
    }

    fn unexplained(&self, index: u64) -> Error {
        let what = format!("its history has no revision that fits entry {index}");
        self.stored.contradiction(what)
    }

    fn write_in(&self, entry: &Entry) -> Option<Write> {
        let asked = v3_in(entry)?;
        let revoked = revoked_lease(&asked.request);
        let txn = as_txn(&asked.request).or(revoked.map(|_| FlatTxn::of(Op::Nothing)))?;
        let gate = if entry.index > self.horizon {
            self.permission(&identity(asked.header), &txn, revoked.is_some())
        } else {
            Gate::Unknown(None)
        };
        Some(Write {
            txn,
            is_txn: matches!(asked.request, Request::Txn(_)),
            revoked,
            gate,
        })
    }

    fn permission(&self, who: &Identity, txn: &FlatTxn, is_revocation: bool) -> Gate {
        if !self.auth.is_enabled() {
            return Gate::Open;
        }
        let access = Access::new(&self.auth, self.store.lessor(), who);
        let mut checked = txn.clone();
        strip_put_options(&mut checked, false);
        let newest = access.txn(&checked);
        // Every release checks what remains.
        strip_put_options(&mut checked, true);
        strip_ranges(&mut checked);
        checked.nested_mut().fill(Level::default());
        let is_leased = |op: &Op| matches!(op, Op::Put(put) if put.lease != 0);
        // A lease needs permission for the keys that it had then.
        let depends_on_lease = (is_revocation || txn.all_operations().any(is_leased))
            && (who.revision < self.auth.revision() || self.auth.rules().check_admin(who).is_err());
        match (access.txn(&checked), newest) {
            (Err(error), _) => Gate::Closed(error),
            (_, Err(error)) => Gate::Unknown(Some(error)),
            _ if depends_on_lease => Gate::Unknown(Some(RpcError::PermissionDenied)),
            _ => Gate::Open,
        }
    }

    fn may_write(&self, write: &Write, revision: i64) -> Result<Option<usize>, Error> {
        let operations: Vec<_> = write.txn.all_operations().collect();
        self.explains(&operations, write.revoked, revision)
    }

    /// If the revision has rows, and the operations or the revocation could have written each, returns how many are puts.
    fn explains(
        &self,
        operations: &[&Op],
        revoked: Option<i64>,
        revision: i64,
    ) -> Result<Option<usize>, Error> {
        let mut puts = None;
        for row in rows(self.view.backend_view(), revision, revision)? {
            let row = row?;
            let (pair, is_put) = (&row.pair, !row.key.tombstone);
            let is_explained = match revoked {
                Some(_) if is_put => false,
                Some(_) if revision <= self.stored.compacted => true,
                Some(lease) => {
                    let deleted = self.view.get_at(&pair.key, revision - 1)?;
                    deleted.is_some_and(|pair| pair.lease == lease)
                }
                None => operations.iter().any(|op| match op {
                    Op::Put(put) if is_put => {
                        put.key == pair.key
                            && (put.ignore_value || put.value == pair.value)
                            && (put.ignore_lease || put.lease == pair.lease)
                    }
                    Op::DeleteRange(delete) => !is_put && deletes(delete, &pair.key),
                    _ => false,
                }),
            };
            if !is_explained {
                return Ok(None);
            }
            *puts.get_or_insert(0) += usize::from(is_put);
        }
        Ok(puts)
    }

    /// What `entry` can have done at `revision`, given the bounds after it.
    fn moves(
        &self,
        entry: &Entry,
        write: Option<&Write>,
        revision: i64,
        after: Bounds,
    ) -> Result<Moves, Error> {
        let is_empty = entry.r#type() == EntryType::EntryNormal
            && entry.data.as_ref().is_none_or(bytes::Bytes::is_empty);
        let (keep, raise) = match write {
            None if is_empty => (Some(Outcome::new(Status::Applied)), None),
            None => (Some(Outcome::unknown(ONLY_KEYS)), None),
            Some(write) if write.revoked.is_some() => {
                let deletes = self.may_write(write, revision + 1)?.is_some();
                let keeps = !deletes || write.gate != Gate::Open;
                let applied = deletes.then(|| Outcome::new(Status::Applied));
                (keeps.then(|| Outcome::unknown(ONLY_KEYS)), applied)
            }
            Some(write) => {
                let view = &self.view;
                let chosen = At { view, revision }.choose(&write.txn)?;
                let operations: Vec<_> = chosen.operations.iter().collect();
                let puts = operations.iter().filter(|op| matches!(op, Op::Put(_)));
                let fits = chosen.writes
                    && self.explains(&operations, None, revision + 1)? == Some(puts.count());
                let applied = write.applied(chosen.branches);
                match (write.gate.with(&chosen.operations), chosen.writes) {
                    (Gate::Closed(error), _) => (Some(Outcome::rejected(Some(error.text()))), None),
                    (Gate::Open, false) => (Some(applied), None),
                    (Gate::Open, true) => (None, fits.then_some(applied)),
                    (Gate::Unknown(_), false) => (Some(Outcome::unknown(ONLY_KEYS)), None),
                    (Gate::Unknown(error), true) => {
                        let rejected = Outcome::rejected(error.map(RpcError::text));
                        (Some(rejected), fits.then_some(applied))
                    }
                }
            }
        };
        let is_possible = |revision| (after.low..=after.high).contains(&revision);
        Ok(Moves {
            keep: keep.filter(|_| is_possible(revision)),
            raise: raise.filter(|_| is_possible(revision + 1)),
        })
    }
}

fn changes_auth(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
}
