//! Covers a WAL with replays and matched histories, and checks that a backup belongs to it.
use bytes::Bytes;
use varve_mvcc::store::Store;

use super::error::Error;
use super::exact::{Replay, compare_old_rows};
use super::history;
use super::log::Log;
use super::machine::{Doubt, Machine, Rules};
use super::outcome::{Outcomes, Recorder};
use super::scratch::Scratch;
use super::stored::{Role, Stored};

/// A WAL and the databases that have applied its entries.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    pub log: &'a Log,
    pub backup: Option<&'a Stored>,
    pub database: Option<&'a Stored>,
    pub scratch: &'a Scratch,
    /// Accepts a backup that nothing ties to the WAL, unless something contradicts it.
    pub allows_unproven: bool,
}

#[derive(Debug)]
pub struct Analysis {
    pub outcomes: Outcomes,
    /// Where the outcomes come from, and what was proven.
    pub notes: Vec<String>,
    /// The keys after the last committed entry, if they are known.
    pub(super) last_state: Option<Store>,
    /// The index of that state. A database can be ahead of the WAL.
    pub(super) last_index: u64,
    /// The keys of a backup that ends before the WAL begins.
    pub(super) older_state: Option<Store>,
}

/// What the replays have established.
#[derive(Default)]
pub(crate) struct Findings {
    pub(super) notes: Vec<String>,
    /// The rules under which the replay matched the databases.
    pub(super) rules: Rules,
    /// The last index at which a replay equaled a database.
    pub(super) confirmed: u64,
    is_backup_proven: bool,
    /// The last entry that has been dealt with.
    done: u64,
    last_state: Option<Store>,
}

