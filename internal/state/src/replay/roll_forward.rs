//! Applies the WAL entries after a backup to a copy of it.
use std::path::Path;

use varve_archive::{Position, Target};
use varve_vfs::DynFs;

use super::analysis::{Inputs, gap_after};
use super::error::Error;
use super::exact::Replay;
use super::log::Log;
use super::machine::Machine;
use super::offline::Recovered;
use super::outcome::Recorder;
use super::scratch::{Scratch, open_backend};
use super::stored::{Role, Stored};

#[derive(Debug)]
pub struct RollForward {
    pub log: Log,
    /// The database in the WAL's data directory.
    pub database: Option<Stored>,
    pub scratch: Scratch,
    /// An index, a revision or the last committed entry.
    pub target: Target,
    /// Accepts a backup that nothing ties to the WAL, and entries that etcd's releases decide differently.
    pub allows_unproven: bool,
    pub includes_uncommitted: bool,
}

impl RollForward {
    /// Applies the entries to the B+tree file at `path`, which holds the backup.
    pub(crate) fn apply_to(&mut self, fs: &DynFs, path: &Path) -> Result<Recovered, Error> {
        let backup = &Stored::new(open_backend(fs, path)?, Role::Backup)?;
        self.log.confirm(backup.index, backup.term);
        let log = &self.log;
        let is_before_backup = match self.target {
            Target::Index(index) => index < backup.index,
            Target::Revision(revision) => revision < backup.revision,
            _ => false,
        };
        if is_before_backup {
            let what = format!("the target is before {backup}; use an older snapshot");
            return Err(Error::Unreachable(what));
        }
        let inputs = Inputs {
            log,
            backup: Some(backup),
            database: self.database.as_ref(),
            scratch: &self.scratch,
            allows_unproven: self.allows_unproven,
        };
        let findings = inputs.verify()?;

        let witness = self.database.as_ref().filter(|it| it.index >= backup.index);
        let machine = Machine::open(backup, log.outline.metadata.node_id, findings.rules, true)?;
        let mut replay = Replay::new(machine, backup, witness.as_slice(), &Recorder::default())?;
        let is_target = |it| self.is_target(it);
        let position = replay.run(log, backup.position(), self.includes_uncommitted, is_target)?;
        let mut warnings = self.check_end(position)?;
        warnings.extend(replay.remaining_doubt(findings.confirmed, self.allows_unproven)?);
        if replay.machine.has_v2_writes {
            warnings.push("v2 keys are not restored, because a snapshot has none".to_owned());
        }
        replay.machine.settle()?;
        replay.machine.store().close()?;
        Ok(Recovered {
            position,
            entries: position.index - backup.index,
            evidence: findings.notes,
            warnings,
            ..Recovered::default()
        })
    }

    fn is_target(&self, position: Position) -> bool {
        self.target == Target::Index(position.index)
            || self.target == Target::Revision(position.revision)
    }

    /// Fails unless the replay has reached the target. Returns warnings.
    fn check_end(&self, position: Position) -> Result<Vec<String>, Error> {
        let (outline, index, revision) = (&self.log.outline, position.index, position.revision);
        let applied = self.database.as_ref().map_or(0, |database| database.index);
        let committed = outline.state.commit.max(applied);
        let (uncommitted, is_latest) =
            (outline.reach(index) - index, self.target == Target::Latest);
        let point = format!("the last reachable point (index {index}, revision {revision})");
        let tail = format!(
            "the entries up to index {} are not known to be committed, but may have been acknowledged; \
             --include-uncommitted applies them",
            index + uncommitted
        );
        if self.is_target(position) {
            Ok(Vec::new())
        } else if committed > index + uncommitted && (is_latest || uncommitted == 0) {
            Err(gap_after(&self.log, index + uncommitted, &point))
        } else if is_latest && committed <= index {
            Ok((uncommitted > 0).then_some(tail).into_iter().collect())
        } else {
            Err(Error::Unreachable(match uncommitted {
                0 => format!("the target is after {point}"),
                _ => format!("the target is after {point}; {tail}"),
            }))
        }
    }
}
