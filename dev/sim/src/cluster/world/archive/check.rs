//! Runs restores and compares them with the ledgers.
use std::sync::Arc;

use varve_archive::{Archive, ArchiveError, Repository, TIME_RESOLUTION_MS, Target};
use varve_server::stepped::{Member, Numbers, Seeded, Settings};
use varve_state::layout::DataDir;
use varve_state::recover::{self, BuildError, Built, ClusterId, Request, Source};
use varve_state::{MemberPlace, ReplayError, trial_restore};
use varve_vfs::{CrashRule, SimFs};

use crate::check::{Checked, Property, Violation};
use crate::cluster::EPOCH_MS;
use crate::cluster::carry::Port;
use crate::cluster::ledger::{Ledger, digest};
use crate::cluster::slot::initial_cluster;
use crate::cluster::world::{World, failure};

/// A restore that matched the ledger.
pub(super) struct Restored {
    pub(super) disk: SimFs,
    pub(super) timeline: String,
    pub(super) index: u64,
    pub(super) revision: i64,
    /// The ID of the new cluster.
    pub(super) cluster: u64,
}

fn inexact(what: String) -> Violation {
    Violation::new(Property::ExactRestore, what)
}

impl World<'_> {
    fn read_archive(&self) -> Result<Archive, ArchiveError> {
        Archive::read(Repository::new(self.archive.bucket.clone()))
    }

    /// Restores member `id` of a cluster of `size`. The inner error is a refusal that the archive may give.
    pub(super) fn restore_archive(
        &mut self,
        target: Target,
        timeline: Option<&str>,
        (size, id): (u64, u64),
    ) -> Result<Result<Restored, ReplayError>, Violation> {
        let (disk, members) = (SimFs::new(), initial_cluster(1..=size));
        let mut new =
            self.new_cluster(id, (&members, self.plan.settings.token), ClusterId::Derived)?;
        new.bump = self.archive.bump;
        let restore = || -> Result<_, BuildError> {
            let archive = self.read_archive().map_err(ReplayError::from)?;
            let chain = archive.plan(target, timeline).map_err(ReplayError::from)?;
            let (name, place) = (chain.history().name, MemberPlace::new("/data".into(), None));
            let source = Source::archive(&archive, chain, self.archive.checks);
            Ok((
                name,
                recover::restore(&disk.shared(), source, &place, &new, &mut |_| ())?,
            ))
        };
        let result = restore();
        let reached = result
            .as_ref()
            .map(|(name, built)| (name, built.data.position));
        self.log(format_args!(
            "restore {target:?} from {timeline:?}: {reached:?}"
        ));
        match result {
            Ok((timeline, built)) => self
                .check_restore((id, disk), (timeline, target), &built)
                .map(Ok),
            Err(BuildError::Archive(error)) => self.count_refusal(&error).map(|()| Err(error)),
            Err(error) => Err(inexact(error.to_string())),
        }
    }

    /// Runs `varve recover` on an empty member. It must choose what a restore has, and continue above every archived history.
    pub(super) fn recover_archive(
        &mut self,
        timeline: Option<&str>,
        restored: &Restored,
    ) -> Checked {
        let disk = SimFs::new();
        let request = Request {
            archive: Some("sim://archive".to_owned()),
            store: Some(Repository::new(self.archive.bucket.clone())),
            timeline: timeline.map(str::to_owned),
            ..Request::new(disk.shared(), DataDir::new("/data".as_ref(), None))
        };
        let (members, cluster_id) = (initial_cluster(1..=1), ClusterId::Random(self.rng.draw()));
        let new = self.new_cluster(1, (&members, self.plan.settings.token), cluster_id)?;
        let place = MemberPlace::new("/data".into(), None);
        let (built, _) = Member::recover_cluster(request, &place, new).map_err(inexact)?;
        let reached = self.histories.iter().map(|it| it.ledger.lock().reached);
        if Some(built.revision) <= reached.max() {
            let what = format!("the new cluster repeats revisions from {}", built.revision);
            return Err(Violation::new(Property::Revisions, what));
        }
        let point = (restored.timeline.clone(), Target::Index(restored.index));
        self.check_restore((1, disk), point, &built).map(drop)
    }

    /// Opens the member that was built on `disk`, and compares it with the ledger of `timeline`.
    fn check_restore(
        &mut self,
        (id, disk): (u64, SimFs),
        (timeline, target): (String, Target),
        built: &Built,
    ) -> Result<Restored, Violation> {
        let (settings, position) = (&self.plan.settings, built.data.position);
        // Its identity comes from its WAL.
        let numbers = Numbers {
            compat: settings.release_of(1),
            ..settings.numbers
        };
        let settings = Settings {
            id,
            cluster_id: 0,
            initial: Vec::new(),
            numbers,
            started_unix_ms: EPOCH_MS,
            seeded: Seeded::default(),
        };
        let copy = disk.crash_image(CrashRule::LoseUnsynced, 0).shared();
        let member = Member::open(
            &copy,
            &settings,
            Arc::new(Port::default()),
            |inner, _, _| inner,
        )
        .map_err(|error| failure(id, error))?;
        let found = (
            member.store().revision() - built.bump(),
            Some(digest(member.store(), member.v2())?),
        );
        let ledger = self.histories[self.archive.timelines[&timeline]]
            .ledger
            .lock();
        let expected = ledger
            .records
            .get(&position.index)
            .map(|record| (record.revision, record.digest));
        let is_on_target = match target {
            Target::Revision(revision) => position.revision == revision,
            Target::Index(index) => position.index == index,
            Target::Time(time_ms) => {
                self.archive.has_skewed_base || is_state_at(&ledger, position.index, time_ms)
            }
            _ => true,
        };
        if expected != Some(found) || found.0 != position.revision || !is_on_target {
            return Err(inexact(format!(
                "{target:?} in {timeline} gave {position:?} with state {found:?}; the ledger has {expected:?}"
            )));
        }
        self.stats.exact += 1;
        self.stats.by_time += u64::from(matches!(target, Target::Time(_)));
        Ok(Restored {
            disk,
            timeline,
            index: position.index,
            revision: position.revision,
            cluster: member.ids().0,
        })
    }

    fn count_refusal(&mut self, error: &ReplayError) -> Checked {
        let bucket = self.archive.bucket.0.lock();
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
    pub(super) fn verify_archive(&mut self, timeline: &str) -> Checked {
        let chain = self
            .read_archive()
            .and_then(|archive| archive.plan(Target::Latest, Some(timeline)));
        let mut chain = chain.map_err(|error| failure(1, error))?;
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

    /// Whether the history `later` first wrote to the bucket after `earlier` last did. The archive treats that as a takeover.
    pub(super) fn began_after(&self, later: usize, earlier: usize) -> bool {
        let writes = &self.archive.bucket.0.lock().writes;
        let is_by = |path: &str, history| {
            self.archive.timelines[path.split('/').next().unwrap_or_default()] == history
        };
        let last = writes.iter().rposition(|path| {
            is_by(path, earlier) && path.contains("/head-") && !is_manifest_only(path)
        });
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
            EPOCH_MS + record.time <= time_ms
        } else {
            EPOCH_MS + record.time + TIME_RESOLUTION_MS > time_ms
        }
    })
}
