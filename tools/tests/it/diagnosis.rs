//! varvectl's `load`, `space`, `slow`, `watchers`, `doctor` and `top` against staged incidents.
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use varve_server::{Server, ServerBuilder};

use crate::tool::{Run, varvectl};

const REPORTS: [&str; 4] = ["load", "space", "slow", "watchers"];
const HOSTILE_USER: &str = "<b>e\x1b[2J\nv\u{9b}il";
const ESCAPED_USER: &str = r#""<b>e\x1b[2J\nv\u009bil""#;
const HOSTILE_PREFIX: &str = "<i>\x1b[31m&%/";
const ESCAPED_PREFIX: &str = r#""<i>\x1b[31m&%/""#;

pub(crate) fn builder() -> ServerBuilder {
    Server::builder().temporary().flag("bcrypt-cost", 4)
}

pub(crate) fn start(builder: ServerBuilder) -> Server {
    let server = builder.start().unwrap();
    server.wait_ready(varve_testkit::TIMEOUT).unwrap();
    server
}

pub(crate) fn endpoint(server: &Server) -> String {
    server.client_addr().unwrap().to_string()
}

/// varvectl with a set of global flags.
pub(crate) struct Ctl(Vec<String>);

impl Ctl {
    pub(crate) fn at(endpoints: &str) -> Self {
        Self(vec![format!("--endpoints={endpoints}")])
    }

    pub(crate) fn user(&self, name: &str) -> Self {
        Self([&self.0[..], &[format!("--user={name}:secret")]].concat())
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = varvectl();
        command.args(&self.0).args(args);
        command
    }

