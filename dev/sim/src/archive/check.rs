//! Runs restores and compares them with the ledgers.
use std::collections::BTreeMap;
use std::sync::Arc;

use varve_archive::{Archive, ArchiveError, Repository, TIME_RESOLUTION_MS, Target};
use varve_server::stepped::{Member, Numbers};
use varve_server::{MemberPlace, ReplayError, RestoreOptions, restore_archive, trial_restore};
use varve_vfs::SimFs;

use super::bucket::Bucket;
use super::ledger::{Ledger, SharedLedger, digest};
use super::site::{failure, identity, settings};
use crate::check::{Checked, Property, Violation};
use crate::cluster::carry::{Outbox, Port};
use crate::stats::stats;

stats! {
    /// Seeds run.
    schedules: "schedules",
    /// Restores that succeeded and matched the ledger.
    exact: "exact restores",
    /// Those among them with a time as the target.
    by_time: "by time",
    /// Restores refused because several histories fit.
    ambiguous: "ambiguous",
    /// Restores refused because the time was uncertain.
    uncertain: "uncertain times",
    /// Restores refused because of missing, corrupt or unreachable objects.
    unavailable: "unavailable",
    /// Hashes that trial restores matched.
    hashes: "hashes matched",
    /// Clusters started from a restore or a copy.
    forks: "forks",
}

/// A restore that matched the ledger.
pub(super) struct Restored {
    pub(super) disk: SimFs,
    pub(super) history: String,
    pub(super) index: u64,
}

pub(super) struct Checker {
    pub(super) bucket: Arc<Bucket>,
    pub(super) numbers: Numbers,
    /// The ledger of each timeline's cluster.
    pub(super) ledgers: BTreeMap<String, SharedLedger>,
    /// Whether a base was taken under a wrong clock. If the earlier objects then expire, no evidence of the step remains.
    pub(super) has_skewed_base: bool,
    pub(super) stats: Stats,
}

fn inexact(what: String) -> Violation {
    Violation::new(Property::ExactRestore, what)
}

impl Checker {
    pub(super) fn archive(&self) -> Result<Archive, ArchiveError> {
        Archive::read(Repository::new(self.bucket.clone()))
    }

    /// Restores member `at` of a cluster of `size`. The inner error is a refusal that the archive may give.
    pub(super) fn restore(
        &mut self,
        target: Target,
        timeline: Option<&str>,
        (size, at): (usize, usize),
        options: RestoreOptions,
    ) -> Result<Result<Restored, ReplayError>, Violation> {
        let disk = SimFs::new();
        let chain = self
            .archive()
            .and_then(|archive| archive.plan(target, timeline));
        let result = chain.map_err(ReplayError::from).and_then(|mut chain| {
            let place = MemberPlace::new("/data".into(), None);
            let recovered = restore_archive(
                &disk.shared(),
                &mut chain,
                &place,
                &identity(size, at),
                options,
                &mut |_| (),
            )?;
            Ok((chain.history().name, recovered.position))
        });
        let (history, position) = match result {
            Ok(restored) => restored,
            Err(error) => return self.count_refusal(&error).map(|()| Err(error)),
        };

        let port = Arc::new(Port {
            start: 0,
            outbox: Outbox::default(),
        });
        let copy = disk
            .crash_image(varve_vfs::CrashRule::LoseUnsynced, 0)
            .shared();
        let member = Member::open(
            &copy,
            &settings(size, at, self.numbers, 0),
            port,
            |inner, _, _| inner,
        )
        .map_err(failure)?;
        let found = (
            member.store().revision() - options.revision_bump.unwrap_or(0),
            digest(member.store(), member.v2()).map_err(failure)?,
        );
        let ledger = self.ledgers[&history].lock();
        let expected = ledger
            .records
            .get(&position.index)
            .map(|record| (record.revision, record.digest));
        let is_on_target = match target {
            Target::Revision(revision) => position.revision == revision,
            Target::Index(index) => position.index == index,
            Target::Time(time_ms) => {
                self.has_skewed_base || is_state_at(&ledger, position.index, time_ms)
            }
            _ => true,
        };
        if expected != Some(found) || found.0 != position.revision || !is_on_target {
            return Err(inexact(format!(
                "{target:?} in {history} gave {position:?} with state {found:?}; the ledger has {expected:?}"
            )));
        }
        self.stats.exact += 1;
        self.stats.by_time += u64::from(matches!(target, Target::Time(_)));
        Ok(Ok(Restored {
            disk,
            history,
            index: position.index,
        }))
    }

    fn count_refusal(&mut self, error: &ReplayError) -> Checked {
        let bucket = self.bucket.0.lock();
        match error {
            ReplayError::AlreadyRestored { .. }
            | ReplayError::Archive(ArchiveError::Ambiguous { .. }) => self.stats.ambiguous += 1,
            ReplayError::Archive(cause) | ReplayError::NotReached { missing: cause, .. } => {
                match cause {
                    ArchiveError::UncertainTime { .. } => self.stats.uncertain += 1,
                    ArchiveError::Missing { .. } | ArchiveError::TooEarly { .. } => {
                        self.stats.unavailable += 1;
                    }
                    ArchiveError::Damaged { .. } if bucket.is_damaged => {
                        self.stats.unavailable += 1;
                    }
                    // An outage must not come with advice to discard revisions.
                    ArchiveError::Io { .. }
                        if bucket.failure_rate > 0 && matches!(error, ReplayError::Archive(_)) =>
                    {
                        self.stats.unavailable += 1;
                    }
                    _ => return Err(inexact(format!("the error names the wrong cause: {error}"))),
                }
            }
            _ => return Err(inexact(error.to_string())),
        }
        Ok(())
    }

    /// Runs a trial restore from the oldest base, which compares hashes.
    pub(super) fn verify(&mut self, timeline: &str) -> Checked {
        let mut chain = self
            .archive()
            .and_then(|archive| archive.plan(Target::Latest, Some(timeline)))
            .map_err(failure)?;
        chain.use_oldest_base();
        match trial_restore(
            &SimFs::new().shared(),
            &mut chain,
            "/".as_ref(),
            &mut |_| (),
        ) {
            Ok(recovered) => self.stats.hashes += recovered.matched_revisions.len() as u64,
            Err(error) => self.count_refusal(&error)?,
        }
        Ok(())
    }

    /// Whether `later` first wrote to the bucket after `earlier` last did. The archive treats that as a takeover.
    pub(super) fn began_after(&self, later: &str, earlier: &SharedLedger) -> bool {
        let writes = &self.bucket.0.lock().writes;
        let is_by = |path: &str, ledger| {
            Arc::ptr_eq(
                &self.ledgers[path.split('/').next().unwrap_or_default()],
                ledger,
            )
        };
        let last = writes.iter().rposition(|path| {
            is_by(path, earlier) && path.contains("/head-") && !is_manifest_only(path)
        });
        let later = &self.ledgers[later];
        writes[last.unwrap_or(0)..]
            .iter()
            .any(|path| is_by(path, later) && is_manifest_only(path))
    }
}

/// A timeline's first heartbeat has no position, and so no fingerprint.
fn is_manifest_only(path: &str) -> bool {
    path.ends_with("-0000000000000000.json")
}

fn is_state_at(ledger: &Ledger, index: u64, time_ms: u64) -> bool {
    ledger.records.iter().all(|(at, record)| {
        if *at <= index {
            record.time_ms <= time_ms
        } else {
            record.time_ms + TIME_RESOLUTION_MS > time_ms
        }
    })
}
