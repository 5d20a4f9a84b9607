//! Ends all faults and checks that every cluster serves again, by itself or by following its advice: check 5.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::observe::PROBE;
use super::offline::Repair;
use super::{DEADLINE, LONG_WAIT, REQUEST, SHORT_DEADLINE, STARTS, World};
use crate::advice::{Advice, Message, fatal_message, waiting_message};
use crate::finding::{Case, Symptom};
use crate::member::{Contents, Member};
use crate::model::{HistoryId, Source};
use crate::plan::{File, Name, Shutdown};

/// The server delays a second replacement for 120 election timeouts.
const REPLACEMENT_HOLD: Duration = Duration::from_secs(72);
pub(super) const POLL: Duration = Duration::from_millis(200);
const ABSTENTION: &str = "started with an empty log, so it does not vote";

/// A voter's WAL, in a cluster that does not serve.
#[derive(Clone, Copy, Debug, PartialEq)]
enum VoterLog {
    Complete,
    /// The drill deleted it, and the member refuses to vote.
    Missing,
    /// The drill removed entries from it, and the member refuses to vote.
    Shortened,
    /// The member has started with an empty one, and does not vote until it has caught up.
    Abstaining,
    /// The drill changed it, and the member has started or fails for another reason.
    Other,
}

/// Whether every quorum would need a voter that has rightly refused to vote. A write that only such voters
/// acknowledged is missing from the other logs, and nothing shows whether there is one.
fn is_quorum_lost(logs: &[VoterLog]) -> bool {
    let count = |log| logs.iter().filter(|other| **other == log).count();
    let mut refusing = count(VoterLog::Missing);
    // Every quorum of an even number of voters includes one of any half, which ends the abstention.
    if 2 * count(VoterLog::Complete) < logs.len() {
        refusing += count(VoterLog::Abstaining);
    }
    // If all voters were rolled back, no log has the entries, and they must start.
    if count(VoterLog::Complete) > 0 {
        refusing += count(VoterLog::Shortened);
    }
    // One of two voters has every committed entry, which is proof enough for the other.
    logs.len() > 2 && logs.len() - refusing <= logs.len() / 2
}

impl World {
    /// Returns whether all members served without help.
    pub(super) fn recover(&mut self) -> Result<bool> {
        self.log(format_args!("Ending all faults"));
        self.stop_all(&self.select(|member| member.is_retired), Shutdown::Kill)?;
        let names = self.select(|member| !member.is_retired);
        for &name in &names {
            if self.members[&name].has_deleted_files || self.members[&name].disk.has_fault() {
                self.stop(name)?;
            }
            self.clear_faults(name)?;
            let member = self.member(name);
            member.config.force &= member.forcing.is_some();
        }
        // A forced start retires the other members, so that one goes first.
        for name in self.select(|member| !member.is_retired && member.config.force) {
            self.launch(name)?;
        }
        let names = self.select(|member| !member.is_retired);
        // Only a comparison of hashes can act on a forged value. The first one is soon after a start.
        let mut forged = names.clone();
        forged.retain(|name| {
            let history = self.history(self.members[name].history());
            !history.forgeries.is_empty() && history.members.len() > 1 && !history.diverged
        });
        self.stop_all(&forged, Shutdown::Kill)?;
        for _ in 0..STARTS {
            self.launch_all(&names)?;
            self.settle(&names)?;
            self.reap()?;
            if names
                .iter()
                .all(|name| self.members[name].running.is_some())
            {
                break;
            }
        }
        for &name in &names {
            let advice = self.advice(name);
            // A corrupt database must heal by itself while there is a source.
            if self.members[&name].contents.harm.database_lost {
                self.repair(name, &advice)?;
            }
        }
        if !forged.is_empty() {
            self.wait(LONG_WAIT);
        }
        for history in self.current_histories() {
            self.expect_service(history)?;
            self.check_outvoted(history)?;
        }
        let mut serving = self.observe()?;
        let failed = self.select(|member| !member.is_retired && self.is_voter(member));
        let mut failed: Vec<_> = failed
            .into_iter()
            .filter(|name| !serving.contains(name))
            .collect();
        // A member without a message may only lack the others.
        failed.sort_by_cached_key(|name| self.message(*name).is_none());
        for &name in &failed {
            if !self.has_failed() && !self.members[&name].is_retired {
                self.help(name)?;
            }
        }
        if !failed.is_empty() && !self.has_failed() {
            serving = self.observe()?;
        }
        self.check_expiry(&serving);
        for history in self.current_histories() {
            self.check_sites(history, &serving)?;
        }
        self.reap()?;
        Ok(failed.is_empty())
    }

