//! Serving learners, their promotion to a new cluster, and leader priorities: checks 8 and 9.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use varve_testkit::try_wait_for;

use super::observe::PROBE;
use super::{DEADLINE, REQUEST, SHORT_DEADLINE, World, require, skip};
use crate::api::number;
use crate::files;
use crate::finding::Symptom;
use crate::member::{Contents, Member};
use crate::model::HistoryId;
use crate::plan::{Bug, Name, Shutdown};
use crate::programs::run;

/// More than twice the time after which a leader hands over to a voter with a higher priority.
const STABLE: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(250);

impl World {
    fn is_standby(&self, member: &Member) -> bool {
        self.settings.serving_learners
            && self.server(member).flags.contains("serve-as-learner")
            && !member.is_retired
            && !self.is_voter(member)
    }

    /// Whether no listed case and no unknown outcome can excuse a failure.
    pub(super) fn is_sound(&self, id: HistoryId) -> bool {
        let history = self.history(id);
        history.cases.is_empty() && !history.diverged && !history.membership_unknown
    }

    /// Runs the checks of a voter on each learner whose cluster has a member in `serving`.
    pub(super) fn observe_standbys(&mut self, serving: &[Name]) -> Result<()> {
        for name in self.select(|member| self.is_standby(member) && member.is_awake()) {
            let history = self.members[&name].history();
            if serving
                .iter()
                .any(|voter| self.members[voter].history() == history)
                && self.await_service(name, Instant::now() + REQUEST)?
                && let Err(error) = self.examine(name)
            {
                self.log(format_args!("   failed to examine {name}: {error}"));
            }
        }
        Ok(())
    }

    pub(super) fn cut_off(&mut self, name: Name) -> Result<()> {
        let member = self.active(name)?;
        require(self.is_standby(member), "it is not a serving learner")?;
        let (history, address) = (member.history(), member.config.address);
        let pid = member.running.as_ref().map(|running| running.process.id());
        let voters = self.settle(&self.voters_of(history))?;
        require(!voters.is_empty(), "its cluster does not serve")?;
        let (learner, voter) = (self.endpoint(name)?, self.endpoint(voters[0])?);
        // This leaves a watch open.
        self.clients.exercise(&learner, REQUEST).map_err(skip)?;

        self.network.cut_off(pid.map(|pid| (pid, address)));
        let stale = || {
            // The model checks any of these that succeeds.
            drop(self.clients.write(&voter, REQUEST));
            drop(self.clients.read(&learner, PROBE));
            drop(self.clients.write(&learner, PROBE));
            if learner.is_watched() {
                Some("a require-leader watch is still open")
            } else {
                learner
                    .api
                    .is_ready(PROBE)
                    .then_some("/readyz still succeeds")
            }
        };
        try_wait_for(SHORT_DEADLINE, || stale().is_none().then_some(()));
        if let Some(problem) = stale() {
            self.report(
                8,
                Symptom::StaleLearner,
                history,
                format!("{name} is cut off, but {problem}"),
            );
        }
        self.network.cut_off(None);
        Ok(())
    }

    /// The old cluster keeps listing the member's address.
    pub(super) fn promote_standby(&mut self, name: Name, how: Shutdown) -> Result<()> {
        let member = self.active(name)?;
        require(
            self.is_standby(member) && member.contents.is_intact() && !member.disk.has_fault(),
            "it is not an intact learner that has served",
        )?;
        self.stop_all(&[name], how)?;
        let (staged, cluster) = (self.scratch("promoted"), self.unique());
        let token = format!("promoted-{cluster}");
        let member = &self.members[&name];
        let (mut extent, address) = (member.contents.extent.clone(), member.config.address);
        if let Err(error) = self.recover_elsewhere(name, &token, &staged) {
            require(self.is_sound(extent.history), &error.to_string())?;
            self.report(
                8,
                Symptom::PromotionFailed,
                extent.history,
                error.to_string(),
            );
            return Ok(());
        }
        files::delete(&member.disk.root)?;
        self.copies = None;

        // The data keeps its listed cases. The new token adds no shared identity, even at the old address.
        let inherited = self.history(extent.history).cases.clone();
        extent.history = self
            .clients
            .model
            .lock()
            .restore(&extent, &token, &[address]);
        self.history(extent.history).cases = inherited;
        self.history(extent.history).may_send_snapshots |= self.settings.may_send_snapshots();
        let member = self.member(name);
        (member.cluster, member.backup) = (cluster, None);
        (member.config.token, member.config.peers) = (token, Vec::new());
        member.contents = Contents {
            extent,
            listed_at: address,
            ..Contents::default()
        };
        self.install_restored(name, &staged)?;
        self.launch(name)?;
        self.require_service(&[name], DEADLINE, "the standby was promoted")
    }

