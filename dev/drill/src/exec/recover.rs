//! Ends all faults and checks that every cluster serves again, by itself or by following its advice: check 5.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{DEADLINE, LONG_WAIT, REQUEST, SHORT_DEADLINE, Skip, World, require, skip};
use crate::advice::{Advice, fatal_message};
use crate::files;
use crate::finding::{Case, Symptom};
use crate::member::{Contents, Member};
use crate::model::{Extent, HistoryId, Source};
use crate::plan::{Name, Others, Shutdown};
use crate::programs::run;

/// How often the drill, as a service manager, starts a member that keeps exiting.
const STARTS: usize = 3;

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
        let failed: Vec<_> = failed
            .into_iter()
            .filter(|name| !serving.contains(name))
            .collect();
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

    /// If a quorum of voters has an intact WAL and no corrupt database, each of those must serve.
    fn expect_service(&mut self, id: HistoryId) -> Result<()> {
        let history = self.history(id).clone();
        let sound = self.select(|member| {
            let Contents {
                established, harm, ..
            } = member.contents;
            let is_current = member.history() == id && !member.is_retired && self.is_voter(member);
            is_current
                && established
                && !harm.log
                && !harm.database
                && !harm.auxiliary
                && !harm.forged
        });
        if sound.len() < history.quorum() || history.membership_unknown || history.diverged {
            return Ok(());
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
        self.require_service(
            &sound,
            timeout,
            "all faults have ended and a quorum has its data",
        )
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
            self.wait(Duration::from_millis(200));
        }
        Ok(None)
    }

    fn message(&self, name: Name) -> Option<String> {
        fatal_message(&self.members[&name].last_exit.as_ref()?.1)
    }

    fn condition(&self, name: Name) -> String {
        match (&self.members[&name].last_exit, self.message(name)) {
            (None, _) => format!("{name} does not serve"),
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
            Ok(done) => done,
            Err(error) => {
                self.log(format_args!(
                    "   no remedy for {name}: {}",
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

    /// Returns what was done, and the member that must serve as a result.
    fn follow(&mut self, name: Name, advice: &Advice) -> Result<(String, Name)> {
        let history = self.members[&name].history();
        let peers = self.select(|member| {
            member.history() == history && !member.is_retired && self.is_voter(member)
        });
        let is_only_step = !advice.replace && !advice.force && advice.commands.is_empty();
        if !advice.move_aside.is_empty() && is_only_step {
            self.move_aside(name, &advice.move_aside)?;
            if !self.settle(&[name])?.is_empty() {
                return Ok((format!("moved files of {name} aside"), name));
            }
        }
        if !self.settle(&peers)?.is_empty() {
            self.replace(name)?;
            return Ok((
                format!("removed {name} and added it again with an empty directory"),
                name,
            ));
        }
        let is_intact = |peer: &&Name| self.members[*peer].contents.is_intact();
        // In advice that lists alternatives, the flag may be meant for another member.
        let advised =
            (advice.force && advice.commands.is_empty() && peers.len() == 1).then_some(&name);
        if let Some(&survivor) = peers.iter().find(is_intact).or(advised) {
            self.force(survivor, true, Others::Stopped)?;
            return Ok((
                format!("started {survivor} with --force-new-cluster"),
                survivor,
            ));
        }
        self.run_commands(name, &peers, &advice.commands)?;
        Ok(("ran the commands in that message".to_owned(), name))
    }

    fn expand(&self, name: Name, word: &str) -> String {
        let disk = &self.members[&name].disk;
        word.replace("DATA_DIR", &disk.data.to_string_lossy())
            .replace("WAL_DIR", &disk.wal.to_string_lossy())
    }

    fn move_aside(&mut self, name: Name, paths: &[PathBuf]) -> Result<()> {
        self.take_over_disk(name)?;
        for path in paths {
            let path = PathBuf::from(self.expand(name, &path.to_string_lossy()));
            require(
                path.starts_with(&self.members[&name].disk.root),
                "the advice names a path on another disk",
            )?;
            files::delete(&path)?;
        }
        self.launch(name)
    }

    /// Runs offline commands. If one of them restores a directory, the member starts on it as a cluster of one.
    fn run_commands(&mut self, name: Name, peers: &[Name], commands: &[Vec<String>]) -> Result<()> {
        self.stop_all(peers, Shutdown::Kill)?;
        self.take_over_disk(name)?;
        self.member(name).config.peers.clear();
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
            return Err(skip(
                "no intact member is left, and no command in the message restores one",
            ));
        }
        for peer in peers {
            self.member(*peer).is_retired = *peer != name;
        }
        let member = &self.members[&name];
        let (address, token) = (member.config.address, member.config.token.clone());
        let extent = Extent {
            history: member.history(),
            at_least: BTreeSet::new(),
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
        self.launch(name)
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
