//! What Varve's own routes, ports and files give to a caller without credentials. The guide's security page lists them.
//!
//! `cluster::strangers` has the cases that need several members.
mod files;
mod plaintext;
mod routes;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::harness::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Member, require_varve};

/// Part of every key, value, user name and password.
const SECRET: &str = "canary";
const ROOT: &str = "--user=root:canary-password";

fn member(dir: &Path, flags: &[&str]) -> Member {
    require_varve();
    let mut member = Member::new(dir);
    member.flags.push("--bcrypt-cost=4".to_owned());
    member.flags.extend(flags.iter().map(ToString::to_string));
    member
}

fn try_ctl(endpoints: &str, args: &[&str]) -> Output {
    Command::new(varve_testkit::program("varvectl"))
        .args(["--endpoints", endpoints, DIAL_TIMEOUT, COMMAND_TIMEOUT])
        .args(args)
        .output()
        .unwrap()
}

#[track_caller]
fn ctl(endpoints: &str, args: &[&str]) -> String {
    let output = try_ctl(endpoints, args);
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn enable_auth(endpoint: &str) {
    ctl(endpoint, &["user", "add", "root:canary-password"]);
    ctl(endpoint, &["user", "grant-role", "root", "root"]);
    ctl(endpoint, &["auth", "enable"]);
}

/// `path` and everything under it.
fn walk(path: &Path) -> Vec<PathBuf> {
    let entries = path.read_dir().into_iter().flatten();
    let below = entries.flat_map(|entry| walk(&entry.unwrap().path()));
    std::iter::once(path.to_owned()).chain(below).collect()
}
