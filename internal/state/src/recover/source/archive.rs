//! Reads a source that is an archive.
use std::cell::RefCell;
use std::collections::BTreeSet;

use varve_archive::{Archive, ArchiveError, Chain, HistorySummary, Position, Repository, Target};
use varve_raftnode::membership::Cluster;

use super::{Failure, Request, Source};
use crate::archive_replay::outcome::ReplayError;
use crate::new_cluster::Identity;
use crate::replay::offline::Recovered;

/// The history that an archive would restore.
#[derive(Debug)]
pub(in crate::recover) struct Archived {
    /// Fetching its base rewinds it.
    pub(in crate::recover) chain: RefCell<Chain>,
    /// The last entry that can be reached. It is unknown for a restore, and for a rewind to a revision.
    pub(in crate::recover) position: Position,
    pub(in crate::recover) checks: ArchiveChecks,
}

/// The results that a restore rejects. A recovery asks the other members instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct ArchiveChecks {
    /// Fails if the archived cluster had other members, which may still be running.
    pub only_if_alone: bool,
    /// Fails with [`ReplayError::AlreadyRestored`] if the history belongs to a restore that still awaits this member.
    pub reject_unfinished_restore: bool,
    /// Fails if this member of a multi-member cluster was already restored with the same IDs, and has archived since.
    pub reject_repeated_restore: bool,
}

pub(in crate::recover) fn cluster_of(history: &HistorySummary) -> Option<u64> {
    u64::from_str_radix(history.cluster_id.as_deref()?, 16).ok()
}

impl Request {
    pub(in crate::recover) fn read_archive(&self, url: &str) -> Result<Archive, ArchiveError> {
        let repository = (self.store.clone()).map_or_else(|| Repository::for_reading(url), Ok)?;
        Archive::read(repository.with_keys(self.keys.clone()))
    }
}

impl Source {
    /// The source of a restore to the target of `chain`, which `archive` has planned.
    pub fn archive(archive: &Archive, chain: Chain, checks: ArchiveChecks) -> Self {
        let mut source = Self::new(chain.timeline().display().to_string());
        source.histories = archive.histories();
        source.cluster_id = cluster_of(&chain.history());
        source.archive = Some(Archived {
            chain: RefCell::new(chain),
            position: Position::default(),
            checks,
        });
        source
    }

    pub(super) fn read_archive(&mut self, request: &Request, url: &str) -> Result<(), Failure> {
        let archive = request.read_archive(url)?;
        self.histories = archive.histories();
        if self.histories.is_empty() {
            return Ok(());
        }
        archive.check_keys()?;
        let mut chain = match archive.plan(request.target, request.timeline.as_deref()) {
            Err(error @ ArchiveError::TooEarly { .. }) if !request.is_rewind() => {
                let (cause, histories) = list_lines(&error);
                self.findings.push(cause);
                self.findings.extend(histories);
                self.damage = Some("has no base to restore");
                return Ok(());
            }
            planned => planned?,
        };
        let history = chain.history();
        self.cluster_id = cluster_of(&history);
        self.loses_v2_keys = history.timelines.iter().any(|it| it.version == 1);
        (self.bytes, self.doubt) = (chain.base_bytes(), chain.doubt());
        let name = format!(
            "history {} of cluster {}",
            history.name,
            history.cluster_id.as_deref().unwrap_or("unknown")
        );
        let mut position = Position::default();
        if let Target::Revision(revision) = request.target {
            if !history
                .ranges
                .iter()
                .any(|it| (it.from.revision..=it.to.revision).contains(&revision))
            {
                return Err(format!("{name} cannot restore revision {revision}; `varveutl archive list` shows the recovery points").into());
            }
            position.revision = revision;
            self.findings.push(format!(
                "{name}: revision {revision} of {}",
                history.latest.revision
            ));
        } else {
            let mut time_ms = chain.base_moment().1;
            let mut read = || {
                while let Some(frame) = chain.next_frame()? {
                    time_ms = frame.time_ms;
                }
                chain.finish()
            };
            let gap = match read() {
                Err(error) if error.is_data_loss() && request.target == Target::Latest => {
                    Some(error)
                }
                read => read.map(|()| None)?,
            };
            position = chain.position();
            self.time = Some(varve_archive::format_time(
                time_ms.max(chain.idle_until_ms()),
            ));
            // Entries that the archiver read back from the WAL have no revision.
            let revision =
                (position.revision > 0).then(|| format!(", revision {}", position.revision));
            self.findings.push(format!(
                "{name}: term {}, index {}{}",
                position.term,
                position.index,
                revision.unwrap_or_default()
            ));
            self.damage = gap.as_ref().map(|_| "has a gap");
            self.findings.extend(gap.map(|error| {
                format!(
                    "the entries from there to index {} are lost: {error}",
                    history.latest.index
                )
            }));
            chain = archive.plan(Target::Index(position.index), Some(&history.name))?;
        }
        self.archive = Some(Archived {
            chain: RefCell::new(chain),
            position,
            checks: ArchiveChecks::default(),
        });
        Ok(())
    }
}

/// Splits an error that lists histories into its cause and an indented line for each. A finding is printed as one line.
pub(super) fn list_lines(error: &ArchiveError) -> (String, Vec<String>) {
    let text = error.to_string();
    let mut lines = text.split("\n  ");
    let cause = lines.next().unwrap_or_default().to_owned();
    (cause, lines.map(|line| format!("  {line}")).collect())
}

impl Archived {
    /// Applies the checks that depend on the archived members.
    pub(in crate::recover) fn check_members(
        &self,
        replayed: &Recovered,
        identity: &Identity,
    ) -> Result<(), ReplayError> {
        let members = || replayed.members.iter().flat_map(Cluster::members);
        let archived: BTreeSet<u64> = members().map(|it| it.id).collect();
        let others = archived.iter().filter(|id| **id != identity.member_id());
        let others: Vec<_> = others.map(|id| format!("{id:x}")).collect();
        if others.is_empty() {
            return Ok(());
        }
        if self.checks.only_if_alone {
            return Err(ReplayError::NotAlone {
                others: others.join(", "),
                revision: replayed.position.revision,
            });
        }
        // A member publishes its client URLs when it first joins.
        let own = members().find(|it| it.id == identity.member_id());
        let is_awaited =
            own.is_some_and(|own| own.client_urls.is_empty()) && archived == identity.member_ids();
        let history = self.chain.borrow().history();
        match history.restored_from {
            Some(parent) if self.checks.reject_unfinished_restore && is_awaited => {
                Err(ReplayError::AlreadyRestored {
                    history: history.name,
                    parent: parent.timeline,
                    index: parent.index,
                })
            }
            _ => Ok(()),
        }
    }
}