    /// Creates a cluster of one in `to` from the files of a stopped member.
    ///
    /// The command refuses while it can reach a quorum, so it runs without a network, as in a partitioned site.
    fn recover_elsewhere(&self, name: Name, token: &str, to: &Path) -> Result<()> {
        let Member { disk, config, .. } = &self.members[&name];
        let recover = |plan: Option<&str>| {
            let mut command = Command::new("unshare");
            command.arg("--net").arg(&self.programs.server.path);
            command
                .args(["recover", "--alone", "--use"])
                .arg(&disk.data);
            if disk.has_separate_wal() {
                command.arg("--use").arg(&disk.wal);
            }
            command.arg("--data-dir").arg(to).args([
                format!("--name={}", config.name),
                format!("--initial-advertise-peer-urls={}", self.peer_url(name)),
                format!("--initial-cluster-token={token}"),
            ]);
            run(command.args(plan.map(|id| format!("--apply={id}"))))
        };
        let plan = recover(None)?;
        self.log(format_args!("{plan}"));
        recover(plan.split_whitespace().next_back()).map(drop)
    }

    /// Once all voters of a cluster serve again, its intact learners must serve, and leadership must settle.
    pub(super) fn check_sites(&mut self, id: HistoryId, serving: &[Name]) -> Result<()> {
        let voters = self.voters_of(id);
        if voters.is_empty() || !voters.iter().all(|name| serving.contains(name)) {
            return Ok(());
        }
        let standbys = self.select(|member| {
            member.history() == id && self.is_standby(member) && member.contents.is_intact()
        });
        if self.is_sound(id)
            && voters
                .iter()
                .all(|name| self.members[name].contents.is_intact())
        {
            self.require_service(&standbys, DEADLINE, "all voters serve")?;
        }
        let history = self.history(id).clone();
        if !self.settings.priorities.is_empty()
            && voters.len() > 1
            && !history.diverged
            && !history.membership_unknown
            && history.forgeries.is_empty()
            && voters.iter().all(|name| {
                self.server(&self.members[name])
                    .flags
                    .contains("leader-priority")
            })
        {
            self.check_leader(id, &voters)?;
        }
        Ok(())
    }

    fn check_leader(&mut self, id: HistoryId, voters: &[Name]) -> Result<()> {
        let highest = voters
            .iter()
            .map(|name| self.settings.priority(*name))
            .max();
        let (began, mut since) = (Instant::now(), Instant::now());
        let mut leaders = Vec::new();
        while began.elapsed() < DEADLINE * 2 {
            let leader = voters.iter().find(|name| self.is_leader(**name));
            if let Some((name, status)) = leader.and_then(|name| Some((*name, self.status(*name)?)))
            {
                let current = (name, number(&status["raftTerm"]));
                if leaders.last() != Some(&current) {
                    leaders.push(current);
                    since = Instant::now();
                } else if self.settings.bug == Some(Bug::EndlessTransfers)
                    && since.elapsed() > STABLE / 2
                {
                    self.move_leader(name, voters[usize::from(name == voters[0])]);
                } else if Some(self.settings.priority(name)) == highest && since.elapsed() > STABLE
                {
                    self.log(format_args!("   leadership has settled on {name}"));
                    return Ok(());
                }
            }
            // A voter that runs into latent damage can exit, which is another fault.
            if self.has_failed()
                || voters
                    .iter()
                    .any(|name| self.members[name].running.is_none())
            {
                return Ok(());
            }
            self.wait(POLL);
            self.reap()?;
        }
        let names: String = leaders.iter().map(|(name, _)| name).collect();
        let text = format!(
            "all faults have ended, but no voter with the highest priority has led for {STABLE:?}; the leaders were {names:?}"
        );
        self.report(9, Symptom::LeaderUnsettled, id, text);
        Ok(())
    }
}
