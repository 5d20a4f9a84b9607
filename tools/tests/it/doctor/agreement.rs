//! `doctor`, `top`, the reports, `history` and the console reach the same members.
use std::net::SocketAddr;
use std::path::Path;

use serde_json::Value;
use varve_server::Server;
use varve_testkit::{CLIENT_PORT, HttpRequest, Process, TIMEOUT, loopback_address, wait_for};

use super::{TOP, at};
use crate::diagnosis::{Ctl, builder};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The sorted `name` fields of the entries that have `field`.
fn names_with(entries: &Value, name: &str, field: &str) -> Vec<String> {
    let entries = entries.as_array().unwrap().iter();
    let reached = entries.filter(|it| !it[field].is_null());
    let mut names: Vec<_> = reached
        .map(|it| it[name].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}

/// Checks that every command reaches the members `reached`, and reports each of the others.
fn check_commands(ctl: &Ctl, reached: &[&str]) {
    let doctor = ctl.json(&["doctor"]);
    assert_eq!(names_with(&doctor["members"], "name", "program"), reached);
    let top = ctl.json(&TOP);
    assert_eq!(
        names_with(&top["members"], "member", "lag_entries"),
        reached
    );
    let watchers = ctl.json(&["watchers", "--cluster"]);
    assert_eq!(names_with(&watchers["members"], "member", "total"), reached);
    let errors = watchers["errors"].as_array().unwrap();
    assert_eq!(errors.len(), NAMES.len() - reached.len(), "{watchers}");

    for name in NAMES {
        let history = || ctl.run(&["history", name]);
        if reached.contains(&name) {
            // A member writes its audit log in the background.
            wait_for("the author", || {
                history().out.contains("(Put)").then_some(())
            });
        } else {
            let run = history();
            assert!(!run.out.contains("(Put)"), "{run:?}");
            assert!(run.err.contains("users may be missing"), "{run:?}");
            let unknown = format!("Member {name} is unreachable");
            assert!(doctor.to_string().contains(&unknown), "{doctor}");
        }
    }
}

/// A `varvectl console` process.
pub(super) struct Console {
    address: SocketAddr,
    /// The path of the overview.
    root: String,
    _process: Process,
}

impl Console {
    pub(super) fn start(ctl: &Ctl, log: &Path) -> Self {
        let mut command = ctl.command(&["console", "--listen=127.0.0.1:0"]);
        let process = Process::spawn(&mut command, log.to_owned()).unwrap();
        let (address, root) = wait_for("the console's URL", || {
            let output = process.output();
            let (url, _) = output.split_once("http://")?.1.split_once('\n')?;
            let (address, root) = url.split_once('/')?;
            Some((address.parse().ok()?, format!("/{root}console/")))
        });
        Self {
            address,
            root,
            _process: process,
        }
    }

    /// Reloads a page until it is right, because the console's timeouts are fixed.
    pub(super) fn wait_for_page(&self, page: &str, is_right: impl Fn(&str) -> bool) -> String {
        wait_for(&format!("the page {page:?}"), || {
            let response = HttpRequest::get(&format!("{}{page}", self.root)).send(self.address);
            Some(response.unwrap().text()).filter(|html| is_right(html))
        })
    }
}

fn check_console(ctl: &Ctl, log: &Path, reached: &[&str]) {
    let console = Console::start(ctl, log);
    let program = concat!("Varve ", env!("CARGO_PKG_VERSION"));
    console.wait_for_page("", |html| html.matches(program).count() == reached.len());
    let included = format!("Members included: {}.", reached.join(", "));
    console.wait_for_page("watchers", |html| html.contains(&included));
}

/// As with forwarded ports, only the endpoints lead to the members.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn every_tool_reaches_the_members_that_have_an_endpoint() {
    let dir = tempfile::tempdir().unwrap();
    let member = |name| {
        let closed = format!("http://{}:{CLIENT_PORT}", loopback_address());
        let member = builder().name(name).flag("advertise-client-urls", closed);
        member.flag("audit-log", dir.path().join(name).display())
    };
    let servers = Server::start_cluster(NAMES.map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    // Only the member that received a write knows its author.
    for (server, name) in servers.chunks(1).zip(NAMES) {
        at(server).good(&["put", name, "value"]);
    }
    for count in [3, 2] {
        let (ctl, reached) = (at(&servers[..count]), &NAMES[..count]);
        check_commands(&ctl, reached);
        check_console(&ctl, &dir.path().join(format!("console{count}")), reached);
    }
}
