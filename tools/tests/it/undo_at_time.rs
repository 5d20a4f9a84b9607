//! `varvectl undo --at-time`, and the output formats of `doctor` and `top`.
use std::process::Command;
use std::time::{Duration, Instant};

use varve_archive::{format_time, unix_ms};
use varve_server::Server;

use crate::tool::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Run};

fn start() -> Server {
    let server = Server::builder().temporary().start().unwrap();
    server.wait_ready(varve_testkit::TIMEOUT).unwrap();
    server
}

fn ctl(server: &Server, command: &str) -> Run {
    let output = Command::new(env!("CARGO_BIN_EXE_varvectl"))
        .arg(format!("--endpoints={}", server.client_addr().unwrap()))
        .args([DIAL_TIMEOUT, COMMAND_TIMEOUT])
        .args(command.split(' '))
        .output()
        .unwrap();
    Run {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

#[track_caller]
fn ok(server: &Server, command: &str) -> String {
    let run = ctl(server, command);
    assert_eq!(run.code, Some(0), "{command}: {run:?}");
    run.out
}

#[test]
fn undo_restores_the_state_at_a_time() {
    let server = start();
    ok(&server, "put a/deleted old");
    ok(&server, "put a/updated old");
    // The member samples its revision once a second.
    let deadline = Instant::now() + varve_testkit::TIMEOUT;
    let time = loop {
        let time = format_time(unix_ms());
        let preview = ctl(&server, &format!("undo a/ --prefix --at-time {time}"));
        if preview.out.contains("restoring revision 3,") {
            break time;
        }
        assert!(Instant::now() < deadline, "{preview:?}");
        std::thread::sleep(Duration::from_millis(100));
    };
    ok(&server, "del a/deleted");
    ok(&server, "put a/updated new");

    let undo = format!("undo a/ --prefix --at-time {time} --overwrite");
    let preview = ok(&server, &undo);
    assert!(
        preview.contains("1 to restore, 1 to overwrite"),
        "{preview}"
    );
    assert_eq!(ok(&server, "get a/ --prefix"), "a/updated\nnew\n");
    ok(&server, &format!("{undo} --apply"));
    let restored = "a/deleted\nold\na/updated\nold\n";
    assert_eq!(ok(&server, "get a/ --prefix"), restored);

    for unknown in ["-1h", "2999-01-01T00:00:00Z"] {
        let undo = format!("undo a/ --prefix --at-time={unknown} --delete-new --apply");
        let run = ctl(&server, &undo);
        assert_eq!(run.code, Some(1), "{run:?}");
        assert!(run.err.contains("failed to find the revision"), "{run:?}");
        assert!(!run.err.contains("Satisfiable"), "{run:?}");
    }
    assert_eq!(ok(&server, "get a/ --prefix"), restored);
}

/// Scripts set one format for all commands, for example in `ETCDCTL_WRITE_OUT`.
#[test]
fn doctor_and_top_print_text_for_every_format_but_json() {
    let server = start();
    for format in ["simple", "table", "fields", "protobuf"] {
        // A loaded machine can make the exit status 1.
        let doctor = ctl(&server, &format!("doctor -w {format}"));
        assert!(doctor.out.contains("ok    "), "{format}: {doctor:?}");
        let top = ok(&server, &format!("top --interval 100ms -w {format}"));
        assert!(top.contains("leader"), "{format}: {top}");
    }
}