    /// Checks that leases expire in the history of each of these members.
    pub(super) fn check_expiry(&self, serving: &[Name]) {
        let mut checked = BTreeSet::new();
        for endpoint in serving.iter().filter_map(|name| self.endpoint(*name).ok()) {
            let Source { name, history, .. } = endpoint.source;
            if checked.contains(&history) || self.history(history).diverged || self.has_failed() {
                continue;
            }
            match self.clients.check_expiry(&endpoint, REQUEST, DEADLINE / 2) {
                Ok(()) => drop(checked.insert(history)),
                Err(error) => self.log(format_args!(
                    "   failed to check lease expiry on {name}: {error:#}"
                )),
            }
        }
    }

    fn current_histories(&self) -> BTreeSet<HistoryId> {
        self.members
            .values()
            .filter(|member| !member.is_retired)
            .map(Member::history)
            .collect()
    }

    pub(super) fn voters_of(&self, id: HistoryId) -> Vec<Name> {
        self.select(|member| member.history() == id && !member.is_retired && self.is_voter(member))
    }

    /// If a quorum of voters has an intact WAL and no corrupt database, each of those must serve, and the other voters
    /// must serve or exit.
    fn expect_service(&mut self, id: HistoryId) -> Result<()> {
        let history = self.history(id).clone();
        let voters = self.voters_of(id);
        if voters.len() < history.quorum() || history.membership_unknown || history.diverged {
            return Ok(());
        }
        let (sound, damaged): (Vec<_>, Vec<_>) = voters.iter().partition(|name| {
            let Contents {
                established, harm, ..
            } = self.members[*name].contents;
            established && !harm.log && !harm.database && !harm.forged
        });
        if sound.len() < history.quorum() {
            return self.expect_any_service(&voters);
        }
        let is_doubtful = history
            .cases
            .iter()
            .any(|case| case.explains(Symptom::Unavailable));
        let timeout = if is_doubtful {
            SHORT_DEADLINE
        } else {
            DEADLINE
        };
        let situation = "all faults have ended and a quorum has its data";
        self.require_service(&sound, timeout, situation)?;
        self.expect_no_hang(&sound, damaged, timeout)
    }

    /// While `quorum` serves, each of `others` must serve or exit.
    fn expect_no_hang(
        &mut self,
        quorum: &[Name],
        mut others: Vec<Name>,
        timeout: Duration,
    ) -> Result<()> {
        // A corruption alarm keeps a member running without serving.
        others.retain(|name| !self.members[name].contents.harm.forged);
        if self.settle(quorum)?.len() == quorum.len() {
            let mut serving = self.await_outcomes(&others, timeout)?;
            let is_held = |name: &Name| {
                self.message(*name)
                    .is_some_and(|message| message.text.contains("may only be mounted late"))
            };
            if others.iter().any(is_held) {
                serving = self.await_outcomes(&others, REPLACEMENT_HOLD + timeout)?;
            }
            others.retain(|name| !serving.contains(name) && self.members[name].is_awake());
            if let Some(name) = others.first().filter(|_| !self.has_failed())
                && self.settle(quorum)?.len() == quorum.len()
            {
                let text = format!(
                    "all faults have ended and a quorum serves, but {name} neither serves nor exits"
                );
                self.report(5, Symptom::Unavailable, self.members[name].history(), text);
            }
        }
        Ok(())
    }

    /// Members that respond in spite of damage must serve every kind of request, unless they then find the damage.
    fn expect_full_service(&mut self, serving: &[Name], voters: &[Name]) -> Result<()> {
        let id = self.members[&serving[0]].history();
        // A corruption alarm rejects writes, and etcd can do anything on a damaged database.
        if !self.history(id).forgeries.is_empty() || self.programs.server.is_etcd {
            return Ok(());
        }
        if let Some(problem) = self.first_unavailable(serving, DEADLINE)? {
            if self.settle(serving)?.len() == serving.len() {
                let text = format!("all faults have ended and the cluster responds, but {problem}");
                self.report(5, Symptom::Unavailable, id, text);
            }
            return Ok(());
        }
        let others = voters.iter().filter(|name| !serving.contains(name));
        self.expect_no_hang(serving, others.copied().collect(), DEADLINE)
    }

