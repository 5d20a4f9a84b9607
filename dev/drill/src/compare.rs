//! Sends one sequence of requests to Varve, to etcd and to a mixed cluster, and compares the results: check 10.
//!
//! The seed's two lowest bits decide which side of the mixed cluster receives the requests and which leads. The state
//! that is compared is the keys, leases, logins, buckets and v2 store of all four members.

mod audit;
mod buckets;
mod differences;
mod node;
mod response;
mod watches;

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use varve_testkit::try_wait_for;

use self::differences::Exchange;
use self::node::{DEADLINE, Node};
use self::response::Response;
use self::watches::Watch;
use crate::disk::mount_tmpfs;
use crate::finding::{Finding, Outcome, Symptom};
use crate::plan::{Bug, Mixed, Plan, Step};
use crate::programs::{Programs, Version, run as run_command};
use crate::requests::{Body, Form, PASSWORDS, Request, User};

/// The positions of the members. The first three get the requests, and the last two form the mixed cluster.
const VARVE: usize = 0;
const ETCD: usize = 1;
const MIXED: usize = 2;
const MIXED_PEER: usize = 3;
const MAX_OPEN_WATCHES: usize = 8;
/// No response shows the keys of [`MIXED_PEER`], and later requests can erase a difference.
const AUDIT_PERIOD: usize = 25;

/// The error that ends a comparison with a finding.
#[derive(Debug)]
struct Found(Symptom, String);

impl Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1)
    }
}

impl std::error::Error for Found {}

#[derive(Debug)]
struct Comparison {
    nodes: [Node; 4],
    etcd: Version,
    may_defragment: bool,
    dump: PathBuf,
    bug: Option<Bug>,
    watches: Vec<Watch>,
    step: usize,
    /// The first differing response to each method. The run continues while the state is equal.
    differences: BTreeMap<String, Finding>,
    omitted: usize,
    has_alarm: bool,
    is_swapped: bool,
}

