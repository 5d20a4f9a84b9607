//! Follows the advice of a member that does not serve, and checks that it works: part of check 5.

use std::process::Command;
use std::time::Instant;

use anyhow::Result;

use super::observe::PROBE;
use super::offline::Repair;
use super::{DEADLINE, SHORT_DEADLINE, STARTS, Skip, World, require};
use crate::advice::Advice;
use crate::finding::{Case, Symptom};
use crate::member::{Contents, Harms, Member, Program};
use crate::model::Extent;
use crate::plan::{File, Layout, Name, Others, Pace, Part, Shutdown, Tool};
use crate::programs::run;

impl World {
    /// Follows the advice of a member that does not serve. For etcd, or without a message, follows the guide.
    pub(super) fn help(&mut self, name: Name) -> Result<()> {
        let id = self.members[&name].history();
        let history = self.history(id).clone();
        let is_entangled = history.diverged
            || history.membership_unknown
            || history.cases.contains(&Case::SharedIdentity);
        if is_entangled {
            return Ok(());
        }
        self.refresh_message(name)?;
        if !self.settle(&[name])?.is_empty()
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
        let advice = match message.filter(|_| self.is_under_test(name)) {
            Some(message) => message.advice,
            None => Advice {
                replace: true,
                force: true,
                ..Advice::default()
            },
        };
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

    pub(super) fn is_under_test(&self, name: Name) -> bool {
        !self.programs.server.is_etcd && self.members[&name].config.program == Program::Server
    }

    /// Restarts a member until its message names a remedy, which is then for the cluster as it is now.
    fn refresh_message(&mut self, name: Name) -> Result<()> {
        for _ in 0..STARTS {
            if !self.is_under_test(name) || self.message(name).is_none() {
                break;
            }
            self.stop_all(&[name], Shutdown::Kill)?;
            self.launch(name)?;
            let deadline = Instant::now() + SHORT_DEADLINE;
            while Instant::now() < deadline
                && !self.await_service(name, Instant::now() + PROBE)?
                && self.members[&name].is_awake()
                && self.message(name).is_none()
            {}
            if self.advice(name) != Advice::default() {
                break;
            }
        }
        Ok(())
    }

    /// Whether the member has started, but too few voters have and can vote. The advice of the others applies then.
    fn lacks_quorum(&self, name: Name) -> bool {
        let id = self.members[&name].history();
        let mut started = self.voters_of(id);
        started.retain(|voter| self.members[voter].is_awake() && self.message(*voter).is_none());
        let voting = started.iter().filter(|it| !self.abstains(**it)).count();
        started.contains(&name) && voting < self.history(id).quorum()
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
        if self.is_under_test(name) {
            let text = format!("{}\nNo remedy applies", self.condition(name));
            self.report(5, Symptom::AdviceFailed, id, text);
        }
        Ok(())
    }

    /// Returns what was done and the member that must serve as a result, or `None` if there is no remedy. Fails with
    /// [`Skip`] if the drill cannot apply the remedy.
    fn follow(&mut self, name: Name, advice: &Advice) -> Result<Option<(String, Name)>> {
        if advice.auto_repair {
            self.member(name)
                .step_flags
                .push(("auto-repair", "true".to_owned()));
            return self.restart_after_adding(name, "--auto-repair", |next| next.auto_repair);
        }
        let peers = self.voters_of(self.members[&name].history());
        let advice = &match self.repair(name, advice)? {
            Repair::Applied if !self.await_outcomes(&[name], DEADLINE)?.is_empty() => {
                return Ok(Some((format!("ran varveutl repair on {name}"), name)));
            }
            Repair::Applied => self.advice(name),
            repair => Advice {
                backup: advice.backup || repair == Repair::NeedsBackup,
                ..advice.clone()
            },
        };
        if advice.replace && !self.settle(&peers)?.is_empty() {
            if advice.rejoin {
                self.member(name).config.auto_rejoin = true;
                return self.restart_after_adding(name, "--auto-rejoin", |next| next.rejoin);
            }
            self.replace_as_advised(name, advice)?;
            return Ok(Some((
                format!("removed {name} and added it again with an empty directory"),
                name,
            )));
        }
        if advice.stop_old {
            self.recreate(&self.cluster_of(name)?, Pace::AtOnce)?;
            return Ok(Some((
                "stopped the old members and started a new cluster".to_owned(),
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
            (config.joins, config.auto_rejoin, config.peers) = (true, true, listed);
            self.wipe(&[name], Part::All, false)?;
            return Ok(Some((
                format!("started {name} with an empty directory"),
                name,
            )));
        }
        if let Some(&survivor) = peers.iter().find(is_intact).filter(|_| advice.force) {
            self.force(survivor, true, Others::Stopped)?;
            return Ok(Some((
                format!("started {survivor} with --force-new-cluster"),
                survivor,
            )));
        }
        if let Some((source, command)) = self.recovery(name, &peers, advice)
            // Nothing excuses a failure on an intact database.
            && (self.run_recover(source, &peers, &command)? || self.has_database(source))
        {
            return Ok(Some((format!("ran varve recover on {source}"), source)));
        }
        if let Some(words) = &advice.repair_members {
            self.repair_members(name, &peers, words)?;
            return Ok(Some(("ran the command in that message".to_owned(), name)));
        }
        let cluster = self.cluster_of(name)?;
        if advice.backup {
            self.restore(&cluster, Pace::AtOnce, true, (Tool::Own, None))?;
            return Ok(Some(("restored a backup on all members".to_owned(), name)));
        }
        let Contents {
            established, harm, ..
        } = self.members[&name].contents;
        let is_corrupt = harm.database || harm.database_lost || !established;
        require(!(advice.salvage && is_corrupt), "only a salvage is left")?;
        Ok(None)
    }

    /// Restarts a member that has been given `flag`. It may then need more help, but not the same again.
    fn restart_after_adding(
        &mut self,
        name: Name,
        flag: &str,
        is_same: fn(&Advice) -> bool,
    ) -> Result<Option<(String, Name)>> {
        self.stop(name)?;
        self.launch(name)?;
        let is_done = !self.await_outcomes(&[name], DEADLINE)?.is_empty();
        match self.message(name) {
            Some(next) if !is_done && !is_same(&next.advice) => self.follow(name, &next.advice),
            _ => Ok(Some((format!("added {flag} to {name}"), name))),
        }
    }

    /// The replacement gets another disk, so the command that empties the old one can run last, and is checked there.
    fn replace_as_advised(&mut self, name: Name, advice: &Advice) -> Result<()> {
        let Some(command) = &advice.move_command else {
            return self.replace(name);
        };
        let disk = self.members[&name].disk.clone();
        self.replace(name)?;
        let result = run(Command::new("sh").args(["-c", command]));
        let left = [disk.files(File::Wal), disk.files(File::Database)].concat();
        if !disk.has_fault() && (result.is_err() || !left.is_empty()) {
            let text = format!("`{command}` leaves {left:?}: {result:?}");
            self.report(
                5,
                Symptom::AdviceFailed,
                self.members[&name].history(),
                text,
            );
        }
        Ok(())
    }

    /// Where to run `varve recover`, and how. The runbook prefers a member that has data.
    fn recovery(&mut self, name: Name, peers: &[Name], advice: &Advice) -> Option<(Name, String)> {
        let candidates = [name].into_iter().chain(peers.iter().copied());
        let with_data = candidates.filter(|it| advice.starts_over && self.has_database(*it));
        let source = with_data.min_by_key(|it| self.members[it].contents.harm.log);
        match (source, &advice.recover) {
            (source, Some(command)) if source.is_none_or(|it| it == name) => {
                Some((name, command.clone()))
            }
            (source, _) => {
                let config = &mut self.member(source?).config;
                (config.program, config.force) = (Program::Server, false);
                let start = self.command(source?, "http://127.0.0.1:2379");
                let flags: Vec<_> = start.get_args().filter_map(|it| it.to_str()).collect();
                Some((
                    source?,
                    format!("varve recover {}", shlex::try_join(flags).ok()?),
                ))
            }
        }
    }

    fn has_database(&self, name: Name) -> bool {
        let Member { contents, disk, .. } = &self.members[&name];
        let Harms {
            database,
            database_lost,
            forged,
            ..
        } = contents.harm;
        !(database
            || database_lost
            || forged
            || contents.extent.at_least.is_empty()
            || disk.files(File::Database).is_empty())
    }

    /// Runs the printed `command`, and then the last line of its plan. Returns whether that created a cluster, of which
    /// the member is the only one, because the drill gives up the others.
    fn run_recover(&mut self, name: Name, peers: &[Name], command: &str) -> Result<bool> {
        const CHOICES: [&str; 4] = [
            "To go without it, pass ",
            "To choose, pass ",
            "To accept it, pass ",
            "To return to it, pass ",
        ];
        // The command refuses while a learner that may have later writes is running.
        let history = self.members[&name].history();
        let mut learners = self.select(|member| member.history() == history && !member.is_retired);
        learners.retain(|learner| *learner != name && !peers.contains(learner));
        self.stop_all(&[peers, &learners, &[name]].concat(), Shutdown::Kill)?;
        self.take_over_disk(name)?;
        let mut path = self
            .programs
            .server
            .path
            .with_file_name("")
            .into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let plan = self.scratch("plan");
        let recover = |choice: &str| {
            let line = format!(
                r#"{command} --alone {choice} > "$PLAN" && cat "$PLAN" && eval "$(sed -n 's/^Next command: //p' "$PLAN")""#
            );
            let result = run(Command::new("sh")
                .args(["-c", &line])
                .env("PATH", &path)
                .env("PLAN", &plan));
            let result = result.map_err(|error| error.to_string());
            self.log(format_args!("   {result:?}"));
            result
        };
        let (mut choice, mut result) = (None, recover(""));
        if let Err(error) = &result
            && let Some((_, offered)) = CHOICES.iter().find_map(|lead| error.split_once(lead))
        {
            choice = offered.split(", or else ").next().map(str::to_owned);
            result = recover(choice.as_deref().unwrap_or_default());
        }
        if let Err(error) = &result {
            // Without a database, the caller has other remedies to try.
            let needs_one_volume = self.settings.layout == Layout::DatabaseMount
                && self.has_database(name)
                && error.contains("Put the whole data directory on that volume first");
            require(!needs_one_volume, "the volume must be mounted elsewhere")?;
            return Ok(false);
        }
        for learner in learners {
            self.member(learner).is_retired = true;
        }
        // A history that never served has archived nothing, so the archive has an earlier one's data.
        let is_foreign = self.settings.archive
            && !self.has_database(name)
            && !self.history(self.members[&name].history()).has_own_writes();
        self.begin_restored_history(name, peers, choice.is_some() || is_foreign);
        let member = self.member(name);
        member.config.peers.clear();
        (member.contents.restored, member.contents.established) = (true, true);
        self.launch(name)?;
        Ok(true)
    }

    /// Runs `varveutl repair-members` while the cluster is down.
    fn repair_members(&mut self, name: Name, peers: &[Name], words: &[String]) -> Result<()> {
        self.stop_all(peers, Shutdown::Kill)?;
        self.take_over_disk(name)?;
        let result = run(Command::new(self.programs.server.utl()).args(&words[1..]));
        let result = result.map_err(|error| error.to_string());
        self.log(format_args!("   {result:?}"));
        self.launch_all(peers)
    }

    /// Records that the member's own data has become a cluster of one.
    fn begin_restored_history(&mut self, name: Name, peers: &[Name], is_guessed: bool) {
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
        // Nothing is promised about data that is recovered from a corrupt database, or from a timeline that was guessed.
        let is_unknown = member.contents.harm.database || is_guessed;
        member.contents = Contents::empty(history, address);
        (member.config.joins, member.config.force, member.forcing) = (false, false, None);
        self.history(history).diverged |= is_unknown;
    }
}
