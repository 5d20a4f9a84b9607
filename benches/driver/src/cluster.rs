//! The launcher: clusters of Varve or etcd processes on loopback.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use varve_testkit::{PEER_PORT, Process, TIMEOUT, is_healthy, member_args, try_wait_for};

use crate::api::Api;
use crate::args::Args;
use crate::programs::{Program, script};

/// The port for clients with TLS. The driver itself always uses the plaintext port.
const TLS_PORT: u16 = 17382;
const QUOTA_BYTES: u64 = 64 << 30;

/// Retries `attempt` until it succeeds, or returns its last error after [`TIMEOUT`].
pub(crate) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    try_wait_for(TIMEOUT, || attempt().ok()).map_or_else(attempt, Ok)
}

/// A temporary directory. Another process deletes it when its stdin closes, so it is also deleted after Ctrl-C.
pub(crate) struct WorkDir(String, Child);

impl WorkDir {
    pub(crate) fn new(args: &Args) -> Result<Self> {
        let parent = args.text("--dir")?;
        std::fs::create_dir_all(parent).context(format!("failed to create {parent}"))?;
        let kind = Program::new("stat").args(["-fc%T", parent]).output()?;
        let is_ram = matches!(kind.trim(), "tmpfs" | "ramfs");
        ensure!(!is_ram, "{parent} is a RAM disk, where fsync costs nothing");
        let path = tempfile::tempdir_in(parent)?.keep().display().to_string();
        let mut cleaner = Command::new("sh");
        cleaner.args(["-c", r#"read _; sleep 0.1; rm -rf "$0""#, &path]);
        cleaner.stdin(Stdio::piped()).process_group(0);
        Ok(Self(path, cleaner.spawn()?))
    }

    pub(crate) fn join(&self, name: &str) -> String {
        format!("{}/{name}", self.0)
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        drop(self.1.wait());
    }
}

pub(crate) struct Member {
    pub(crate) api: Api,
    pub(crate) data: String,
    /// The command line of the next start. A repeated flag overrides the earlier one.
    pub(crate) program: Program,
    process: Option<Process>,
}

impl Member {
    pub(crate) fn add_flags(&mut self, flags: impl AsRef<str>) {
        self.program = self.program.with(flags);
    }

    /// Starts the process without waiting for it.
    pub(crate) fn spawn(&mut self) -> Result<()> {
        let log = format!("{}.log", self.data);
        self.process = Some(Process::spawn(&mut self.program.command(), log)?);
        Ok(())
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the member was started")
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().expect("the member was started").id()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        matches!(self.process().try_wait(), Ok(None))
    }

    /// Fails with the end of the log if the member exits first.
    pub(crate) fn wait_until(&mut self, mut ready: impl FnMut(Api) -> bool) -> Result<()> {
        let (api, process) = (self.api, self.process());
        let result = process.wait_until(5 * TIMEOUT, |_| ready(api));
        result.with_context(|| format!("failed to wait for a member\n{}", process.log_tail()))
    }

    /// Delays each sync call. The first call must precede the start.
    pub(crate) fn set_sync_delay(&mut self, delay: Duration) -> Result<()> {
        let file = format!("{}.delay", self.data);
        if !std::fs::exists(&file)? {
            self.program = self.program.under(&script("slow_fsync").args([&file]));
        }
        Ok(std::fs::write(file, delay.as_secs_f64().to_string())?)
    }

    fn peer_url(&self) -> String {
        format!("http://{}:{PEER_PORT}", self.api.0)
    }
}

/// Dropping a cluster kills its members and deletes their data.
pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    server: Program,
    /// Credentials for `varve-bench`.
    pub(crate) client_flags: Vec<String>,
    has_tls: bool,
    pub(crate) dir: WorkDir,
}

impl Cluster {
    /// Prepares a cluster whose members can be configured before [`Self::start`].
    pub(crate) fn new(args: &Args, server: &Program, size: usize) -> Result<Self> {
        ensure!(size > 0, "a cluster needs at least one member");
        let mut cluster = Self {
            members: Vec::new(),
            server: server.with_default("--quota-backend-bytes", QUOTA_BYTES),
            client_flags: Vec::new(),
            has_tls: false,
            dir: WorkDir::new(args)?,
        };
        cluster.extend(size)?;
        Ok(cluster)
    }

    pub(crate) fn running(args: &Args, server: &Program, size: usize) -> Result<Self> {
        let mut cluster = Self::new(args, server, size)?;
        cluster.start()?;
        Ok(cluster)
    }

    fn extend(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let api = Api(varve_testkit::try_loopback_address()?);
            let (data, program) = (self.dir.join(&api.0.to_string()), self.server.clone());
            self.members.push(Member {
                api,
                data,
                program,
                process: None,
            });
        }
        let entry = |member: &Member| format!("{}={}", member.api.0, member.peer_url());
        let initial = self.members.iter().map(entry).collect::<Vec<_>>().join(",");
        for member in self.members.iter_mut().rev().take(count) {
            let (name, url) = (
                member.api.0.to_string(),
                format!("http://{}", member.api.address()),
            );
            let flags = member_args(&name, member.data.as_ref(), &url, &member.peer_url());
            member.program = self.server.args(flags.iter().map(|f| f.to_string_lossy()));
            member.add_flags(format!("--initial-cluster={initial}"));
        }
        Ok(())
    }

