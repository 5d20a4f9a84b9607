//! The constructor must also run in a program that only links this crate.
#![cfg(any(target_os = "linux", target_os = "macos"))]

use std::process::Command;

use rustix::process::{Resource, getrlimit};
use varve_testkit::{Process, TIMEOUT};

#[test]
fn tests_can_open_1024_files() {
    let limit = getrlimit(Resource::Nofile).current;
    assert!(limit.is_none_or(|limit| limit >= 1024), "{limit:?}");
}

#[test]
fn a_soft_limit_of_256_is_raised() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#"ulimit -Sn 256 && exec "$0" --exact tests_can_open_1024_files"#;
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .arg(std::env::current_exe().unwrap());
    let mut child = Process::spawn(&mut shell, dir.path().join("log")).unwrap();
    assert!(child.wait(TIMEOUT).unwrap().success());
    assert!(child.output().contains(" 1 passed"));
}