    fn run_with_input(&self, args: &[&str], input: &[u8]) -> Run {
        let mut command = self.command(args);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        let output = child.wait_with_output().unwrap();
        Run {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    pub(crate) fn run(&self, args: &[&str]) -> Run {
        self.run_with_input(args, b"")
    }

    #[track_caller]
    pub(crate) fn good(&self, args: &[&str]) -> String {
        let run = self.run(args);
        assert_eq!(run.code, Some(0), "{args:?}: {run:?}");
        run.out
    }

    /// The JSON output, whatever the exit code.
    #[track_caller]
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        parse(&self.run(&[args, &["-w", "json"]].concat()))
    }

    #[track_caller]
    fn put(&self, key: &str, bytes: usize) {
        let run = self.run_with_input(&["put", key], &vec![b'x'; bytes]);
        assert_eq!(run.code, Some(0), "{run:?}");
    }

    /// Adds `root`, and `user` with access to all keys.
    pub(crate) fn enable_auth(&self, user: &str) {
        self.good(&["user", "add", "root:secret"]);
        self.good(&["user", "grant-role", "root", "root"]);
        self.good(&["role", "add", "app"]);
        self.good(&[
            "role",
            "grant-permission",
            "app",
            "readwrite",
            "",
            "--prefix",
        ]);
        self.good(&["user", "add", &format!("{user}:secret")]);
        self.good(&["user", "grant-role", user, "app"]);
        self.good(&["auth", "enable"]);
    }
}

#[track_caller]
fn parse(run: &Run) -> Value {
    assert_no_control_characters(&run.out);
    let json = serde_json::from_str(&run.out);
    assert!(json.is_ok(), "{run:?}");
    json.unwrap()
}

#[track_caller]
fn assert_no_control_characters(text: &str) {
    assert!(
        !text.contains(|c: char| c.is_control() && c != '\n'),
        "{text:?}"
    );
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

#[track_caller]
fn eventually(what: &str, mut is_done: impl FnMut() -> bool) {
    varve_testkit::wait_for(what, || is_done().then_some(()));
}

/// A `varvectl watch` process.
struct Watch(Child);

impl Watch {
    fn start(ctl: &Ctl, prefix: &str) -> Self {
        let mut command = ctl.command(&["watch", "--prefix", prefix]);
        Self(command.stdout(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
fn the_culprit_is_named_and_escaped() {
    let server = start(builder().flag("warning-unary-request-duration", "1us"));
    let anonymous = Ctl::at(&endpoint(&server));
    anonymous.enable_auth(HOSTILE_USER);
    let (root, culprit) = (anonymous.user("root"), anonymous.user(HOSTILE_USER));
    let _healthy = Watch::start(&root, "config/");
    let stalled = Watch::start(&culprit, HOSTILE_PREFIX);
    eventually("both watchers", || root.json(&["watchers"])["total"] == 2);
    kill_process(Pid::from_child(&stalled.0), Signal::STOP).unwrap();

    let key = format!("{HOSTILE_PREFIX}state");
    let prefix = varve_diagnosis::reports::key_text(HOSTILE_PREFIX.as_bytes());
    for _ in 0..4 {
        culprit.put(&key, 1 << 20);
    }
    let mut writes = 0;
    eventually("the watcher to lag", || {
        writes += 1;
        assert!(writes < 64, "the stalled watcher does not lag");
        culprit.put(&key, 1 << 20);
        let first = &root.json(&["watchers"])["watchers"][0];
        first["user"] == HOSTILE_USER
            && first["key"] == prefix
            && first["lag_revisions"].as_u64() > Some(0)
    });

    let slow = root.json(&["slow", "--limit=0", "--sort-by=duration"]);
    let requests = list(&slow["requests"]);
    assert!(requests.is_sorted_by_key(|it| std::cmp::Reverse(it["total_micros"].as_u64())));
    let put = requests.iter().find(|it| it["method"] == "Put").unwrap();
    assert_eq!(put["user"], HOSTILE_USER);
    assert_eq!(put["member"], server.name());
    assert!(put["request"].as_str().unwrap().contains("state"), "{put}");
    let phases = ["queue", "raft", "fsync", "apply"];
    let phases = phases.map(|phase| put[format!("{phase}_micros")].as_u64().unwrap());
    let total = put["total_micros"].as_u64().unwrap();
    assert!(phases.iter().sum::<u64>() <= total, "{put}");

    let load = root.json(&["load", "--limit=1"]);
    assert_eq!(list(&load["users"]).len(), 1);
    assert_eq!(load["users"][0]["user"], HOSTILE_USER, "{load}");
    assert!(load["users"][0]["connections"].as_u64() > Some(1), "{load}");
    assert_eq!(load["connections"][0]["user"], HOSTILE_USER, "{load}");
    assert_eq!(load["prefixes"][0]["prefix"], prefix, "{load}");
    let space = root.json(&["space", HOSTILE_PREFIX]);
    assert_eq!(space["total"]["keys"], 1, "{space}");

    for (command, expected) in [
        ("load", &[ESCAPED_USER, ESCAPED_PREFIX][..]),
        ("space", &[ESCAPED_PREFIX]),
        ("slow", &[ESCAPED_USER]),
        ("watchers", &[ESCAPED_USER, ESCAPED_PREFIX]),
    ] {
        for format in ["simple", "table"] {
            let text = root.good(&[command, "--limit=0", "-w", format]);
            assert_no_control_characters(&text);
            assert!(expected.iter().all(|it| text.contains(it)), "{text}");
        }
    }
    let text = root.run(&["doctor"]).out;
    assert_no_control_characters(&text);
    assert!(text.contains(ESCAPED_PREFIX), "{text}");
}

#[test]
fn reports_require_the_root_role() {
    let server = start(builder());
    let anonymous = Ctl::at(&endpoint(&server));
    anonymous.enable_auth("alice");
    for command in REPORTS {
        for (flags, error) in [
            (&[][..], "HTTP 401"),
            (&["--auth-jwt-token=forged"], "HTTP 401"),
            (&["--user=alice:secret"], "HTTP 403"),
            (&["--user=root:wrong"], "authentication failed"),
        ] {
            let run = anonymous.run(&[&[command][..], flags].concat());
            assert_eq!((run.code, &*run.out), (Some(1), ""), "{run:?}");
            assert!(run.err.contains(error), "{run:?}");
        }
        let run = anonymous.run_with_input(&[command, "--cluster", "--user=root"], b"secret\n");
        assert_eq!((run.code, &*run.err), (Some(0), "Password: "), "{run:?}");
    }
}

#[test]
fn history_counts_toward_space_and_the_quota_warning_names_the_growing_prefix() {
    let server = start(builder().flag("quota-backend-bytes", 8 << 20));
    let ctl = Ctl::at(&endpoint(&server));
    ctl.put("large/a", 300_000);
    for _ in 0..5 {
        ctl.put("hot/state", 200_000);
    }
    let space = ctl.json(&["space"]);
    let (hot, large) = (&space["prefixes"][0], &space["prefixes"][1]);
    assert_eq!(
        (&hot["prefix"], &large["prefix"]),
        (&json!("hot/"), &json!("large/"))
    );
    assert!(hot["live_bytes"].as_u64() < large["live_bytes"].as_u64());
    assert!(hot["history_bytes"].as_u64() >= Some(800_000), "{space}");
    assert_eq!(ctl.json(&["space", "large/"])["total"]["keys"], 1);

    let text = ctl.run(&["doctor"]).out;
    let mut rows = text
        .lines()
        .skip_while(|it| !it.contains("Largest key prefixes"));
    assert!(rows.nth(1).unwrap().contains("\"hot/\""), "{text}");
    assert!(text.contains("Disk latency was not assessed"), "{text}");
    assert!(!text.contains("p99 is"), "{text}");

    // Fill the database until the member rejects a write.
    eventually("a full database", || {
        let run = ctl.run_with_input(&["put", "hot/state"], &vec![b'x'; 200_000]);
        run.err.contains("database space exceeded")
    });
    eventually("the quota warning", || {
        let report = ctl.json(&["doctor"]);
        list(&report["findings"]).iter().any(|finding| {
            let detail = finding["detail"].as_str().unwrap();
            finding["severity"] == "bad" && detail.contains("fastest-growing prefix is \"hot/\"")
        })
    });
}

#[test]
fn members_are_merged_and_diagnosed_without_quorum() {
    let mut servers = builder().start_cluster(3).unwrap();
    for server in &servers {
        server.wait_ready(varve_testkit::TIMEOUT).unwrap();
    }
    let endpoints: Vec<_> = servers.iter().map(endpoint).collect();
    let (first, all) = (Ctl::at(&endpoints[0]), Ctl::at(&endpoints.join(",")));
    for endpoint in &endpoints {
        Ctl::at(endpoint).put("shared/key", 100_000);
    }
    let bytes = |load: &Value| {
        let shared = list(&load["prefixes"])
            .iter()
            .find(|it| it["prefix"] == "shared/");
        shared.unwrap()["usage"]["request_bytes"].as_u64().unwrap() / 100_000
    };
    for load in [all.json(&["load"]), first.json(&["load", "--cluster"])] {
        assert_eq!(
            (bytes(&load), list(&load["members"]).len()),
            (3, 3),
            "{load}"
        );
        assert_eq!(load["members_not_queried"], json!([]));
    }
    // Two endpoints of one member count once.
    let twice = Ctl::at(&format!("{0},http://{0}", endpoints[0]));
    assert_eq!(bytes(&twice.json(&["load"])), 1);
    assert_eq!(all.json(&["space"])["total"]["keys"], 1);
    for command in REPORTS {
        let run = first.run(&[command]);
        let warns = ["not queried", "m1", "m2", "--cluster"]
            .iter()
            .all(|it| run.err.contains(it));
        assert_eq!((run.code, warns), (Some(0), command != "space"), "{run:?}");
    }

    let top = first.json(&["top", "--interval=10ms"]);
    assert_eq!(list(&top["members"]).len(), 3);
    for member in list(&top["members"]) {
        assert!(member["database_bytes"].as_u64() > Some(0), "{top}");
        assert!(member["engine"].is_string(), "{top}");
        assert!(
            member["role"] == "leader" || member["role"] == "follower",
            "{top}"
        );
    }

    for server in servers.drain(1..) {
        server.shutdown().unwrap();
    }
    // With authentication disabled, --user must not cause a login, which would need quorum.
    for command in REPORTS {
        let run = first
            .user("root")
            .run(&[command, "--cluster", "-w", "json"]);
        let report = parse(&run);
        assert_eq!(run.code, Some(1), "{run:?}");
        assert_eq!(report["members"][0]["member"], "m0", "{run:?}");
        assert_eq!(list(&report["errors"]).len(), 2, "{run:?}");
    }
    let run = all.run(&["load"]);
    assert_eq!(run.code, Some(1));
    assert!(
        run.out.contains("shared/") && run.err.contains(&endpoints[2]),
        "{run:?}"
    );

    let run = first.run(&["doctor", "--command-timeout=2s", "-w", "json"]);
    let report = parse(&run);
    assert_eq!((run.code, &report["healthy"]), (Some(1), &json!(false)));
    let summary = report["findings"][0]["summary"].as_str().unwrap();
    assert!(summary.starts_with("Quorum lost"), "{report}");
    assert!(!run.out.contains("varvectl"), "{report}");
    eventually(
        "doctor to report the lost leader without logging in",
        || {
            let run = first.user("root").run(&["doctor", "--command-timeout=1s"]);
            run.out
                .starts_with("BAD   The members that could be checked have no leader\n")
        },
    );
}

#[test]
fn an_unsupported_format_is_rejected() {
    let server = start(builder());
    let ctl = Ctl::at(&endpoint(&server));
    for command in REPORTS {
        let run = ctl.run(&[command, "-w", "fields"]);
        assert_eq!((run.code, &*run.out), (Some(4), ""), "{run:?}");
        let error = format!("{command} does not support -w fields; use one of: simple, ");
        assert!(run.err.contains(&error), "{run:?}");
    }
}

/// Runs a command against a mock member that sends one HTTP response.
fn against_mock(args: &[&str], status: &'static str, body: Vec<u8>) -> Run {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let ctl = Ctl::at(&listener.local_addr().unwrap().to_string());
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        // Closing the listener makes later connections fail.
        drop(listener);
        let mut lines = BufReader::new(&stream).lines();
        while !lines.next().unwrap().unwrap().is_empty() {}
        write!(
            stream,
            "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        )
        .unwrap();
        // The client may disconnect early.
        drop(stream.write_all(&body));
    });
    ctl.run(args)
}

#[test]
fn bad_responses_are_explained() {
    for (status, body, error) in [
        ("404 Not Found", b"404 page not found".to_vec(), "runs etcd"),
        (
            "500 Internal Server Error",
            b"a\x1b[2Jb".to_vec(),
            r"500 Internal Server Error: a\u{1b}[2Jb",
        ),
        ("200 OK", b"<html>".to_vec(), "failed to parse the response"),
        ("200 OK", vec![b' '; 65 << 20], "exceeds 64 MiB"),
    ] {
        let run = against_mock(&["load"], status, body);
        assert_eq!((run.code, &*run.out), (Some(1), ""), "{run:?}");
        assert!(run.err.contains(error), "{run:?}");
    }
}

#[test]
fn space_can_be_sorted_by_growth() {
    let report = json!({"prefixes": [
        {"prefix": "large/", "live_bytes": 9000, "growth_bytes_per_second": -5.0},
        {"prefix": "growing/", "live_bytes": 10, "growth_bytes_per_second": 2048.0},
    ]});
    let run = against_mock(
        &["space", "--sort-by=growth", "--limit=1"],
        "200 OK",
        report.to_string().into_bytes(),
    );
    let table =
        "PREFIX    KEYS  LIVE  HISTORY  GROWTH\ngrowing/  0     10 B  0 B      2.0 KiB/s\n\n";
    assert!(run.out.contains(table), "{run:?}");
}