    /// Without an intact quorum, a cluster that stays down is a finding in a listed case. The operator may repair
    /// members or confirm a new cluster first.
    fn expect_any_service(&mut self, voters: &[Name]) -> Result<()> {
        let serving = self.await_outcomes(voters, SHORT_DEADLINE)?;
        if self.has_failed() {
            return Ok(());
        }
        if !serving.is_empty() {
            return self.expect_full_service(&serving, voters);
        }
        let mut has_acted = false;
        for &name in voters {
            let advice = self.advice(name);
            has_acted |= self.repair(name, &advice)? == Repair::Applied
                || self.confirm_bootstrap(name, &advice)?;
        }
        if has_acted && !self.await_outcomes(voters, DEADLINE)?.is_empty() || self.has_failed() {
            return Ok(());
        }
        let is_torn = |name: &Name| self.members[name].contents.harm.database_torn;
        let logs: Vec<_> = voters.iter().map(|name| self.voter_log(*name)).collect();
        let case = if voters.iter().any(is_torn) {
            Case::TornDatabase
        } else if is_quorum_lost(&logs) {
            Case::LostQuorum
        } else {
            Case::NoIntactQuorum
        };
        let id = self.members[&voters[0]].history();
        self.history(id).cases.insert(case);
        let conditions: Vec<_> = voters.iter().map(|name| self.condition(*name)).collect();
        let text = format!("all faults have ended, but {}", conditions.join("; "));
        self.report(5, Symptom::Unavailable, id, text);
        Ok(())
    }

    /// Starts a member once without `--auto-rejoin`, if it advises that and the operator did mean to create a cluster.
    fn confirm_bootstrap(&mut self, name: Name, advice: &Advice) -> Result<bool> {
        let id = self.members[&name].history();
        if !advice.bootstrap || !self.history(id).is_unused() {
            return Ok(false);
        }
        self.log(format_args!(
            "   starting {name} once without --auto-rejoin"
        ));
        self.stop(name)?;
        self.member(name).config.auto_rejoin = false;
        self.launch(name)?;
        self.member(name).config.auto_rejoin = true;
        Ok(true)
    }

    /// Whether the member reports that it does not vote, and has reason to: it has not served since it began with an
    /// empty log, in a cluster that has had a write.
    pub(super) fn abstains(&self, name: Name) -> bool {
        let member = &self.members[&name];
        let (contents, running) = (&member.contents, member.running.as_ref());
        (contents.harm.log || !contents.established)
            && contents.last_read.is_none()
            && !self.history(member.history()).is_unused()
            && running.is_some_and(|running| running.process.output().contains(ABSTENTION))
    }

    fn voter_log(&self, name: Name) -> VoterLog {
        if self.abstains(name) {
            return VoterLog::Abstaining;
        }
        let Member { contents, disk, .. } = &self.members[&name];
        let message = self.message(name).unwrap_or_default();
        // A member that has served since the loss has caught up.
        let refuses = message.awaits_quorum() && contents.last_read.is_none();
        match (contents.harm.log, refuses) {
            (false, _) => VoterLog::Complete,
            (true, false) => VoterLog::Other,
            (true, true) if disk.files(File::Wal).is_empty() => VoterLog::Missing,
            (true, true) => VoterLog::Shortened,
        }
    }

    /// Waits until each member serves, has exited again after a restart, or lacks a running quorum. Returns those that
    /// serve.
    pub(super) fn await_outcomes(
        &mut self,
        names: &[Name],
        timeout: Duration,
    ) -> Result<Vec<Name>> {
        let (deadline, mut restarted) = (Instant::now() + timeout, BTreeSet::new());
        loop {
            self.reap()?;
            let is_late = Instant::now() > deadline || self.has_failed();
            for &name in names {
                if !is_late && self.members[&name].running.is_none() && restarted.insert(name) {
                    self.launch(name)?;
                }
            }
            let (serving, waiting): (Vec<_>, Vec<_>) = names.iter().partition(|name| {
                self.endpoint(**name)
                    .is_ok_and(|endpoint| endpoint.api.responds(PROBE))
            });
            let is_pending = |name: &Name| {
                let member = &self.members[name];
                member.is_awake() && self.can_serve(member)
            };
            if is_late || !waiting.iter().any(is_pending) {
                return Ok(serving);
            }
            self.wait(POLL);
        }
    }

