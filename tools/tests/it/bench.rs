//! varve-bench from the outside: exit codes and messages. Against a server it is run by
//! `benches/run compare`, whose figures come from it.

use std::process::{Command, Output};

use varve_testkit::{CLIENT_PORT, loopback_address};

/// Never uses the default endpoint, where an unrelated server may be listening.
fn bench(args: &[&str]) -> Output {
    let unused = format!("--endpoints={}:{CLIENT_PORT}", loopback_address());
    Command::new(env!("CARGO_BIN_EXE_varve-bench"))
        .args(args)
        .args((!args.contains(&"--endpoints")).then_some(unused))
        .output()
        .unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_server_that_is_not_there_is_a_message_and_exit_code_1() {
    let endpoint = format!("{}:{CLIENT_PORT}", loopback_address());
    let output = bench(&["put", "--total", "1", "--endpoints", &endpoint]);
    assert_eq!(output.status.code(), Some(1));
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        message.contains(&format!("failed to connect to {endpoint}")),
        "{message}"
    );
    assert!(output.stdout.is_empty());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn contradicting_flags_are_refused_before_anything_is_sent() {
    for (args, word) in [
        (&["txn-put", "--txn-ops", "3"][..], "--key-space-size"),
        (
            &["put", "--key-size", "1", "--key-space-size", "1000"],
            "--key-size",
        ),
        (&["put", "--endpoints", "https://localhost:1"], "https"),
    ] {
        let output = bench(args);
        assert_eq!(output.status.code(), Some(1), "{args:?}");
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(message.contains(word), "{args:?}: {message}");
    }
    assert_eq!(bench(&["put", "--no-such-flag"]).status.code(), Some(2));
}
