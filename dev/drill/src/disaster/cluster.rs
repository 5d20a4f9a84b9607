//! Three members that run from the production checklist's configuration file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use varve_testkit::{CLIENT_PORT, PEER_PORT, Process, try_wait_for};

use super::{Check, Plan};
use crate::advice::fatal_message;
use crate::api::{Api, ROOT, items, number};
use crate::disk::{Disk, mount_tmpfs};
use crate::plan::Layout;
use crate::programs::{Server, run};

pub(super) const MEMBERS: [usize; 3] = [0, 1, 2];
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const CHECKLIST: &str = include_str!("../../../../docs/guide/src/production.md");
/// The drill's client has no TLS.
const PLAIN_PORT: u16 = PEER_PORT + 1;

/// A member's index is its place in the cluster, which a replacement takes over.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) server: Server,
    pub(super) logs: PathBuf,
    /// For the archive, snapshots and copies.
    pub(super) scratch: PathBuf,
    /// For files that are not sources.
    pub(super) temp: PathBuf,
    pub(super) archive: Option<PathBuf>,
    pub(super) archive_key: PathBuf,
    pub(super) members: Vec<Member>,
    /// The read-only volume with the configuration files.
    etc: Disk,
    /// The names and addresses that no member has had.
    unused: Vec<(String, Ipv4Addr)>,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) name: String,
    host: Ipv4Addr,
    pub(super) disk: Disk,
    pub(super) config: PathBuf,
    pub(super) api: Arc<Api>,
    /// The changes to the checklist's file, other than the name and the address. An empty value removes a key.
    pub(super) settings: BTreeMap<&'static str, String>,
    process: Option<Process>,
}

impl Member {
    pub(super) fn peer_url(&self) -> String {
        format!("https://{}:{PEER_PORT}", self.host)
    }

    pub(super) fn client_url(&self) -> String {
        format!("https://{}:{CLIENT_PORT}", self.host)
    }

    /// Its entry in `--initial-cluster`.
    pub(super) fn entry(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }
}

pub(super) fn others(at: usize) -> Vec<usize> {
    MEMBERS.into_iter().filter(|other| *other != at).collect()
}

fn api_at(host: Ipv4Addr) -> Arc<Api> {
    Arc::new(Api::new((host, PLAIN_PORT).into()))
}

/// The checklist's file, with `settings` in place of its own values or after them.
fn config_file(mut settings: BTreeMap<&str, String>) -> Result<String> {
    let block = CHECKLIST
        .split("```")
        .find_map(|it| it.strip_prefix("yaml\n"));
    for line in block
        .context("the checklist has no configuration file")?
        .lines()
    {
        let (key, value) = line
            .split_once(": ")
            .context("the checklist has a nested key")?;
        settings.entry(key).or_insert_with(|| value.to_owned());
    }
    settings.retain(|_, value| !value.is_empty());
    let lines = settings
        .iter()
        .map(|(key, value)| [key, ": ", value, "\n"].concat());
    Ok(lines.collect())
}