    /// Reports the members' history as unavailable unless all of them serve in time.
    pub(super) fn require_service(
        &mut self,
        names: &[Name],
        timeout: Duration,
        situation: &str,
    ) -> Result<()> {
        if let Some(problem) = self.first_unavailable(names, timeout)? {
            let history = self.members[&names[0]].history();
            self.report(
                5,
                Symptom::Unavailable,
                history,
                format!("{situation}, but {problem}"),
            );
        }
        Ok(())
    }

    /// Waits until all of the members serve every kind of request, and restarts those that exit. Describes the first
    /// that does not.
    pub(super) fn first_unavailable(
        &mut self,
        names: &[Name],
        timeout: Duration,
    ) -> Result<Option<String>> {
        let deadline = Instant::now() + timeout;
        let mut starts = BTreeMap::new();
        let mut waiting = names.to_vec();
        while let Some(&name) = waiting.first().filter(|_| !self.has_failed()) {
            let result = if self.await_service(name, deadline.min(Instant::now() + REQUEST / 4))? {
                let result = self.clients.exercise(&self.endpoint(name)?, REQUEST);
                result.map_err(|error| format!("on {name}, {error:#}"))
            } else {
                Err(self.condition(name))
            };
            let problem = result.err();
            let Some(problem) = problem.filter(|text| !self.is_correct_alarm(name, text)) else {
                waiting.remove(0);
                continue;
            };
            if Instant::now() > deadline {
                return Ok(Some(problem));
            }
            for &other in names {
                if self.members[&other].running.is_none() {
                    let count = starts.entry(other).or_insert(0);
                    *count += 1;
                    if *count > STARTS {
                        return Ok(Some(self.condition(other)));
                    }
                    self.launch(other)?;
                }
            }
            self.wait(POLL);
        }
        Ok(None)
    }

    /// As in etcd, a corruption check that finds a forged value blocks writes until the operator disarms its alarm.
    fn is_correct_alarm(&self, name: Name, error: &str) -> bool {
        let history = self.history(self.members[&name].history());
        !history.forgeries.is_empty() && error.contains("etcdserver: corrupt cluster")
    }

    pub(super) fn message(&self, name: Name) -> Option<Message> {
        let member = &self.members[&name];
        match &member.running {
            Some(running) => waiting_message(&running.process.output()),
            None => fatal_message(&member.last_exit.as_ref()?.1),
        }
    }

    pub(super) fn advice(&self, name: Name) -> Advice {
        self.message(name).unwrap_or_default().advice
    }

    pub(super) fn condition(&self, name: Name) -> String {
        match (&self.members[&name].last_exit, self.message(name)) {
            (None, Some(message)) => format!("{name} waits for its peers: {message}"),
            (None, None) => format!("{name} does not serve"),
            (Some(_), Some(message)) => format!("{name} exits at every start: {message}"),
            (Some((status, _)), None) => {
                format!("{name} exits at every start without a fatal message ({status})")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::VoterLog::{Abstaining, Complete, Missing, Other, Shortened};
    use super::*;

    #[test]
    fn a_quorum_is_lost_only_if_it_needs_a_voter_that_rightly_refuses() {
        for (logs, is_lost) in [
            (
                &[Missing, Shortened, Shortened, Complete, Missing][..],
                true,
            ),
            (&[Missing, Missing, Missing], true),
            (&[Complete, Missing, Shortened], true),
            (&[Complete, Complete, Missing, Missing], true),
            (&[Complete, Other, Other, Missing, Missing], false),
            (&[Complete, Other, Shortened], false),
            (&[Shortened, Shortened, Shortened], false),
            (&[Complete, Missing], false),
            (&[Missing], false),
            (&[Complete, Abstaining, Abstaining], true),
            (&[Complete, Abstaining, Missing], true),
            (&[Complete, Abstaining, Other], false),
            (&[Complete, Complete, Abstaining, Abstaining], false),
            (&[Complete, Abstaining], false),
        ] {
            assert_eq!(is_quorum_lost(logs), is_lost, "{logs:?}");
        }
    }
}
