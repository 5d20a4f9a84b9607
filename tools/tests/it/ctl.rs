//! varvectl against a real etcd 3.5.1 (`VARVE_ETCD_DIR`): what no comparison of texts shows.
//!
//! `.ci/run differ` holds its output against etcdctl's, with the cases in `tests/data/ctl`.
use std::io::Write as _;
use std::process::{Command, Output, Stdio};

use varve_archive::{format_time, unix_ms};

use crate::against_etcd::Etcd;
use crate::tool::varvectl;

mod backup;
mod lock;

struct Ctl {
    endpoint: String,
}

impl Ctl {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = varvectl();
        command.args(["--endpoints", &self.endpoint]).args(args);
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// What a command prints that has to go well.
    fn good(&self, args: &[&str]) -> String {
        let output = self.run(args);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {errors}");
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_cluster_is_used_looked_at_and_saved() {
    check_commands(&Etcd::start(&varve_testkit::etcd35("etcd")), false);
}

#[test]
fn varvectl_uses_inspects_and_saves_a_varve_cluster() {
    check_commands(&Etcd::varve(), true);
}

fn check_commands(etcd: &Etcd, is_varve: bool) {
    let ctl = Ctl {
        endpoint: etcd.endpoint(),
    };

    // A value from standard input, and the revisions it went through.
    let mut put = ctl
        .command(&["put", "conf/x"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    put.stdin.take().unwrap().write_all(b"a\nb").unwrap();
    assert!(put.wait().unwrap().success());
    ctl.good(&["put", "conf/x", "a\nc"]);
    ctl.good(&["del", "conf/x"]);
    let expected = "revision 2: version 1\n+ a\n+ b\nrevision 3: version 2\n  a\n- b\n+ c\nrevision 4: deleted\n";
    assert_eq!(without_times(&ctl.good(&["history", "conf/x"])), expected);
    ctl.good(&["compaction", "3"]);
    let expected =
        "revision 3: version 2 (older revisions are compacted)\n+ a\n+ c\nrevision 4: deleted\n";
    assert_eq!(without_times(&ctl.good(&["history", "conf/x"])), expected);

    // Only one at a time has a lock, and the exit code is that of the command.
    let key = ctl.good(&["lock", "l", "sh", "-c", "printf %s $ETCD_LOCK_KEY"]);
    assert!(key.starts_with("l/"), "{key}");
    assert_eq!(
        ctl.run(&["lock", "l", "sh", "-c", "exit 7"]).status.code(),
        Some(7)
    );

    // Whatever the disk is like, the doctor has seen the member and the keys.
    ctl.good(&["put", "jobs/1", "x"]);
    let report = ctl.run(&["doctor"]);
    let report = String::from_utf8(report.stdout).unwrap();
    for expected in [
        "Member default is the leader",
        "No active alarms",
        "\"jobs/\"",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    // Only Varve reports history. For etcd, doctor falls back to an estimate.
    let is_estimate = report.contains("estimated without history");
    assert_eq!(is_estimate, !is_varve, "{report}");
    assert_eq!(ctl.run(&["space"]).status.success(), is_varve);
    assert!(ctl.good(&["top", "--interval", "10ms"]).contains("leader"));

    let path = etcd.data_dir().with_file_name("saved.db");
    let path = path.to_str().unwrap();
    ctl.good(&["snapshot", "save", path]);
    let status = ctl.good(&["snapshot", "status", path, "-w", "json"]);
    // Four writes above, and two for each of the two locks.
    assert!(status.contains("\"revision\":9"), "{status}");
}

/// The server that this workspace builds beside the tools.
#[test]
fn a_value_comes_back_as_it_was_at_a_time() {
    let server = Etcd::varve();
    let ctl = Ctl {
        endpoint: server.endpoint(),
    };
    ctl.good(&["put", "color", "red"]);
    // The server samples its revision once a second.
    let then = varve_testkit::wait_for("a sample after the write", || {
        let now = format!("--at-time={}", format_time(unix_ms()));
        (ctl.run(&["get", "color", &now]).stdout == b"color\nred\n").then_some(now)
    });
    ctl.good(&["put", "color", "blue"]);
    assert_eq!(ctl.good(&["get", "color", &then]), "color\nred\n");
    assert_eq!(ctl.good(&["get", "color"]), "color\nblue\n");
    let refused = ctl.run(&["get", "color", "--at-time=2001-01-01T00:00:00Z"]);
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(text.contains("failed to find the revision"), "{text}");
    assert!(!text.contains("Range Not Satisfiable"), "{text}");
}

#[test]
fn commands_report_a_dead_member_instead_of_hanging() {
    use varve_testkit::{Process, TIMEOUT};

    let dir = tempfile::tempdir().unwrap();
    let endpoint = format!("unix://{}", dir.path().join("missing").display());
    // Without an exit code, the command waits for a server, as etcdctl does.
    let cases = [
        ("snapshot save a.db", Some(5)),
        ("snapshot save b.db --user=u:p", Some(5)),
        ("txn", Some(2)),
        ("lease keep-alive 1 --once", Some(2)),
        ("lease keep-alive 1", Some(2)),
        ("lease grant 5", Some(1)),
        ("defrag", Some(1)),
        ("get k --stream", Some(1)),
        ("watch k --user=u:p", Some(2)),
        ("lock l --user=u:p", Some(2)),
        ("elect e v --user=u:p", Some(2)),
        ("watch k", None),
        ("lock l", None),
    ];
    std::fs::write(dir.path().join("input"), "\n\n\n").unwrap();
    let processes = cases.map(|(line, _)| {
        let mut shell = Command::new("sh");
        shell
            .args([
                "-c",
                &format!("exec \"$0\" --endpoints \"$1\" {line} < input"),
            ])
            .args([env!("CARGO_BIN_EXE_varvectl"), &endpoint])
            .current_dir(dir.path());
        Process::spawn(&mut shell, dir.path().join(format!("{line}.log"))).unwrap()
    });
    for ((line, code), mut process) in cases.into_iter().zip(processes) {
        match code {
            Some(_) => assert_eq!(process.wait(TIMEOUT).unwrap().code(), code, "{line}"),
            None => process
                .wait_for_output(TIMEOUT, "waiting for a server")
                .unwrap(),
        }
        let output = process.output();
        assert!(
            output.contains("no such file or directory"),
            "{line}: {output}"
        );
    }
    assert!(!dir.path().join("a.db.part").exists());
}

#[test]
fn snapshot_save_chooses_a_healthy_endpoint() {
    use varve_client::proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};

    let start = |token: &str| {
        let builder = varve_server::Server::builder().temporary();
        let server = builder
            .flag("initial-cluster-token", token)
            .start()
            .unwrap();
        server.wait_ready(varve_testkit::TIMEOUT).unwrap();
        let endpoint = server.client_addr().unwrap().to_string();
        (server, endpoint)
    };
    let ((_server, healthy), (_other, foreign)) = (start("a"), start("b"));
    let dir = tempfile::tempdir().unwrap();
    let save = |file: &str, endpoints: [&str; 2]| {
        let (endpoint, path) = (endpoints.join(","), dir.path().join(file));
        let output = Ctl { endpoint }
            .command(&["snapshot", "save"])
            .arg(&path)
            .output()
            .unwrap();
        assert_eq!(output.status.success(), path.exists());
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };

    let (code, errors) = save("mixed", [&healthy, &foreign]);
    assert!(
        code == Some(5) && errors.contains("belongs to cluster"),
        "{errors}"
    );

    // An invalid endpoint is skipped like an unreachable one, without the wait for a timeout.
    let (code, errors) = save("second", ["ftp://x:y", &healthy]);
    assert!(
        code == Some(0) && errors.contains(&format!("Saving a snapshot of {healthy}")),
        "{errors}"
    );

    let client = varve_client::Client::new(&varve_client::Config::new([&healthy])).unwrap();
    let alarm = client.alarm(AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 0,
        alarm: AlarmType::Corrupt.into(),
    });
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(alarm)
        .unwrap();
    let (code, errors) = save("corrupt", [&healthy, &healthy]);
    assert!(
        code == Some(5) && errors.contains("none is healthy"),
        "{errors}"
    );
}

/// Removes ` at about TIME` from the headings of `history`.
fn without_times(history: &str) -> String {
    let lines = history
        .lines()
        .map(|line| match line.split_once(" at about ") {
            Some((heading, rest)) => format!(
                "{heading}{}\n",
                rest.find(" (").map_or("", |at| &rest[at..])
            ),
            None => format!("{line}\n"),
        });
    lines.collect()
}

#[test]
fn lease_holders_exit_when_the_server_is_gone() {
    use varve_testkit::{Process, TIMEOUT};

    let server = Etcd::varve();
    let ctl = Ctl {
        endpoint: server.endpoint(),
    };
    let dir = tempfile::tempdir().unwrap();
    let start = |args: &[&str], first_output| {
        let log = dir.path().join(args[0]);
        let mut process = Process::spawn(&mut ctl.command(args), log).unwrap();
        process.wait_for_output(TIMEOUT, first_output).unwrap();
        process
    };
    let lock = start(&["lock", "--ttl=15", "name"], "name/");
    let granted = ctl.good(&["lease", "grant", "15"]);
    let id = granted.split(' ').nth(1).unwrap();
    let keep_alive = start(&["lease", "keep-alive", id], "keepalived");
    drop(server);
    for (mut process, code, message) in [
        (lock, 1, "session expired"),
        (keep_alive, 0, "expired or revoked"),
    ] {
        assert_eq!(process.wait(TIMEOUT).unwrap().code(), Some(code));
        let output = process.output();
        assert!(output.contains(message), "{output}");
    }
}