impl Inputs<'_> {
    /// Determines all outcomes. Changes of keys that start with `values_of` include their values. The newest database
    /// is changed, and cannot be used again.
    ///
    /// With `values_of`, the backup may end before the WAL begins. It then only supplies values.
    pub fn analyze(&self, values_of: Option<Bytes>) -> Result<Analysis, Error> {
        let first = self
            .log
            .outline
            .runs(&(0..u64::MAX))
            .first()
            .map_or(0, |run| *run.start());
        let older = self
            .backup
            .filter(|backup| values_of.is_some() && backup.index + 1 < first);
        let note = older.map(|backup| self.check_older(backup)).transpose()?;
        let backup = self.backup.filter(|_| older.is_none());
        let mut recorder = Recorder::new(self.scratch, values_of)?;
        let mut findings = Self { backup, ..*self }.cover(&mut recorder, true)?;
        findings.notes.extend(note);
        Ok(Analysis {
            outcomes: recorder.finish()?,
            notes: findings.notes,
            last_state: findings.last_state,
            last_index: findings.done,
            older_state: older.map(Stored::open).transpose()?,
        })
    }

    /// No entry ties a backup to a WAL that begins later, but the member's database can. Returns a note.
    fn check_older(&self, backup: &Stored) -> Result<String, Error> {
        let gap = gap_after(self.log, backup.index, &backup.to_string());
        let shared = self
            .database
            .map_or(Ok(0), |database| compare_old_rows(backup, database));
        let shared = shared.map_err(|error| match error {
            Error::Contradiction { .. } => {
                backup.contradiction("it lacks an old value of the member's database".to_owned())
            }
            error => error,
        })?;
        let doubt = format!("{gap}, and nothing proves that they are from the same history");
        match shared {
            0 if self.allows_unproven => Ok(doubt),
            0 => Err(Error::Unproven(doubt)),
            _ => Ok(format!(
                "{gap}; the member's database still has {shared} of its values"
            )),
        }
    }

    /// Compares the WAL with the databases, and changes neither.
    pub(crate) fn verify(&self) -> Result<Findings, Error> {
        self.cover(&mut Recorder::default(), false)
    }

    fn cover(&self, recorder: &mut Recorder, to_the_end: bool) -> Result<Findings, Error> {
        self.check_positions()?;
        let mut findings = Findings::default();
        // etcd creates an empty database in place of a lost one.
        let database = self.database.filter(|database| database.index > 0);
        let mut stored: Vec<_> = self.backup.into_iter().chain(database).collect();
        stored.sort_by_key(|stored| stored.index);
        let (mut base, mut remaining) = (None, &stored[..]);
        loop {
            let has_base = base.is_some() || self.log.outline.starts_at_creation();
            let last = match remaining.last() {
                _ if to_the_end => Some(self.log.commit()),
                last => last.map(|stored| stored.index),
            };
            if let Some(last) = last.filter(|_| has_base) {
                let passed = self.replay(base, remaining, last, recorder, &mut findings)?;
                remaining = &remaining[passed..];
            }
            let [next, rest @ ..] = remaining else { break };
            self.match_history(next, recorder, &mut findings)?;
            (base, remaining) = (Some(*next), rest);
        }
        if let Some(backup) = self.backup.filter(|_| !findings.is_backup_proven) {
            let doubt = format!(
                "nothing proves that {backup} and the WAL are from the same history: no entry wrote its newest value"
            );
            if !self.allows_unproven {
                return Err(Error::Unproven(doubt));
            }
            findings.notes.push(doubt);
        }
        Ok(findings)
    }

    fn check_positions(&self) -> Result<(), Error> {
        let outline = &self.log.outline;
        if let Some(backup) = self.backup {
            let (index, last) = (backup.index, outline.last_index());
            if index > last {
                return Err(Error::Unreachable(format!(
                    "the WAL ends at index {last}, before {backup}; it is older, or from another history. {}",
                    Error::IF_RESTORED
                )));
            }
            if index < last && outline.reach(index) == index {
                return Err(gap_after(self.log, index, &backup.to_string()));
            }
        }
        for stored in self.backup.into_iter().chain(self.database) {
            let (index, term) = (stored.index, stored.term);
            let is_final = index <= self.log.commit() || stored.role == Role::Backup;
            let logged = outline.run_around(index).and(outline.term_at(index));
            if let Some(logged) = logged.filter(|logged| is_final && term != 0 && *logged != term) {
                return Err(stored.contradiction(format!(
                    "it has applied entry {index} of term {term}, but the WAL's is of term {logged}"
                )));
            }
        }
        Ok(())
    }

    /// Replays up to `last` from `base`, or from the empty state. Returns how many witnesses it has passed.
    fn replay(
        &self,
        base: Option<&Stored>,
        witnesses: &[&Stored],
        last: u64,
        recorder: &mut Recorder,
        findings: &mut Findings,
    ) -> Result<usize, Error> {
        let (log, start) = (self.log, recorder.mark());
        let first = base.map_or(0, |base| base.index);
        let last = last.min(log.commit()).min(log.outline.reach(first));
        let (replay, failure) = loop {
            let copy;
            let state = match base {
                Some(base) if witnesses.is_empty() => base,
                // With witnesses, the replay may have to be repeated.
                _ => {
                    copy = self.copy_of(base)?;
                    &copy
                }
            };
            let machine =
                Machine::open(state, log.outline.metadata.node_id, findings.rules, false)?;
            let mut replay = Replay::new(machine, state, witnesses, recorder)?;
            let replayed = (log.between(first, last))
                .try_for_each(|entry| replay.step(log, &entry?, recorder));
            let is_forced = replay.doubts.iter().any(|it| it.doubt == Doubt::Forced);
            match (replayed, replay.machine.older_rules) {
                (Ok(()), _) => break (replay, None),
                (Err(Error::Contradiction { .. }), Some(older)) => {
                    findings.rules = older;
                    recorder.rewind(start)?;
                }
                (Err(Error::Contradiction { .. }), None) if is_forced => break (replay, None),
                (Err(error @ Error::Entry { .. }), _) => break (replay, Some(error.to_string())),
                (Err(error), _) => return Err(error),
            }
        };

        let (mut reached, mut stop) = (replay.machine.applier.applied, failure);
        if let Some(doubted) = replay.doubts.first() {
            recorder.rewind(doubted.mark)?;
            (reached, stop) = (doubted.index - 1, Some(doubted.reason()));
        }
        let origin = base.map_or_else(|| "the empty state".to_owned(), Stored::to_string);
        if reached > first {
            (findings.notes).push(format!(
                "replayed entries {} to {reached} over {origin}",
                first + 1
            ));
        }
        for witness in &replay.confirmed {
            findings
                .notes
                .push(format!("the replay over {origin} reproduces {witness}"));
            findings.confirmed = witness.index;
            findings.is_backup_proven |= [base, Some(*witness)]
                .iter()
                .any(|stored| stored.is_some_and(|stored| stored.role == Role::Backup));
        }
        findings.last_state = (reached >= log.commit()).then(|| replay.machine.store().clone());
        if let Some(reason) = stop {
            findings
                .notes
                .push(format!("the replay stops after entry {reached}: {reason}"));
            recorder.unknown.push((reached + 1..=last, reason));
        }
        findings.done = findings.done.max(reached);
        Ok(replay.confirmed.len())
    }

    /// A copy of `base`, or else the empty state, which a replay may change.
    pub(super) fn copy_of(&self, base: Option<&Stored>) -> Result<Stored, Error> {
        match base {
            Some(base) => base.duplicate(self.scratch),
            None => Stored::new(self.scratch.backend()?, Role::Member),
        }
    }

    fn match_history(
        &self,
        stored: &Stored,
        recorder: &mut Recorder,
        findings: &mut Findings,
    ) -> Result<(), Error> {
        let (outline, index) = (&self.log.outline, stored.index);
        let is_committed = index <= self.log.commit();
        let Some(run) = outline.run_around(index).filter(|_| is_committed) else {
            (findings.notes).push(format!("the WAL lacks the last entry of {stored}"));
            findings.done = findings.done.max(index);
            return Ok(());
        };
        let dropped = (*run.start()..=index).rfind(|index| outline.was_dropped(*index));
        let first = dropped.unwrap_or(*run.start());
        let indexes = (first, findings.done);
        let matched = history::explain(self.log, stored, indexes, self.scratch, recorder)?;
        findings.notes.push(match matched.values {
            0 => {
                format!("entries {first} to {index} contain none of the newest values in {stored}")
            }
            count => format!(
                "entries {} to {index} contain the newest {count} of the values in {stored}",
                matched.first_index
            ),
        });
        findings.is_backup_proven |= stored.role == Role::Backup && matched.values > 0;
        findings.done = findings.done.max(index);
        Ok(())
    }
}

/// The error for a replay that cannot continue after `index`, which `point` describes.
pub(super) fn gap_after(log: &Log, index: u64, point: &str) -> Error {
    let outline = &log.outline;
    let runs = outline.runs(&(index + 1..u64::MAX));
    let mut starts = runs.iter().map(|run| *run.start());
    let missing = match starts.find(|start| *start > index + 1) {
        Some(next) => format!("entries {} to {}", index + 1, next - 1),
        None => format!("the entries from {}", index + 1),
    };
    Error::Unreachable(format!("the WAL lacks {missing}, which follow {point}"))
}
