//! Ends all faults and checks that every cluster serves again, by itself or by following its advice: check 5.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::observe::PROBE;
use super::{DEADLINE, LONG_WAIT, REQUEST, SHORT_DEADLINE, Skip, World, require};
use crate::advice::{Advice, fatal_message, waiting_message};
use crate::files;
use crate::finding::{Case, Symptom};
use crate::member::{Contents, Harms, Member};
use crate::model::{Extent, HistoryId, Source};
use crate::plan::{Name, Others, Pace, Part, Shutdown};
use crate::programs::run;

/// How often the drill, as a service manager, starts a member that keeps exiting.
const STARTS: usize = 3;
const POLL: Duration = Duration::from_millis(200);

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
        if !forged.is_empty() {
            self.wait(LONG_WAIT);
        }
        for history in self.current_histories() {
            self.expect_service(history)?;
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

    fn voters_of(&self, id: HistoryId) -> Vec<Name> {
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
            let serving = self.await_outcomes(&others, timeout)?;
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

    /// Without an intact quorum, a cluster that stays down is a finding in a listed case. The operator may move files
    /// aside first.
    fn expect_any_service(&mut self, voters: &[Name]) -> Result<()> {
        let serving = self.await_outcomes(voters, SHORT_DEADLINE)?;
        if self.has_failed() {
            return Ok(());
        }
        if !serving.is_empty() {
            return self.expect_full_service(&serving, voters);
        }
        let mut has_moved = false;
        for &name in voters {
            let advice = Advice::parse(&self.message(name).unwrap_or_default());
            has_moved |= self.move_aside(name, &advice.move_aside)?;
        }
        if has_moved && !self.await_outcomes(voters, DEADLINE)?.is_empty() || self.has_failed() {
            return Ok(());
        }
        let is_torn = |name: &Name| self.members[name].contents.harm.database_torn;
        let case = if voters.iter().any(is_torn) {
            Case::TornDatabase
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

    /// Waits until each member serves, has exited again after a restart, or lacks a running quorum. Returns those that
    /// serve.
    fn await_outcomes(&mut self, names: &[Name], timeout: Duration) -> Result<Vec<Name>> {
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
    fn first_unavailable(&mut self, names: &[Name], timeout: Duration) -> Result<Option<String>> {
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
            let Err(problem) = result else {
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

    fn message(&self, name: Name) -> Option<String> {
        let member = &self.members[&name];
        match &member.running {
            Some(running) => waiting_message(&running.process.output()),
            None => fatal_message(&member.last_exit.as_ref()?.1),
        }
    }

    fn condition(&self, name: Name) -> String {
        match (&self.members[&name].last_exit, self.message(name)) {
            (None, Some(message)) => format!("{name} waits for its peers: {message}"),
            (None, None) => format!("{name} does not serve"),
            (Some(_), Some(message)) => format!("{name} exits at every start: {message}"),
            (Some((status, _)), None) => {
                format!("{name} exits at every start without a fatal message ({status})")
            }
        }
    }

    /// Follows the advice of a member that does not serve. Without applicable advice, follows the guide.
    fn help(&mut self, name: Name) -> Result<()> {
        let id = self.members[&name].history();
        let history = self.history(id).clone();
        let is_entangled = history.diverged
            || history.membership_unknown
            || history.cases.contains(&Case::SharedIdentity);
        if is_entangled
            || !self.settle(&[name])?.is_empty()
                && self.first_unavailable(&[name], SHORT_DEADLINE)?.is_none()
        {
            return Ok(());
        }
        let (condition, message) = (self.condition(name), self.message(name));
        // This includes SIGBUS, which is acceptable only if a restart helps.
        let exit = self.members[&name].last_exit.as_ref();
        if message.is_none()
            && exit.is_some_and(|(status, _)| !status.success())
            && !self.programs.server.is_etcd
        {
            self.report(5, Symptom::NoFatalMessage, id, condition);
            return Ok(());
        }
        let advice = Advice::parse(&message.unwrap_or_default());
        let (remedy, name) = match self.follow(name, &advice) {
            Ok(Some(done)) => done,
            Ok(None) => return self.report_no_remedy(name),
            Err(error) => {
                self.log(format_args!(
                    "   failed to apply a remedy for {name}: {}",
                    error.downcast::<Skip>()?
                ));
                return Ok(());
            }
        };
        self.log(format_args!("   remedy: {remedy}"));
        if let Some(problem) = self.first_unavailable(&[name], DEADLINE)? {
            let text = format!("{condition}\nAfter the operator {remedy}, {problem}");
            self.report(
                5,
                Symptom::AdviceFailed,
                self.members[&name].history(),
                text,
            );
        }
        Ok(())
    }

    /// Whether the member has started, but too few voters have. The advice of the others applies then.
    fn lacks_quorum(&self, name: Name) -> bool {
        let id = self.members[&name].history();
        let mut started = self.voters_of(id);
        started.retain(|voter| self.members[voter].is_awake() && self.message(*voter).is_none());
        started.contains(&name) && started.len() < self.history(id).quorum()
    }

    fn report_no_remedy(&mut self, name: Name) -> Result<()> {
        let member = &self.members[&name];
        let id = member.history();
        if member.is_awake() {
            // A member may wait for a quorum, or for the operator to clear a corruption alarm.
            if self.lacks_quorum(name) || !self.history(id).forgeries.is_empty() {
                return Ok(());
            }
            self.await_outcomes(&[name], DEADLINE)?;
            if !self.members[&name].is_awake() {
                return self.help(name);
            }
            if self.lacks_quorum(name) || self.first_unavailable(&[name], SHORT_DEADLINE)?.is_none()
            {
                return Ok(());
            }
        }
        if !self.programs.server.is_etcd {
            let text = format!("{}\nNo remedy applies", self.condition(name));
            self.report(5, Symptom::AdviceFailed, id, text);
        }
        Ok(())
    }

    /// Returns what was done and the member that must serve as a result, or `None` if there is no remedy. Fails with
    /// [`Skip`] if the drill cannot apply the remedy.
    fn follow(&mut self, name: Name, advice: &Advice) -> Result<Option<(String, Name)>> {
        let peers = self.voters_of(self.members[&name].history());
        let is_only_step = !advice.replace && !advice.force && advice.commands.is_empty();
        if is_only_step
            && self.move_aside(name, &advice.move_aside)?
            && !self.await_outcomes(&[name], SHORT_DEADLINE)?.is_empty()
        {
            return Ok(Some((format!("moved files of {name} aside"), name)));
        }
        if !self.settle(&peers)?.is_empty() {
            self.replace(name)?;
            return Ok(Some((
                format!("removed {name} and added it again with an empty directory"),
                name,
            )));
        }
        let is_intact = |peer: &&Name| {
            let Contents {
                established, harm, ..
            } = self.members[*peer].contents;
            established
                && Harms {
                    auxiliary: false,
                    ..harm
                } == Harms::default()
        };
        if advice.start_empty && peers.iter().any(|peer| *peer != name && is_intact(&peer)) {
            let listed = self.peers(name, &self.cluster_of(name)?);
            let config = &mut self.member(name).config;
            (config.joins, config.peers) = (true, listed);
            self.wipe(&[name], Part::All, false)?;
            return Ok(Some((
                format!("started {name} with an empty directory"),
                name,
            )));
        }
        // In advice that lists alternatives, the flag may be meant for another member.
        let advised =
            (advice.force && advice.commands.is_empty() && peers.len() == 1).then_some(&name);
        if let Some(&survivor) = peers.iter().find(is_intact).or(advised) {
            self.force(survivor, true, Others::Stopped)?;
            return Ok(Some((
                format!("started {survivor} with --force-new-cluster"),
                survivor,
            )));
        }
        let ran = Some(("ran the commands in that message".to_owned(), name));
        if !advice.commands.is_empty() && self.run_commands(name, &peers, &advice.commands)? {
            return Ok(ran);
        }
        let cluster = self.cluster_of(name)?;
        if advice.backup {
            self.restore(&cluster, Pace::AtOnce, true, false)?;
            return Ok(Some(("restored a backup on all members".to_owned(), name)));
        }
        let Contents {
            established, harm, ..
        } = self.members[&name].contents;
        let is_corrupt = harm.database || harm.database_lost || !established;
        require(!(advice.salvage && is_corrupt), "only a salvage is left")?;
        if !advice.commands.is_empty() {
            self.launch_all(&peers)?;
            return Ok(ran);
        }
        let needs_peer = advice.replace || advice.force;
        require(
            !(needs_peer && cluster.len() > 1),
            "the advice needs a serving or intact member",
        )?;
        Ok(None)
    }

    fn expand(&self, name: Name, word: &str) -> String {
        let disk = &self.members[&name].disk;
        word.replace("DATA_DIR", &disk.data.to_string_lossy())
            .replace("WAL_DIR", &disk.wal.to_string_lossy())
    }

    /// Moves files aside and restarts the member. Returns false if the advice does not apply.
    fn move_aside(&mut self, name: Name, paths: &[PathBuf]) -> Result<bool> {
        let Member { contents, disk, .. } = &self.members[&name];
        let expand = |path: &PathBuf| PathBuf::from(self.expand(name, &path.to_string_lossy()));
        let paths: Vec<_> = paths.iter().map(expand).collect();
        // If the WAL is incomplete too, the operator would be the one who discards writes.
        let is_lossy = contents.harm.log && (contents.harm.database || contents.harm.database_lost);
        if paths.is_empty() || is_lossy || !paths.iter().all(|path| path.starts_with(&disk.root)) {
            return Ok(false);
        }
        self.log(format_args!("   moving aside: {paths:?}"));
        self.stop(name)?;
        self.take_over_disk(name)?;
        paths.iter().try_for_each(|path| files::delete(path))?;
        self.launch(name)?;
        Ok(true)
    }

    /// Runs offline commands. Returns whether one of them restored a directory, on which the member then starts as a
    /// cluster of one.
    fn run_commands(
        &mut self,
        name: Name,
        peers: &[Name],
        commands: &[Vec<String>],
    ) -> Result<bool> {
        self.stop_all(peers, Shutdown::Kill)?;
        self.take_over_disk(name)?;
        let configured = std::mem::take(&mut self.member(name).config.peers);
        let (staged, work) = (self.scratch("restored"), self.scratch("advice"));
        fs::create_dir(&work)?;
        for words in commands {
            let server = &self.programs.server;
            let mut command = Command::new(if words[0] == "varve" {
                server.path.clone()
            } else {
                server.utl()
            });
            let arguments = words[1..].iter().map(|word| self.expand(name, word));
            command.current_dir(&work).args(arguments);
            if words.iter().any(|word| word == "restore") {
                command = redirect_restore(&command, &staged, &self.identity_flags(name));
            }
            // Advice covers several situations, and salvage reports a partial result with its exit code.
            self.log(format_args!(
                "   {:?}",
                run(&mut command).map_err(|error| error.to_string())
            ));
            if staged.join("member/wal").exists() {
                break;
            }
        }
        if !staged.join("member/wal").exists() {
            self.member(name).config.peers = configured;
            return Ok(false);
        }
        for peer in peers {
            self.member(*peer).is_retired = *peer != name;
        }
        let member = &self.members[&name];
        let (address, token) = (member.config.address, member.config.token.clone());
        let (harm, mut at_least) = (member.contents.harm, member.contents.in_database.clone());
        // A rejoin may have replaced the database of a member that has peers.
        if harm.database || harm.database_lost || harm.auxiliary || peers.len() > 1 {
            at_least.clear();
        }
        let extent = Extent {
            history: member.history(),
            at_least,
            horizon: u32::MAX,
        };
        let history = self
            .clients
            .model
            .lock()
            .restore(&extent, &token, &[address]);
        let member = self.member(name);
        // Nothing is promised about data that is recovered from a corrupt database.
        let is_salvaged = member.contents.harm.database;
        member.contents = Contents::empty(history, address);
        (member.config.joins, member.config.force, member.forcing) = (false, false, None);
        self.history(history).diverged |= is_salvaged;
        self.install_restored(name, &staged)?;
        self.launch(name)?;
        Ok(true)
    }
}

/// Replaces the target and the identity in a restore command, where advice has placeholders or omits them.
fn redirect_restore(command: &Command, target: &Path, identity: &[String]) -> Command {
    let mut redirected = Command::new(command.get_program());
    redirected.current_dir(command.get_current_dir().unwrap_or(target));
    let mut arguments = command.get_args();
    while let Some(argument) = arguments.next() {
        let text = argument.to_string_lossy();
        if !["--data-dir", "--wal-dir", "--name", "--initial-"]
            .iter()
            .any(|flag| text.starts_with(flag))
        {
            redirected.arg(argument);
        } else if !text.contains('=') {
            arguments.next();
        }
    }
    redirected.arg("--data-dir").arg(target).args(identity);
    redirected
}