impl Cluster {
    pub(super) fn create(plan: &Plan, server: &Server, logs: &Path, layers: &Path) -> Result<Self> {
        run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        let mounts = logs.join("mnt");
        mount_tmpfs(&mounts)?;
        let disk = |name: &str, layout| {
            Disk::create(mounts.join(name), layout, false, Some(&layers.join(name)))
        };
        let etc = Disk::create(mounts.join("etc"), Layout::Plain, false, None)?;
        let scratch = disk("scratch", Layout::Plain)?.root;
        let (tls, archive_key) = (etc.root.join("tls"), etc.root.join("archive.key"));
        let changes: usize = plan.disasters.iter().map(|it| it.changes.len()).sum();
        let machines = ('a'..='z').zip(11..).take(MEMBERS.len() + changes);
        let mut unused: Vec<_> = machines
            .map(|(name, last)| (name.to_string(), Ipv4Addr::new(127, 0, 0, last)))
            .collect();
        // A member can move to any address. Connections between loopback addresses come from 127.0.0.1.
        let hosts: Vec<_> = unused.iter().map(|(_, host)| host.to_string()).collect();
        let certificate =
            |(name, _): &(String, _)| format!("--member={name}={},127.0.0.1", hosts.join(","));
        run(Command::new(server.utl())
            .args(["certs", "create", "--client", ROOT])
            .arg(&tls)
            .args(unused.iter().map(certificate)))?;
        run(Command::new(server.utl())
            .args(["archive", "keygen"])
            .arg(&archive_key))?;
        let archive = scratch.join("archive");
        fs::create_dir(&archive)?;

        let text = |path: &Path| path.display().to_string();
        let only_if = |is_set: bool, value: String| if is_set { value } else { String::new() };
        let mut members = Vec::new();
        for (at, (name, host)) in unused.drain(..MEMBERS.len()).enumerate() {
            let disk = disk(&format!("disk-{at}"), plan.layouts[at])?;
            let settings = [
                ("data-dir", text(&disk.data)),
                ("certs-dir", text(&tls)),
                (
                    "archive",
                    only_if(plan.has_archive, format!("file://{}", text(&archive))),
                ),
                (
                    "archive-key-file",
                    only_if(plan.has_archive, text(&archive_key)),
                ),
                ("wal-dir", only_if(disk.has_separate_wal(), text(&disk.wal))),
                ("backend", only_if(plan.lsm[at], "lsm".into())),
                // The archive can share its disk with the members, and leaves room for their quota.
                ("quota-backend-bytes", "1073741824".into()),
                // These only make a run faster.
                ("archive-lag", only_if(plan.has_archive, "300ms".into())),
                ("election-timeout", "500".into()),
                ("bcrypt-cost", "4".into()),
                ("strict-reconfig-check", "false".into()),
            ];
            members.push(Member {
                name,
                host,
                disk,
                config: etc.root.join(format!("member-{at}.yml")),
                api: api_at(host),
                settings: settings.into(),
                process: None,
            });
        }
        let mut cluster = Self {
            server: server.clone(),
            logs: logs.to_owned(),
            scratch,
            temp: disk("temp", Layout::Plain)?.root,
            archive: plan.has_archive.then_some(archive),
            archive_key,
            members,
            etc,
            unused,
        };
        for at in MEMBERS {
            cluster.configure(at, [("initial-cluster", cluster.voters())])?;
        }
        Ok(cluster)
    }