/// Must run in separate namespaces, which also clean up after it.
pub(crate) fn run(plan: &Plan, mixed: Mixed, programs: &Programs, dir: &Path) -> Result<Outcome> {
    mount_tmpfs(&dir.join("mnt"))?;
    run_command(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let (varve, etcd) = (
        &programs.server,
        programs.etcd.as_ref().context("a comparison needs etcd")?,
    );
    let mut nodes = [
        Node::new("varve", varve, dir)?,
        Node::new("etcd", etcd, dir)?,
        Node::new("mixed-varve", varve, dir)?,
        Node::new("mixed-etcd", etcd, dir)?,
    ];
    let both = format!(
        "{},{}",
        nodes[MIXED].initial_cluster, nodes[MIXED_PEER].initial_cluster
    );
    nodes[MIXED].initial_cluster.clone_from(&both);
    nodes[MIXED_PEER].initial_cluster = both;
    if mixed.etcd_receives {
        nodes.swap(MIXED, MIXED_PEER);
    }
    let mut comparison = Comparison {
        nodes,
        etcd: etcd.version,
        may_defragment: etcd.survives_defragmentation(),
        dump: programs.dump.clone(),
        bug: plan.settings.bug,
        watches: Vec::new(),
        step: 0,
        differences: BTreeMap::new(),
        omitted: 0,
        has_alarm: false,
        is_swapped: false,
    };
    let result = comparison.run(plan, mixed);
    // A member that has exited explains any other error.
    let ending = comparison.check_running().and(result).err();
    let mut findings = Vec::new();
    if let Some(error) = ending {
        findings.push(comparison.finding(error.downcast()?));
    }
    let mut differences: Vec<_> = comparison.differences.into_values().collect();
    differences.sort_by_key(|finding| finding.step);
    findings.extend(differences);
    // The first finding is the verdict.
    if let Some((first, others)) = findings.split_first_mut() {
        for Finding { step, text, .. } in &*others {
            write!(first.text, "\nAlso at step {step}: {text}")?;
        }
    }
    Ok(Outcome {
        findings,
        ..Outcome::default()
    })
}

fn changes_logins(method: &str) -> bool {
    matches!(
        method,
        "AuthEnable" | "AuthDisable" | "UserAdd" | "UserDelete" | "UserChangePassword"
    )
}

impl Comparison {
    fn run(&mut self, plan: &Plan, mixed: Mixed) -> Result<()> {
        self.start_all()?;
        self.prepare(mixed)?;
        for step in &plan.steps {
            let Step::Send(request) = step else {
                bail!("a comparison can only send requests");
            };
            self.step += 1;
            self.send(request)?;
            if self.step.is_multiple_of(AUDIT_PERIOD) {
                self.audit_keys()?;
            }
        }
        println!(
            "etcd did not get {} of {} requests",
            self.omitted, self.step
        );
        self.finish_watches()?;
        if self.etcd < [3, 5, 0] {
            self.store_consistent_index()?;
        }
        self.compare_state()?;
        self.swap_programs()?;
        self.compare_state()
    }

    fn start_all(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.launch(self.etcd)?;
        }
        for index in 0..self.nodes.len() {
            let serves = try_wait_for(DEADLINE, || match self.check_running() {
                Ok(()) => self.nodes[index]
                    .serves()
                    .map(|serves| serves.then_some(()))
                    .transpose(),
                Err(error) => Some(Err(error)),
            });
            let name = self.nodes[index].name;
            serves
                .ok_or_else(|| Found(Symptom::Unavailable, format!("{name} does not serve")))??;
        }
        Ok(())
    }

    /// Waits for the cluster versions, and moves the mixed cluster's leadership.
    fn prepare(&mut self, mixed: Mixed) -> Result<()> {
        for node in &mut self.nodes {
            let is_settled = try_wait_for(DEADLINE, || node.has_version(self.etcd).then_some(()));
            is_settled.with_context(|| format!("{} has no cluster version", node.name))?;
        }
        let [leader, follower] = if mixed.etcd_leads == mixed.etcd_receives {
            [MIXED, MIXED_PEER]
        } else {
            [MIXED_PEER, MIXED]
        };
        let status = self.nodes[leader].call("Status", &json!({}))?.body;
        if status["leader"] != status["header"]["member_id"] {
            let moved = self.nodes[follower].call(
                "MoveLeader",
                &json!({"targetID": status["header"]["member_id"]}),
            )?;
            ensure!(moved.is_ok(), "failed to move the leadership: {moved}");
        }
        Ok(())
    }

    fn check_running(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            let process = node.process()?;
            if let Some(status) = process.try_wait()? {
                let output = process.output();
                let line = output
                    .lines()
                    .find(|line| line.contains("panic") || line.contains("fatal"));
                bail!(Found(
                    Symptom::Crash,
                    format!(
                        "{} exited ({status}): {:.500}",
                        node.name,
                        line.unwrap_or_default()
                    )
                ));
            }
        }
        Ok(())
    }

    fn finding(&self, Found(symptom, text): Found) -> Finding {
        Finding {
            check: 10,
            symptom,
            step: self.step,
            history: 0,
            case: None,
            text: if self.is_swapped {
                format!("after each member was restarted under the other program, {text}")
            } else {
                text
            },
        }
    }

    /// Records a differing response, and ends the run if the state differs too.
    fn note_difference(&mut self, method: &str, text: String) -> Result<()> {
        let finding = self.finding(Found(Symptom::ResponseDiffers, text));
        self.differences.entry(method.to_owned()).or_insert(finding);
        self.audit()
    }

    fn send(&mut self, request: &Request) -> Result<()> {
        let (method, messages) = (request.method(), request.messages()?);
        let message = messages.first().unwrap_or(&Value::Null);
        // An outdated etcd accepts such a watcher, which makes others lose their past events.
        let is_negative = |message: &Value| {
            message["create_request"]["start_revision"]
                .as_i64()
                .unwrap_or_default()
                < 0
        };
        let breaks_etcd = differences::is_outdated(self.etcd) && messages.iter().any(is_negative);
        if breaks_etcd || !self.can_compare(method, message)? {
            self.omitted += 1;
            return Ok(());
        }
        // A compaction would race with the watchers that are catching up.
        if method == "Compact" || self.watches.len() == MAX_OPEN_WATCHES {
            self.finish_watches()?;
        }
        if method == "Watch" && !message.is_null() {
            self.watches
                .push(Watch::open(self.step, request, &mut self.nodes[..=MIXED])?);
            return Ok(());
        }
        if matches!(method, "LeaseTimeToLive" | "LeaseKeepAlive") {
            // The leader responds to these, even before it has applied what the receiving member has.
            self.nodes[MIXED_PEER].catch_up()?;
        }
        let varve = if self.bug == Some(Bug::IgnoresDeletes) && method == "DeleteRange" {
            Response::default()
        } else {
            self.nodes[VARVE].send(request)?
        };
        let exchange = Exchange {
            request,
            message,
            varve: &varve,
            etcd: self.etcd,
            has_alarm: self.has_alarm,
        };
        let mut responses = vec![(VARVE, varve.clone())];
        for index in [ETCD, MIXED] {
            if !(self.nodes[index].server.is_etcd && exchange.is_skipped()) {
                responses.push((index, self.nodes[index].send(request)?));
            }
        }
        self.check_running()?;
        self.omitted += usize::from(exchange.is_skipped());
        self.clean_up(method, message, &responses)?;
        if method == "Alarm" {
            let alarms = self.nodes[VARVE].call("Alarm", &json!({}))?;
            self.has_alarm = !alarms.body["alarms"].is_null();
        }
        if let Some(text) = self.difference(&exchange, &responses) {
            self.note_difference(method, text)?;
        } else if varve.is_ok() && changes_logins(method) {
            self.audit_logins()?;
        }
        Ok(())
    }

    /// Whether the request's effect is the same on any two clusters of one program, and leaves them available.
    fn can_compare(&mut self, method: &str, message: &Value) -> Result<bool> {
        Ok(match method {
            "V2" => self.etcd < [3, 6, 0],
            "Defragment" => self.may_defragment,
            _ if message.is_null() => true,
            "Txn" => !differences::may_shrink_below_limit(message),
            // The drill could no longer log in as root.
            "UserAdd" | "UserChangePassword" if message["name"] == "root" => {
                PASSWORDS.iter().any(|known| message["password"] == *known)
                    && message["hashedPassword"].is_null()
                    && message["options"]["no_password"].is_null()
            }
            // In a longer list, the order of equal keys depends on the Go release.
            "RoleGrantPermission" if differences::is_outdated(self.etcd) => {
                let role = self.nodes[VARVE].call("RoleGet", &json!({"role": message["name"]}))?;
                // For root, the response has one fixed permission instead of the stored list.
                message["name"] != "root" && role.body["perm"].as_array().map_or(0, Vec::len) < 6
            }
            // Later releases changed the hash at a revision that recreates every key.
            "HashKV" if differences::is_outdated(self.etcd) => {
                let all = json!({"key": "AA==", "range_end": "AA==", "keys_only": true});
                let range = self.nodes[VARVE].call("Range", &all)?.body;
                let is_older = |kv: &Value| kv["create_revision"] != range["header"]["revision"];
                (range["kvs"].as_array()).is_none_or(|kvs| kvs.iter().any(is_older))
            }
            // With both alarms raised, these releases enforce only the last, and neither once one is disarmed.
            "Alarm" if self.etcd < [3, 6, 0] && message["action"] == 1 => {
                let active = self.nodes[VARVE].call("Alarm", &json!({}))?;
                let mut alarms = active.body["alarms"].as_array().into_iter().flatten();
                alarms.all(|alarm| alarm["alarm"] == message["alarm"])
            }
            // The voter would never start.
            "MemberAdd" => message["isLearner"] == true || message["peerURLs"].is_null(),
            // An outdated follower or leader loses the token, and the call times out.
            "MemberPromote" => !differences::is_outdated(self.etcd),
            // The cluster version would change at an unknown time.
            "Downgrade" => {
                message["action"] != 1
                    || !message["version"].as_str().is_some_and(|version| {
                        version.starts_with(&format!("3.{}", self.etcd[1] - 1))
                    })
            }
            // etcd would grant a lease with a random ID.
            "Proclaim" | "Resign" => {
                message["leader"].is_null() || !message["leader"]["lease"].is_null()
            }
            // Without a lease, the key has a random name. Behind another key, the call waits.
            "Lock" | "Campaign" => {
                let name = message["name"].as_str().unwrap_or_default();
                let [key, end] =
                    ['/', '0'].map(|last| BASE64_STANDARD.encode(format!("{name}{last}")));
                let queue =
                    self.nodes[VARVE].call("Range", &json!({"key": key, "range_end": end}))?;
                let own = format!("{name}/{}", message["lease"]);
                let mut keys = queue.body["kvs"].as_array().into_iter().flatten();
                !message["lease"].is_null()
                    && !name.contains('\\')
                    && keys.all(|kv| kv["key"] == own)
            }
            _ => true,
        })
    }

    fn difference(
        &self,
        exchange: &Exchange<'_>,
        responses: &[(usize, Response)],
    ) -> Option<String> {
        let method = exchange.request.method();
        // These depend on the number of members, or on which one leads.
        let is_local = matches!(method, "MoveLeader" | "V2");
        let expected = exchange.comparable(exchange.varve);
        for (index, response) in responses
            .iter()
            .filter(|(index, _)| *index != MIXED || !is_local)
        {
            let found = exchange.comparable(response);
            if found != expected {
                let name = self.nodes[*index].name;
                return Some(format!(
                    "the responses to {method} differ:\n  varve: {expected}\n  {name}: {found}"
                ));
            }
        }
        None
    }

    /// Undoes effects that depend on chance or time.
    fn clean_up(
        &mut self,
        method: &str,
        message: &Value,
        responses: &[(usize, Response)],
    ) -> Result<()> {
        for (index, response) in responses.iter().filter(|(_, response)| response.is_ok()) {
            let node = &mut self.nodes[*index];
            match method {
                "LeaseGrant" if message["ID"].is_null() || message["TTL"].as_i64() < Some(1000) => {
                    node.call("LeaseRevoke", &json!({"ID": response.body["ID"]}))?;
                }
                "MemberAdd" => {
                    node.call(
                        "MemberRemove",
                        &json!({"ID": response.body["member"]["ID"]}),
                    )?;
                    // etcd derives the ID from the URLs and the second, and rejects a removed ID.
                    std::thread::sleep(Duration::from_secs(node.server.is_etcd.into()));
                }
                _ if changes_logins(method) => {
                    self.nodes.iter_mut().for_each(Node::log_out);
                    self.nodes[MIXED_PEER].catch_up()?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn finish_watches(&mut self) -> Result<()> {
        let began = Instant::now();
        for watch in std::mem::take(&mut self.watches) {
            let (step, request) = (watch.step, watch.request.clone());
            let message = request.messages()?.swap_remove(0);
            let compare = |responses: &[Response]| {
                let exchange = Exchange {
                    request: &request,
                    message: &message,
                    varve: &responses[VARVE],
                    etcd: self.etcd,
                    has_alarm: self.has_alarm,
                };
                let responses: Vec<_> = responses.iter().cloned().enumerate().collect();
                self.difference(&exchange, &responses)
            };
            let responses = watch.finish(began, |responses| compare(responses).is_none())?;
            if let Some(text) = compare(&responses) {
                self.note_difference("Watch", format!("for the stream of step {step}, {text}"))?;
            }
        }
        Ok(())
    }

    /// etcd 3.4 stores the index only when keys, users or roles change. A restart applies the later entries again, and
    /// one that was rejected can then succeed. This adds a role, because alarms reject puts.
    fn store_consistent_index(&mut self) -> Result<()> {
        for node in &mut self.nodes[..=MIXED] {
            let response = node.call("RoleAdd", &json!({"name": "last"}))?;
            ensure!(
                response.is_ok(),
                "failed to add a role on {}: {response}",
                node.name
            );
        }
        Ok(())
    }

    /// The members commit their databases and finish compactions in the background, so this waits for them to agree.
    fn compare_state(&mut self) -> Result<()> {
        self.audit()?;
        // This commits the databases. Otherwise, they could agree because both lack the last requests.
        for node in &mut self.nodes {
            let response = node.call("Hash", &json!({}))?;
            ensure!(response.is_ok(), "failed to hash {}: {response}", node.name);
        }
        for pair in [[VARVE, ETCD], [MIXED, MIXED_PEER], [MIXED, ETCD]] {
            let (mut difference, began) = (Ok(None), Instant::now());
            try_wait_for(DEADLINE / 3, || {
                difference = buckets::difference(
                    &self.dump,
                    pair.map(|index| &self.nodes[index]),
                    self.etcd,
                );
                let agrees = matches!(difference, Ok(None));
                if !agrees {
                    // Each attempt starts many processes.
                    std::thread::sleep(began.elapsed());
                }
                agrees.then_some(())
            });
            if let Some(text) = difference? {
                bail!(Found(Symptom::StateDiffers, text));
            }
        }
        // The v2 store is not in the database.
        let target = "/v2/keys/?recursive=true&quorum=true".to_owned();
        let body = Body::V2 {
            method: "GET".to_owned(),
            target,
            form: String::new(),
        };
        let list = Request {
            user: User::Anonymous,
            form: Form::Canonical,
            body,
        };
        for pair in [[VARVE, ETCD], [MIXED, MIXED_PEER]]
            .into_iter()
            .filter(|_| self.etcd < [3, 6, 0])
        {
            let [first, second] = pair.map(|index| self.nodes[index].send(&list));
            let (mut first, mut second) = (first?, second?);
            first.normalize("V2", &Value::Null);
            second.normalize("V2", &Value::Null);
            ensure!(
                first == second,
                Found(
                    Symptom::StateDiffers,
                    format!("the v2 stores differ:\n  {first}\n  {second}")
                )
            );
        }
        self.check_panics()
    }

    /// Also finds a panic that a process has survived.
    fn check_panics(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            let output = node.process()?.output();
            if let Some(line) = output.lines().find(|line| line.contains("panicked at")) {
                bail!(Found(Symptom::Crash, format!("{}: {line:.500}", node.name)));
            }
        }
        self.check_running()
    }

    /// Starts each directory under the other program.
    fn swap_programs(&mut self) -> Result<()> {
        self.is_swapped = true;
        for node in &mut self.nodes {
            node.process()?.kill()?;
        }
        let servers = self.nodes.each_ref().map(|node| node.server.clone());
        for (node, other) in self.nodes.iter_mut().zip([ETCD, VARVE, MIXED_PEER, MIXED]) {
            node.server = servers[other].clone();
        }
        self.start_all()
    }
}
