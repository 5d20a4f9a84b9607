//! etcdctl 3.4 with `ETCDCTL_API=2`, as old scripts call it.
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use super::member;
use crate::cluster::group::wait_for;
use crate::etcdctl::etcdctl_34;
use crate::harness::{Server, scratch};

struct Ctl<'a> {
    path: std::path::PathBuf,
    server: &'a Server,
}

impl Ctl<'_> {
    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.path);
        command
            .env("ETCDCTL_API", "2")
            .arg(format!("--endpoints={}", self.server.url()))
            .args(args);
        command
    }

    /// Runs it; whether it succeeded, and what it printed.
    fn run(&self, args: &[&str]) -> (bool, String) {
        let output = self.command(args).stdin(Stdio::null()).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    }

    #[track_caller]
    fn says(&self, args: &[&str], expected: &str) {
        assert_eq!(self.run(args), (true, expected.to_owned()), "{args:?}");
    }

    #[track_caller]
    fn fails(&self, args: &[&str], expected: &str) {
        let (succeeded, text) = self.run(args);
        assert!(!succeeded && text.contains(expected), "{args:?}: {text}");
    }
}

#[test]
#[ignore = "needs etcdctl 3.4 (VARVE_ETCDCTL34)"]
fn the_old_etcdctl_does_all_that_it_can() {
    let path = etcdctl_34();
    let dir = scratch();
    let member = member(dir.path());
    let server = member.start();
    let ctl = &Ctl {
        path,
        server: &server,
    };
    keys_and_directories(ctl);
    watches(ctl);
    users(ctl);

    let members = ctl.run(&["member", "list"]).1;
    assert!(
        members.contains("name=s1") && members.contains("isLeader=true"),
        "{members}"
    );
    let health = ctl.run(&["cluster-health"]).1;
    assert!(health.ends_with("cluster is healthy\n"), "{health}");
    let path = ctl.path.clone();
    server.stop();

    let backup = dir.path().join("backup");
    let mut command = Command::new(path);
    let output = command
        .env("ETCDCTL_API", "2")
        .args(["backup", "--data-dir"])
        .arg(&member.data_dir)
        .arg("--backup-dir")
        .arg(&backup)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(backup.join("member/wal").is_dir());
}

fn keys_and_directories(ctl: &Ctl<'_>) {
    ctl.says(&["set", "/a/b", "1"], "1\n");
    ctl.says(&["get", "/a/b"], "1\n");
    ctl.says(&["get", "--quorum", "/a/b"], "1\n");
    ctl.says(&["mk", "/a/c", "2"], "2\n");
    ctl.fails(&["mk", "/a/c", "2"], "105: Key already exists (/a/c)");
    ctl.says(&["mk", "--in-order", "/q", "x"], "x\n");
    ctl.says(&["update", "/a/c", "3"], "3\n");
    ctl.says(&["set", "--swap-with-value", "3", "/a/c", "4"], "4\n");
    ctl.fails(
        &["set", "--swap-with-value", "3", "/a/c", "4"],
        "101: Compare failed",
    );
    ctl.says(&["mkdir", "/d"], "");
    ctl.says(&["setdir", "--ttl", "100", "/e"], "");
    ctl.says(&["updatedir", "--ttl", "200", "/e"], "");
    ctl.says(&["ls", "--sort", "-p", "/"], "/a/\n/d/\n/e/\n/q/\n");
    ctl.says(&["ls", "--recursive", "/a"], "/a/b\n/a/c\n");
    ctl.says(&["rmdir", "/d"], "");
    ctl.says(&["rm", "/a/c"], "PrevNode.Value: 4\n");
    ctl.fails(&["rm", "/a"], "102: Not a file (/a)");
    ctl.says(&["rm", "--recursive", "/a"], "");
    ctl.fails(&["get", "/a/b"], "100: Key not found (/a)");
}

/// `watch` and `exec-watch` print the first change, and end or run a program.
fn watches(ctl: &Ctl<'_>) {
    let since = ctl.run(&["-o", "extended", "set", "/w", "0"]).1;
    let index = since
        .lines()
        .find_map(|line| line.strip_prefix("Modified-Index: "));
    ctl.says(&["set", "/w", "1"], "1\n");
    ctl.says(&["watch", "--after-index", index.unwrap(), "/w"], "1\n");
    let mut child = ctl
        // It takes the last argument for the key.
        .command(&["exec-watch", "--", "sh", "-c"])
        .arg("echo $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE")
        .arg("/w")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    wait_for("a watcher", || {
        let stats = ctl.server.get("/v2/stats/store")?;
        stats.contains(r#""watchers":1"#).then_some(())
    });
    ctl.says(&["set", "/w", "2"], "2\n");
    let mut line = String::new();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    output.read_line(&mut line).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(line, "set /w 2\n");
}

/// The same of the user who may do everything.
fn root<'a>(args: &[&'a str]) -> Vec<&'a str> {
    [&["--username", "root:pw"], args].concat()
}

fn users(ctl: &Ctl<'_>) {
    ctl.says(&["user", "add", "root:pw"], "User root created\n");
    ctl.says(&["user", "add", "u:pw"], "User u created\n");
    ctl.says(&["role", "add", "r"], "Role r created\n");
    ctl.says(
        &["role", "grant", "r", "--path", "/r/*", "--readwrite"],
        "Role r updated\n",
    );
    ctl.says(&["user", "grant", "u", "--roles", "r"], "User u updated\n");
    ctl.says(&["auth", "enable"], "Authentication Enabled\n");
    ctl.says(
        &root(&["role", "revoke", "guest", "--path", "/*", "--readwrite"]),
        "Role guest updated\n",
    );
    ctl.fails(&["set", "/r/a", "1"], "Insufficient credentials");
    ctl.says(&["--username", "u:pw", "set", "/r/a", "1"], "1\n");
    ctl.fails(
        &["--username", "u:pw", "set", "/s", "1"],
        "Insufficient credentials",
    );
    ctl.says(&root(&["user", "list"]), "root\nu\n");
    ctl.says(&root(&["role", "list"]), "guest\nr\nroot\n");
    ctl.says(&root(&["user", "remove", "u"]), "User u removed\n");
    ctl.says(&root(&["auth", "disable"]), "Authentication Disabled\n");
}