    /// Changes a member's configuration file.
    pub(super) fn configure(
        &mut self,
        at: usize,
        changes: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Result<()> {
        let member = &mut self.members[at];
        member.settings.extend(changes);
        let (mut settings, host) = (member.settings.clone(), member.host);
        settings.extend([
            ("name", member.name.clone()),
            ("advertise-host", format!("{host}:{CLIENT_PORT}")),
            (
                "listen-client-urls",
                format!("{},http://{host}:{PLAIN_PORT}", member.client_url()),
            ),
        ]);
        self.etc.clear_faults()?;
        fs::write(&member.config, config_file(settings)?)?;
        self.etc.make_read_only()
    }

    /// Gives a member an address that none has had, from its next start on. Also returns an unused name.
    pub(super) fn readdress(&mut self, at: usize) -> Result<String> {
        let (name, host) = self.unused.remove(0);
        let member = &mut self.members[at];
        (member.host, member.api) = (host, api_at(host));
        self.configure(at, [])?;
        Ok(name)
    }

    /// The current members, in the syntax of `--initial-cluster`.
    pub(super) fn voters(&self) -> String {
        let mut entries: Vec<_> = self.members.iter().map(Member::entry).collect();
        entries.sort();
        entries.join(",")
    }

    pub(super) fn name(&self, at: usize) -> &str {
        &self.members[at].name
    }

    pub(super) fn api(&self, at: usize) -> &Api {
        &self.members[at].api
    }

    /// Does nothing if the member is running.
    pub(super) fn start(&mut self, at: usize) -> Result<()> {
        if self.exit(at)?.is_some() {
            println!("starting {}", self.name(at));
            let (member, mut command) = (&mut self.members[at], Command::new(&self.server.path));
            command.arg("--config-file").arg(&member.config);
            let log = self.logs.join(format!("{}.log", member.name));
            member.process = Some(Process::spawn(&mut command, log)?);
        }
        Ok(())
    }

    pub(super) fn kill(&mut self, members: &[usize]) -> Result<()> {
        for at in members {
            if let Some(mut process) = self.members[*at].process.take() {
                println!("killing {}", self.name(*at));
                process.kill()?;
            }
        }
        Ok(())
    }

    /// Why the member is not running.
    fn exit(&mut self, at: usize) -> Result<Option<String>> {
        let Some(process) = &mut self.members[at].process else {
            return Ok(Some("it was stopped".to_owned()));
        };
        Ok(process.try_wait()?.map(|status| {
            let message = fatal_message(&process.output()).unwrap_or_default();
            format!("{status}: {message}")
        }))
    }

    /// Sends a write that goes through the Raft log and changes nothing. Returns the response's header.
    pub(super) fn probe(&self, at: usize) -> Result<Value> {
        let request = json!({"key": "AA=="});
        Ok(self
            .api(at)
            .call("kv/deleterange", &request, PROBE_TIMEOUT)?["header"]
            .take())
    }

    /// Polls until `ready` succeeds for a member that must keep running.
    pub(super) fn await_member<T>(
        &mut self,
        at: usize,
        what: &str,
        ready: impl Fn(&Self) -> Result<T>,
    ) -> Result<T> {
        let mut cause = String::new();
        let result = try_wait_for(DEADLINE, || match ready(self) {
            Ok(value) => Some(Some(value)),
            Err(error) => {
                let exit = self
                    .exit(at)
                    .unwrap_or_else(|error| Some(error.to_string()));
                cause = exit.clone().unwrap_or_else(|| error.to_string());
                exit.map(|_| None)
            }
        });
        let failure =
            || Check::Procedure.violated(format!("{} does not {what}: {cause}", self.name(at)));
        result.flatten().ok_or_else(failure)
    }

    pub(super) fn list_members(&self, via: usize) -> Result<Vec<Value>> {
        let list = self
            .api(via)
            .call("cluster/member/list", &json!({}), PROBE_TIMEOUT)?;
        Ok(items(&list["members"]).to_vec())
    }

    /// Waits until each of `members` acknowledges a write, and has the current members as its voters. Returns the headers.
    pub(super) fn await_service(&mut self, members: &[usize]) -> Result<Vec<Value>> {
        let serves = |cluster: &Self, at| {
            let (header, list) = (cluster.probe(at)?, cluster.list_members(at)?);
            let voters = list.iter().filter(|it| it["isLearner"] != true);
            let urls = voters.filter_map(|it| Some(it["peerURLs"][0].as_str()?.to_owned()));
            let expected: BTreeSet<_> = cluster.members.iter().map(Member::peer_url).collect();
            ensure!(
                list.len() == MEMBERS.len() && expected == urls.collect::<BTreeSet<_>>(),
                "its members are {list:?}"
            );
            Ok(header)
        };
        let wait = |at: &usize| self.await_member(*at, "serve", |cluster| serves(cluster, *at));
        members.iter().map(wait).collect()
    }

    /// Starts the recovered member unless it runs, and waits until it can tell its peers what it has.
    pub(super) fn start_recovered(&mut self, at: usize) -> Result<()> {
        self.start(at)?;
        self.await_member(at, "wait for its peers", |cluster| {
            let output = cluster.members[at].process.as_ref().map(Process::output);
            ensure!(
                output.is_some_and(|it| it.contains("waiting for its peers")),
                "it has not logged that"
            );
            Ok(())
        })
    }

    /// The one of `members` that leads.
    pub(super) fn leader(&mut self, members: &[usize]) -> Result<usize> {
        self.await_member(members[0], "have a leader", |cluster| {
            let leads = |at: &usize| {
                let status = cluster
                    .api(*at)
                    .call("maintenance/status", &json!({}), DEADLINE);
                status.is_ok_and(|it| it["leader"] == it["header"]["member_id"])
            };
            members
                .iter()
                .copied()
                .find(leads)
                .context("no member leads")
        })
    }

    pub(super) fn make_leader(&mut self, at: usize) -> Result<()> {
        let (id, leader) = (self.await_service(&[at])?.remove(0), self.leader(&MEMBERS)?);
        let request = json!({"targetID": number(&id["member_id"]).to_string()});
        self.api(leader)
            .call("maintenance/transfer-leadership", &request, DEADLINE)?;
        self.leader(&[at]).map(drop)
    }
}
