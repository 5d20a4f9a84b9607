//! Starts, stops and swaps processes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use varve_testkit::{Process, Signal, member_args};

use super::{DEADLINE, World, require, skip};
use crate::advice;
use crate::api::Api;
use crate::clients::Endpoint;
use crate::finding::{Case, Symptom};
use crate::flags::{SCRATCH, remove_unusable};
use crate::member::{Harms, Member, Program, Running};
use crate::model::{Role, Source};
use crate::plan::{Bug, File, Name, Shutdown};
use crate::programs::{Server, run};
use crate::record::Writes;

/// As a service manager does, the drill kills a process that has not exited this long after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

impl World {
    /// Starts or resumes a member, and gives it time to serve or exit.
    pub(super) fn start(&mut self, name: Name) -> Result<()> {
        self.launch(name)?;
        self.settle(&[name]).map(drop)
    }

    /// Restarts a healthy member with new [`Member::step_flags`], and waits until it serves.
    pub(super) fn restart_with(
        &mut self,
        name: Name,
        flags: Vec<(&'static str, String)>,
    ) -> Result<()> {
        self.stop(name)?;
        self.member(name).step_flags = flags;
        self.launch(name)?;
        if !self.await_service(name, Instant::now() + DEADLINE)? {
            self.require_service(&[name], DEADLINE, "a healthy member was restarted")?;
        }
        Ok(())
    }

    pub(super) fn launch_all(&mut self, names: &[Name]) -> Result<()> {
        names.iter().try_for_each(|name| self.launch(*name))
    }

    pub(super) fn launch(&mut self, name: Name) -> Result<()> {
        self.reap()?;
        if let Some(running) = &mut self.member(name).running {
            running.is_frozen = false;
            return Ok(running.process.signal(Signal::CONT)?);
        }
        self.check_forgotten_force(name)?;
        let member = &self.members[&name];
        // Without a WAL, the flag has no effect.
        if member.config.force && !member.disk.files(File::Wal).is_empty() {
            self.begin_forced_history(name);
        }
        if self.left_out.is_none() {
            self.note_shared_identities(name);
        }
        self.verify_intact(name);
        if self.copies.is_none() {
            self.copies = Some(self.intact_copies());
        }
        let client = self
            .network
            .next_client_address(self.members[&name].config.address);
        let mut command = self.command(name, &format!("http://{client}"));
        *self.starts.entry(name).or_default() += 1;
        self.log(format_args!("   starting {name}: {command:?}"));
        let process = Process::spawn(&mut command, self.dir.join(format!("{name}.log")))?;
        let mut api = Api::new(client);
        if !self.is_voter(&self.members[&name]) {
            api.requires_leader = self.settings.bug != Some(Bug::WatchIgnoresLeader);
            api.reads_locally = self.settings.bug == Some(Bug::LearnerReadsLocally);
        }
        let member = self.member(name);
        let source = Source {
            name,
            history: member.history(),
            restored: member.contents.restored,
        };
        let endpoint = Endpoint::new(source, api);
        (member.last_exit, member.has_deleted_files) = (None, false);
        member.running = Some(Running {
            process,
            endpoint: endpoint.clone(),
            since: Instant::now(),
            is_frozen: false,
            is_stalled: false,
            served: Writes::new(),
        });
        self.clients.endpoints.lock().push(endpoint);
        Ok(())
    }

    /// A member whose cluster has grown since it was forced must refuse the flag. The operator then removes it.
    fn check_forgotten_force(&mut self, name: Name) -> Result<()> {
        let member = &self.members[&name];
        let record = member.disk.data.join("member/forced");
        if !member.config.force || !record.exists() {
            return Ok(());
        }
        if member.forcing.is_some() {
            // This force is deliberate. If the volume is read-only, the start fails anyway.
            drop(fs::remove_file(record));
            return Ok(());
        }
        let (history, address) = (member.history(), member.config.address);
        if self.cluster_of(name).unwrap_or_default().len() < 2 {
            return Ok(());
        }
        let is_intact = member.contents.harm == Harms::default() && !member.disk.has_fault();
        if is_intact && self.is_under_test(name) && self.voters_of(history).len() > 1 {
            let client = self.network.next_client_address(address);
            let mut command = self.command(name, &format!("http://{client}"));
            let mut process = Process::spawn(&mut command, self.dir.join(format!("{name}.log")))?;
            if (process.wait_for_output(DEADLINE, "force-new-cluster has been set since")).is_err()
            {
                let text = format!("{name} does not refuse a forgotten --force-new-cluster");
                self.report(1, Symptom::WrongMembership, history, text);
            }
            process.kill()?;
        }
        self.member(name).config.force = false;
        Ok(())
    }

    fn begin_forced_history(&mut self, name: Name) {
        for other in self.cluster_of(name).unwrap_or_default() {
            self.member(other).is_retired = other != name;
        }
        let clients = self.clients.clone();
        let member = self.member(name);
        let contents = &mut member.contents;
        contents.extent.history =
            clients
                .model
                .lock()
                .force(&contents.extent, contents.listed_at, member.config.address);
        contents.last_read = None;
        member.forcing.get_or_insert(true);
        let (history, harm) = (member.history(), member.contents.harm);
        if harm != Harms::default() {
            self.history(history).harmed.insert(name);
        }
    }

    /// Marks the histories that have the same token as this member's, and can exchange messages with it.
    fn note_shared_identities(&self, name: Name) {
        let member = &self.members[&name];
        let mut model = self.clients.model.lock();
        for other in self
            .members
            .values()
            .filter(|other| other.running.is_some())
        {
            let ids = [member.history(), other.history()];
            if let Ok([ours, theirs]) = model.histories.get_disjoint_mut(ids)
                && ours.token == theirs.token
                && (ours.contacts.contains(&other.config.address)
                    || theirs.contacts.contains(&member.config.address))
            {
                ours.cases.insert(Case::SharedIdentity);
                theirs.cases.insert(Case::SharedIdentity);
            }
        }
    }

    pub(super) fn server(&self, member: &Member) -> &Server {
        match member.config.program {
            Program::Etcd => self.programs.etcd.as_ref(),
            Program::Previous => self.programs.previous.as_ref(),
            Program::Server => None,
        }
        .unwrap_or(&self.programs.server)
    }

    pub(super) fn initial_cluster(&self, name: Name) -> String {
        let config = &self.members[&name].config;
        let mut entries = config.peers.clone();
        entries.push((config.name.clone(), self.peer_url(name)));
        entries.sort();
        let entries: Vec<_> = entries
            .iter()
            .map(|(name, url)| format!("{name}={url}"))
            .collect();
        entries.join(",")
    }

    pub(super) fn command(&self, name: Name, client_url: &str) -> Command {
        let (member, settings) = (&self.members[&name], &self.settings);
        let (config, disk) = (&member.config, &member.disk);
        let server = self.server(member);
        let file = |name: &str| self.dir.join("mnt").join(name).display().to_string();
        let version = config.version.map(|minor| format!("3.{minor}"));
        let (on, tls) = (|| "true".to_owned(), settings.peer_tls);
        let planned = [
            (
                true,
                "listen-peer-urls",
                self.network.listen_url(config.address),
            ),
            (true, "initial-cluster", self.initial_cluster(name)),
            (true, "initial-cluster-token", config.token.clone()),
            (true, "election-timeout", "500".into()),
            (true, "bcrypt-cost", "4".into()),
            (true, "strict-reconfig-check", "false".into()),
            (config.joins, "initial-cluster-state", "existing".into()),
            (config.force, "force-new-cluster", on()),
            (config.auto_rejoin, "auto-rejoin", on()),
            (
                version.is_some(),
                "compat-version",
                version.unwrap_or_default(),
            ),
            (
                disk.has_separate_wal(),
                "wal-dir",
                disk.wal.display().to_string(),
            ),
            (tls, "peer-client-cert-auth", on()),
            (tls, "peer-trusted-ca-file", file("ca.pem")),
            (tls, "peer-cert-file", file("peer.pem")),
            (tls, "peer-key-file", file("peer.key")),
            (settings.serving_learners, "serve-as-learner", on()),
            (
                !settings.priorities.is_empty(),
                "leader-priority",
                settings.priority(name).to_string(),
            ),
            (
                settings.lsm && !disk.snap.join("db").exists(),
                "backend",
                "lsm".into(),
            ),
            (
                settings.archive,
                "archive",
                format!("file://{}", config.archive.display()),
            ),
            (settings.archive, "archive-lag", "1s".into()),
            (
                settings.bug == Some(Bug::NeverCompares),
                "scrub-rate",
                "0".into(),
            ),
        ];
        let mut flags: BTreeMap<_, _> = planned
            .into_iter()
            .filter_map(|(is_set, flag, value)| is_set.then_some((flag, value)))
            .collect();
        let starts = self.starts.get(&name).copied().unwrap_or_default();
        // etcd's members diverge unless their limits are always equal. A member that joins exits if its limit is too low.
        let roles = self.history(member.history()).members.clone();
        let joins_learners =
            disk.files(File::Wal).is_empty() && roles.values().any(|role| *role == Role::Learner);
        for (flag, value) in settings
            .flags
            .at(name, starts, server.is_etcd || joins_learners)
        {
            flags.insert(flag, value.replace(SCRATCH, &file(&name.to_string())));
        }
        flags.extend(member.step_flags.iter().cloned());
        flags.retain(|flag, _| server.flags.contains(*flag));
        remove_unusable(&mut flags);
        let mut command = Command::new(&server.path);
        command
            .args(member_args(
                &config.name,
                &disk.data,
                client_url,
                &self.peer_url(name),
            ))
            .args(
                flags
                    .iter()
                    .map(|(flag, value)| format!("--{flag}={value}")),
            )
            .args(&member.join_flags);
        command
    }

    pub(super) fn stop(&mut self, name: Name) -> Result<()> {
        self.stop_all(&[name], Shutdown::Term)
    }

    pub(super) fn stop_all(&mut self, names: &[Name], how: Shutdown) -> Result<()> {
        self.reap()?;
        // Followers go first, because a leader would try to hand over to a member that is stopping too.
        let mut names = names.to_vec();
        if how == Shutdown::Term && names.len() > 1 {
            names.sort_by_cached_key(|name| self.is_leader(*name));
        }
        for name in names {
            let Some(running) = &mut self.member(name).running else {
                continue;
            };
            let is_clean = how == Shutdown::Term
                && !running.is_frozen
                && running.process.stop(STOP_TIMEOUT).is_ok();
            let status = running.process.kill()?;
            let symptom = advice::stop_symptom(status, &running.process.output());
            self.report_exit(name, status, symptom);
            // A process that has failed meanwhile has not flushed its files.
            let has_failed = status.code().is_some_and(|code| code != 0 && code < 128);
            self.forget_process(name, is_clean && !has_failed);
        }
        Ok(())
    }

    /// Notices the processes that have exited by themselves.
    pub(super) fn reap(&mut self) -> Result<()> {
        for name in self.select(|_| true) {
            let member = self.member(name);
            if let Some(running) = &mut member.running
                && let Some(status) = running.process.try_wait()?
            {
                let output = running.process.output();
                let message = advice::fatal_message(&output).unwrap_or_default();
                let symptom = advice::exit_symptom(status, &output);
                member.last_exit = Some((status, output));
                self.report_exit(name, status, symptom);
                self.verify_refused(name, &message);
                self.forget_process(name, false);
                self.log(format_args!("   {name} exited ({status}): {message}"));
            }
        }
        Ok(())
    }

    fn report_exit(&self, name: Name, status: ExitStatus, symptom: Option<Symptom>) {
        let member = &self.members[&name];
        let may_have_bad_file = member.has_deleted_files
            || member.disk.has_fault()
            || member.contents.harm != Harms::default();
        let is_bus_error = status.signal() == Some(Signal::BUS.as_raw());
        if let Some(symptom) =
            symptom.or((is_bus_error && !may_have_bad_file).then_some(Symptom::Crash))
            && member.config.program == Program::Server
            && !self.programs.server.is_etcd
        {
            let text = format!("{name} panicked, crashed or exited without a message ({status})");
            self.report(5, symptom, member.history(), text);
        }
    }

    fn forget_process(&mut self, name: Name, is_clean: bool) {
        self.clients
            .endpoints
            .lock()
            .retain(|endpoint| endpoint.source.name != name);
        let horizon = self.clients.model.lock().horizon();
        let member = self.member(name);
        if let Some(running) = member.running.take()
            && is_clean
            && !member.has_deleted_files
            && !member.disk.has_fault()
        {
            member.contents.record_stop(running.served);
        }
        member.contents.extent.horizon = horizon;
        member.contents.killed = !is_clean;
    }

    pub(super) fn endpoint(&self, name: Name) -> Result<Arc<Endpoint>> {
        let running = self.members[&name]
            .running
            .as_ref()
            .filter(|running| !running.is_frozen);
        let running = running.ok_or_else(|| skip(format_args!("{name} is not running")))?;
        Ok(running.endpoint.clone())
    }

    pub(super) fn freeze(&mut self, name: Name) -> Result<()> {
        let running = self.member(name).running.as_mut();
        let running = running.ok_or_else(|| skip(format_args!("{name} is not running")))?;
        running.is_frozen = true;
        Ok(running.process.signal(Signal::STOP)?)
    }

    pub(super) fn upgrade(&mut self, name: Name) -> Result<()> {
        require(
            self.members[&name].config.program == Program::Previous,
            "it does not run the previous release",
        )?;
        self.stop(name)?;
        self.member(name).config.program = Program::Server;
        self.start(name)
    }

    pub(super) fn swap(&mut self, name: Name) -> Result<()> {
        require(self.programs.etcd.is_some(), "--no-etcd is set")?;
        let member = self.active(name)?;
        require(
            member.config.version.is_none(),
            "the cluster is older than etcd",
        )?;
        // etcd does not verify its database.
        require(
            member.contents.is_intact() && !member.disk.has_fault() && member.forcing.is_none(),
            "only an intact directory is swapped",
        )?;
        let (program, engine) = match member.config.program {
            Program::Etcd => (Program::Server, "lsm"),
            _ => (Program::Etcd, "btree"),
        };
        self.stop(name)?;
        self.convert(name, engine)?;
        let member = self.member(name);
        member.config.program = program;
        member.contents.checksummed = false;
        self.start(name)
    }

    /// Converts a stopped member's database, if the plan uses the `lsm` engine.
    pub(super) fn convert(&mut self, name: Name, engine: &str) -> Result<()> {
        let (server, disk) = (&self.programs.server, &self.members[&name].disk);
        if self.settings.lsm
            && !server.is_etcd
            && fs::exists(disk.snap.join("db"))? != (engine == "btree")
        {
            self.copies = None;
            run(Command::new(&server.path)
                .args(["convert", "--to", engine])
                .arg(&disk.data))
            .map_err(skip)?;
        }
        Ok(())
    }
}
