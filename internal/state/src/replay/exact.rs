//! Replays entries over a base, and compares the result with the databases that have applied them.
use varve_archive::Position;
use varve_backend::{Bucket, Direction, KeyRange, View};
use varve_mvcc::schema;
use varve_mvcc::store::RangeOptions;
use varve_proto::raftpb::Entry;

use super::error::Error;
use super::log::Log;
use super::machine::{Doubt, Machine};
use super::outcome::Recorder;
use super::stored::{Stored, pair_at, rows};

/// The first entry from which the replay may differ from the member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubted {
    pub(super) index: u64,
    pub(super) doubt: Doubt,
    /// The recorder's position before it.
    pub(super) mark: u64,
}

impl Doubted {
    pub(super) fn reason(&self) -> String {
        let index = self.index;
        match self.doubt {
            Doubt::Rules => format!("etcd's patch releases decide entry {index} differently"),
            Doubt::Base => format!(
                "the etcd 3.4 base contains an alarm or a lease that changed at or after entry {index}"
            ),
            Doubt::Forced => format!(
                "--force-new-cluster dropped entries at index {index} that the member may have applied"
            ),
        }
    }
}

pub(super) struct Replay<'a> {
    pub(super) machine: Machine,
    /// The databases that the replay has not passed yet, in index order.
    witnesses: &'a [&'a Stored],
    /// The databases that equal the replay at their index.
    pub(super) confirmed: Vec<&'a Stored>,
    /// Unresolved doubts: the first of each kind.
    pub(super) doubts: Vec<Doubted>,
    /// The first entry and the recorder's position before it.
    start: (u64, u64),
}

impl<'a> Replay<'a> {
    /// `machine` was just opened on `base`. No witness is older than `base`.
    pub(super) fn new(
        machine: Machine,
        base: &Stored,
        witnesses: &'a [&'a Stored],
        recorder: &Recorder,
    ) -> Result<Self, Error> {
        for witness in witnesses {
            compare_old_rows(base, witness)?;
        }
        let mut replay = Self {
            machine,
            witnesses,
            confirmed: Vec::new(),
            doubts: Vec::new(),
            start: (base.index + 1, recorder.mark()),
        };
        replay.pass_witnesses(base.index, base.may_be_ahead_of_index())?;
        Ok(replay)
    }

    pub(super) fn step(
        &mut self,
        log: &Log,
        entry: &Entry,
        recorder: &mut Recorder,
    ) -> Result<(), Error> {
        let (index, mark) = (entry.index, recorder.mark());
        if log.outline.was_dropped(index) {
            self.doubt(Doubt::Forced, (index, mark));
        }
        let before = self.machine.store().revision();
        let step = self.machine.step(entry)?;
        match step.doubt {
            Some(Doubt::Base) => self.doubt(Doubt::Base, self.start),
            Some(doubt) => self.doubt(doubt, (index, mark)),
            None => {}
        }
        let store = self.machine.store();
        let revision = store.revision();
        if revision > before {
            for witness in self.witnesses {
                compare_revision(&store.backend().view(), witness, index, revision)?;
            }
            recorder.revision(index, store, revision, false)?;
        }
        if let Some(change) = step.v2_change {
            recorder.change(index, change)?;
        }
        recorder.outcome(step.outcome)?;
        self.pass_witnesses(index, false)?;
        self.machine.settle()
    }

    /// Steps from `position` until it `is_done`, or up to the last committed entry, and returns where that is.
    pub(super) fn run(
        &mut self,
        log: &Log,
        mut position: Position,
        includes_uncommitted: bool,
        is_done: impl Fn(Position) -> bool,
    ) -> Result<Position, Error> {
        for entry in log.between(position.index, log.outline.reach(position.index)) {
            let entry = entry?;
            let is_committed = entry.index <= log.commit() || self.machine.is_alone();
            if is_done(position) || !(is_committed || includes_uncommitted) {
                break;
            }
            self.step(log, &entry, &mut Recorder::default())?;
            position = position.after(&[entry], self.machine.store().revision());
        }
        Ok(position)
    }

    /// The first doubt that a database has not resolved. It is an error unless it `is_allowed`.
    pub(super) fn remaining_doubt(
        &self,
        confirmed_index: u64,
        is_allowed: bool,
    ) -> Result<Option<String>, Error> {
        let is_resolved = |it: &Doubted| it.doubt == Doubt::Rules && it.index <= confirmed_index;
        let Some(doubted) = self.doubts.iter().find(|it| !is_resolved(it)) else {
            return Ok(None);
        };
        let doubt = format!(
            "the result may differ from the member's after index {}: {}",
            doubted.index - 1,
            doubted.reason()
        );
        if is_allowed {
            Ok(Some(doubt))
        } else {
            Err(Error::Unproven(doubt))
        }
    }

    fn doubt(&mut self, doubt: Doubt, (index, mark): (u64, u64)) {
        if self.doubts.iter().all(|known| known.doubt != doubt) {
            self.doubts.push(Doubted { index, doubt, mark });
            self.doubts.sort_by_key(|doubted| doubted.index);
        }
    }

    fn pass_witnesses(&mut self, index: u64, is_ahead: bool) -> Result<(), Error> {
        while let [witness, rest @ ..] = self.witnesses
            && witness.index == index
        {
            compare_keys(&self.machine, witness)?;
            if !is_ahead && !witness.may_be_ahead_of_index() {
                compare_other_state(&self.machine, witness)?;
            }
            self.doubts.clear();
            self.confirmed.push(witness);
            self.witnesses = rest;
        }
        Ok(())
    }
}