    /// Makes `varve-bench` use mTLS with P-256 certificates. Needs OpenSSL 3.
    pub(crate) fn enable_tls(&mut self) -> Result<()> {
        let [ca, ca_key, cert, key] = &["ca", "ca-key", "cert", "key"].map(|n| self.dir.join(n));
        let hosts: Vec<_> = self.apis().iter().map(|a| format!("IP:{}", a.0)).collect();
        let request = Program::new("openssl")
            .with("req -config /dev/null -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256");
        request
            .with("-subj /CN=ca -addext basicConstraints=critical,CA:TRUE")
            .args(["-out", ca, "-keyout", ca_key])
            .output()?;
        request
            .with("-subj /CN=member -addext extendedKeyUsage=serverAuth,clientAuth")
            .with(format!("-addext subjectAltName={}", hosts.join(",")))
            .args(["-out", cert, "-keyout", key, "-CA", ca, "-CAkey", ca_key])
            .output()?;
        for Member { program, api, .. } in &mut self.members {
            let urls = format!("http://{},https://{}:{TLS_PORT}", api.address(), api.0);
            *program = program
                .args(["--client-cert-auth", "--trusted-ca-file", ca])
                .args(["--cert-file", cert, "--key-file", key])
                .args(["--listen-client-urls", &urls]);
        }
        let flags = ["--cacert", ca, "--cert", cert, "--key", key];
        self.client_flags.extend(flags.map(str::to_owned));
        self.has_tls = true;
        Ok(())
    }

    /// Starts all members at once, and waits until they serve requests.
    pub(crate) fn start(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::spawn)?;
        self.wait_until(|api| is_healthy(api.address()))
    }

    pub(crate) fn wait_until(&mut self, ready: impl Fn(Api) -> bool) -> Result<()> {
        let mut members = self.members.iter_mut();
        members.try_for_each(|member| member.wait_until(&ready))
    }

    /// Adds and starts a learner, which becomes the last member. Returns its ID.
    pub(crate) fn add_learner(&mut self) -> Result<Value> {
        self.add_learner_as(Program::clone)
    }

    /// Like [`Self::add_learner`], with a function that completes the learner's command line.
    pub(crate) fn add_learner_as(
        &mut self,
        complete: impl Fn(&Program) -> Program,
    ) -> Result<Value> {
        let (leader, index) = (self.apis()[self.leader()?], self.members.len());
        self.extend(1)?;
        let learner = &mut self.members[index];
        let request = json!({"peerURLs": [learner.peer_url()], "isLearner": true});
        // This is rejected until the voters have been connected for five seconds.
        let mut added = retry(|| leader.call("cluster/member/add", request.clone()))?;
        learner.program = complete(&learner.program);
        learner.add_flags("--initial-cluster-state=existing");
        // The learner fails to start if it fetches the member list from a member that has not applied the change.
        let applied = |api: Api| api.metric("etcd_server_proposals_applied_total");
        let wanted = leader.metric("etcd_server_proposals_committed_total")?;
        for member in &mut self.members[..index] {
            member.wait_until(|api| applied(api).is_ok_and(|index| index >= wanted))?;
        }
        self.members[index].spawn()?;
        Ok(added["member"]["ID"].take())
    }

    pub(crate) fn apis(&self) -> Vec<Api> {
        self.members.iter().map(|member| member.api).collect()
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Member::pid).collect()
    }

    pub(crate) fn leader(&self) -> Result<usize> {
        let leads = |api: &Api| api.metric("etcd_server_is_leader").is_ok_and(|v| v > 0.0);
        retry(|| self.apis().iter().position(leads).context("no leader"))
    }

    pub(crate) fn move_leader(&self, to: usize) -> Result<()> {
        retry(|| {
            let (apis, leader) = (self.apis(), self.leader()?);
            if leader != to {
                let target = json!({"targetID": apis[to].id()?});
                apis[leader].call("maintenance/transfer-leadership", target)?;
            }
            ensure!(self.leader()? == to, "failed to transfer leadership");
            Ok(())
        })
    }

    /// Waits until every member has reached the leader's current revision, and returns it.
    pub(crate) fn catch_up(&mut self) -> Result<f64> {
        let wanted = self.apis()[self.leader()?].revision()?;
        self.wait_until(|api| api.revision().is_ok_and(|revision| revision >= wanted))?;
        Ok(wanted)
    }

    /// Fails unless these members are exactly the cluster's voters, and all of them serve.
    pub(crate) fn check_voters(&self) -> Result<()> {
        let list = self.apis()[0].call("cluster/member/list", json!({"linearizable": true}))?;
        let list = list["members"].as_array().context("no member list")?;
        for api in self.apis() {
            let id = api.id()?;
            let is_voter = list.iter().any(|m| m["ID"] == id && m["isLearner"] != true);
            ensure!(is_voter && list.len() == self.members.len(), "{list:?}");
            api.read("none")?;
        }
        Ok(())
    }

    /// Completes a `varve-bench` command, so that it connects to `targets` and prints JSON.
    pub(crate) fn client(&self, bench: &Program, targets: &[Api]) -> Program {
        let url = |api: &Api| match self.has_tls.then_some(TLS_PORT) {
            Some(port) => format!("https://{}:{port}", api.0),
            None => api.address().to_string(),
        };
        let endpoints = targets.iter().map(url).collect::<Vec<_>>().join(",");
        let flags = ["--output=json", "--endpoints", &endpoints];
        bench.args(flags).args(&self.client_flags)
    }

    /// Writes `keys` keys of 8 bytes, and returns the revision once every member has it.
    pub(crate) fn fill(&mut self, bench: &Program, keys: u64, value_bytes: u64) -> Result<f64> {
        let put = bench
            .with("put --conns 10 --clients 200 --sequential-keys --seed 1 --key-size 8")
            .with(format!("--total {keys} --key-space-size {keys}"))
            .with(format!("--val-size {value_bytes}"));
        self.client(&put, &[self.apis()[self.leader()?]]).output()?;
        self.catch_up()
    }
}
