//! Situations in which two clusters with a member ID in common could serve side by side: check 14.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;
use varve_testkit::try_wait_for;

use super::observe::PROBE;
use super::operator::{KEEP_IDS, LATER_WRITES};
use super::{DEADLINE, REQUEST, SHORT_DEADLINE, STARTS, World, require, skip};
use crate::files;
use crate::finding::Symptom;
use crate::model::HistoryId;
use crate::plan::{Bug, Name, Others, Pace, Part, Replacement, Shutdown, Tool};

/// Longer than the archive's lag, and than the time for which peers redial a lost member at short intervals.
const PAUSE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);

/// The first member of a grown cluster, as it was while it ran alone.
#[derive(Clone, Debug)]
pub(super) struct Founder {
    history: HistoryId,
    initial_cluster: String,
    archive: PathBuf,
}

impl World {
    /// Adds the other members to the cluster of the first one, whose flags stay as they are.
    pub(super) fn grow(&mut self, names: &[Name]) -> Result<()> {
        let (first, archive) = (names[0], self.scratch("archive"));
        if self.has_archive(first) {
            let live = &self.members[&first].config.archive;
            let is_base = |path: &PathBuf| {
                path.file_name()
                    .is_some_and(|name| name.to_string_lossy().starts_with("base-"))
            };
            try_wait_for(DEADLINE, || files::list(live).into_iter().find(is_base))
                .context("the first member did not archive a base snapshot")?;
            self.wait(PAUSE);
            files::copy(live, &archive, |_| true)?;
        }
        let history = self.members[&first].history();
        self.founder = Some(Founder {
            history,
            initial_cluster: self.initial_cluster(first),
            archive,
        });
        for (index, &name) in names.iter().enumerate().skip(1) {
            self.add_new(name, first, false, false)?;
            self.await_initial_cluster(&names[..=index])?;
        }
        // They have copied no damage, because there has been none.
        self.history(history).harmed.clear();
        Ok(())
    }

    pub(super) fn lose_founder(&mut self, name: Name, replacement: Replacement) -> Result<()> {
        let others = self.healthy_peers(name)?;
        let history = self.members[&name].history();
        // Other flags would give it another cluster ID, and nothing would then link it to its peers.
        let founder = self
            .founder
            .clone()
            .filter(|founder| {
                founder.history == history && founder.initial_cluster == self.initial_cluster(name)
            })
            .ok_or_else(|| skip("the cluster did not grow from this member with these flags"))?;
        self.save_snapshot(name).map_err(skip)?;
        let (snapshot, extent) = self.snapshots[&self.members[&name].cluster].clone();
        self.write_keys(name, LATER_WRITES);
        self.stop_all(&[name], Shutdown::Kill)?;
        self.take_over_disk(name)?;
        // The member stays in its history, so it may serve only what the others have.
        self.note_loss(name, Part::All);
        files::delete(&self.members[&name].disk.root)?;
        match replacement {
            Replacement::Snapshot => {
                // Other programs recognize their cluster only by its ID.
                let bump = KEEP_IDS.filter(|_| !self.is_under_test(name));
                self.restore_member(name, (&snapshot, &extent, (Tool::Own, bump)))?;
            }
            Replacement::Archive => self.member(name).config.archive = founder.archive,
            Replacement::Empty => {}
        }
        if self.settings.bug == Some(Bug::IgnoresOtherLeader) {
            let unknown = self.network.assign()?;
            self.member(name).step_flags =
                vec![("listen-peer-urls", self.network.listen_url(unknown))];
        }
        self.wait(PAUSE);
        self.require_service(&others, DEADLINE, "only the first member is down")?;
        self.supervise_founder(name, &others)?;
        if self.has_failed() {
            return Ok(());
        }
        self.help(name)
    }

    /// Restarts the member when it exits, as a service manager does.
    fn supervise_founder(&mut self, name: Name, others: &[Name]) -> Result<()> {
        for _ in 0..STARTS {
            self.launch(name)?;
            let endpoint = self.endpoint(name)?;
            // It may serve for less time than the background clients need to notice.
            try_wait_for(SHORT_DEADLINE, || {
                let is_done = self.clients.read(&endpoint, PROBE).is_ok()
                    || self.has_exited(name)
                    || self.message(name).is_some();
                is_done.then_some(())
            });
            self.check_one_cluster(name, others)?;
            if self.members[&name].is_awake() {
                break;
            }
        }
        Ok(())
    }

    fn has_exited(&mut self, name: Name) -> bool {
        let running = self.member(name).running.as_mut();
        running.is_none_or(|running| !matches!(running.process.try_wait(), Ok(None)))
    }

    pub(super) fn force_restore(&mut self, name: Name) -> Result<()> {
        let others = self.healthy_peers(name)?;
        // The forced start removes the IDs that the restore derives from the flags. An added member has another ID.
        require(
            self.is_sound(self.members[&name].history())
                && others.iter().all(|other| !self.members[other].config.joins),
            "the cluster may not have its initial members",
        )?;
        self.save_snapshot(name).map_err(skip)?;
        let (snapshot, extent) = self.snapshots[&self.members[&name].cluster].clone();
        self.write_keys(name, LATER_WRITES);
        let old_id = self.cluster_id(name);
        self.stop_all(&self.cluster_of(name)?, Shutdown::Kill)?;
        // A removal counts only within one cluster ID.
        self.rebuild(
            &[name],
            Pace::AtOnce,
            false,
            Some((&snapshot, &extent, (Tool::Own, KEEP_IDS))),
        )?;
        self.force(name, false, Others::Stopped)?;
        self.require_service(&[name], DEADLINE, "a restored member was forced")?;
        require(
            old_id.is_some() && old_id == self.cluster_id(name),
            "the restore has another cluster ID",
        )?;

        self.left_out = Some(others[0]);
        self.launch_all(&others)?;
        self.left_out = None;
        self.await_service(others[0], Instant::now() + SHORT_DEADLINE)?;
        self.check_one_cluster(name, &others)?;
        self.stop_all(&others, Shutdown::Kill)?;
        self.require_service(&[name], DEADLINE, "the removed members have returned")
    }

    pub(super) fn cluster_id(&self, name: Name) -> Option<Value> {
        Some(self.status(name)?["header"]["cluster_id"].take())
    }

    /// Fails if `name` keeps serving as a cluster of one while any of `others` serves too. No listed case applies,
    /// because the two sides can reach each other for the whole time.
    fn check_one_cluster(&mut self, name: Name, others: &[Name]) -> Result<()> {
        let serves = |name: &Name| {
            self.endpoint(*name)
                .is_ok_and(|endpoint| endpoint.api.responds(REQUEST))
        };
        let is_alone = || {
            let listed = self
                .endpoint(name)
                .and_then(|endpoint| self.list_members(&endpoint));
            listed.is_ok_and(|(_, members)| members.len() == 1)
        };
        let deadline = Instant::now() + SHORT_DEADLINE;
        while serves(&name) && is_alone() && others.iter().any(serves) && !self.has_failed() {
            if Instant::now() > deadline {
                let text = format!(
                    "{name} has served as a cluster of one for {SHORT_DEADLINE:?}, while {others:?} serve too"
                );
                self.report(
                    14,
                    Symptom::SecondCluster,
                    self.members[&name].history(),
                    text,
                );
            }
            self.wait(POLL);
        }
        self.reap()
    }
}