/// A witness can only have lost rows of the base, by compaction. Returns the number of values that they share.
pub(super) fn compare_old_rows(base: &Stored, witness: &Stored) -> Result<u64, Error> {
    let mut shared = 0;
    let (ours, theirs) = (base.backend.view(), witness.backend.view());
    let has_dead_rows = schema::finished_compaction(&theirs)?.unwrap_or(-1) < base.compacted;
    for row in rows(&theirs, 0, base.revision)? {
        let row = row?;
        let is_equal = match pair_at(&ours, row.key)? {
            Some(pair) => {
                shared += u64::from(!row.key.tombstone);
                pair == row.pair
            }
            None => row.key.revision.main <= base.compacted && (has_dead_rows || row.key.tombstone),
        };
        if !is_equal {
            let revision = row.key.revision.main;
            return Err(
                witness.contradiction(format!("its revision {revision} differs from {base}"))
            );
        }
    }
    Ok(shared)
}

fn compare_revision(ours: &View, witness: &Stored, index: u64, revision: i64) -> Result<(), Error> {
    let (theirs, mut count, mut is_equal) = (witness.backend.view(), 0, true);
    for row in rows(&theirs, revision, revision)? {
        let row = row?;
        is_equal &= pair_at(ours, row.key)? == Some(row.pair);
        count += 1;
    }
    if is_equal
        && (revision <= witness.compacted || count == rows(ours, revision, revision)?.count())
    {
        return Ok(());
    }
    let found = match count {
        0 => "which it lacks",
        _ => "in which it has other changes",
    };
    Err(witness.contradiction(format!("entry {index} writes revision {revision}, {found}")))
}

/// Finds keys that the witness has lost. Its other rows were compared earlier.
fn compare_keys(machine: &Machine, witness: &Stored) -> Result<(), Error> {
    let (ours, theirs) = (machine.store().read(), witness.backend.view());
    let (index, revision) = (witness.index, witness.revision);
    if ours.revision() != revision {
        return Err(witness.contradiction(format!(
            "it has revision {revision} at index {index}, but the replay has {}",
            ours.revision()
        )));
    }
    let all = RangeOptions {
        count_only: true,
        ..RangeOptions::prefix("")
    };
    let mut missing = ours.range(&all)?.count;
    for row in rows(&theirs, 0, revision)? {
        let row = row?;
        // The row of a revision bump has no key.
        let is_put = !row.key.tombstone && !row.pair.key.is_empty();
        missing -= i64::from(is_put && ours.get(&row.pair.key)? == Some(row.pair));
    }
    match missing {
        ..=0 => Ok(()),
        _ => Err(witness.contradiction(format!(
            "at index {index}, it lacks {missing} of the replay's keys"
        ))),
    }
}

/// Compares names only: password salts, permission order and remaining TTLs can differ between members.
fn compare_other_state(machine: &Machine, witness: &Stored) -> Result<(), Error> {
    let (ours, theirs) = (machine.store().backend().view(), witness.backend.view());
    let differs = |what: &str| {
        let index = witness.index;
        Err(witness.contradiction(format!("at index {index}, the replay has {what}")))
    };
    if machine.compacted.max(0) != witness.compacted.max(0) {
        return differs("another compaction revision");
    }
    for (bucket, what) in [
        (schema::LEASE, "other leases"),
        (schema::ALARM, "other alarms"),
        (schema::AUTH_USERS, "other users"),
        (schema::AUTH_ROLES, "other roles"),
    ] {
        if !have_same_keys(&ours, &theirs, bucket)? {
            return differs(what);
        }
    }
    Ok(())
}

fn have_same_keys(ours: &View, theirs: &View, bucket: Bucket) -> varve_backend::Result<bool> {
    let mut ours = ours.scan(bucket, &KeyRange::all(), Direction::Forward)?;
    let mut theirs = theirs.scan(bucket, &KeyRange::all(), Direction::Forward)?;
    loop {
        match (ours.next()?, theirs.next()?) {
            (None, None) => return Ok(true),
            (Some((one, _)), Some((other, _))) if one == other => {}
            _ => return Ok(false),
        }
    }
}
