//! Neither a command under `lock` nor a leader outlives its lease.
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use varve_testkit::{Process, TIMEOUT, wait_for};

use super::Ctl;
use crate::against_etcd::Etcd;

/// Ignores SIGTERM, as do its child and an orphan in another session. It prints the guard's ID and those of the three.
const STUBBORN: &str = r#"trap '' TERM
    orphan=$(setsid sleep 300 > /dev/null & echo $!)
    sleep 300 &
    echo "$ETCD_LOCK_KEY $PPID $$ $! $orphan started"
    wait"#;

struct Holder {
    process: Process,
    ctl: Ctl,
    /// The words that it printed.
    words: Vec<String>,
    _dir: TempDir,
}

impl Holder {
    fn start(server: &Etcd, args: &[&str]) -> Self {
        let (endpoint, dir) = (server.endpoint(), tempfile::tempdir().unwrap());
        let ctl = Ctl { endpoint };
        let mut process = Process::spawn(&mut ctl.command(args), dir.path().join("log")).unwrap();
        process.wait_for_output(TIMEOUT, "started").unwrap();
        let words = process
            .output()
            .split_whitespace()
            .map(str::to_owned)
            .collect();
        Self {
            process,
            ctl,
            words,
            _dir: dir,
        }
    }

    fn stubborn(server: &Etcd, ttl: &str) -> Self {
        let holder = Self::start(
            server,
            &["lock", "--ttl", ttl, "job", "--", "sh", "-c", STUBBORN],
        );
        assert_eq!(holder.running(), 3);
        holder
    }

    fn lease(&self) -> &str {
        self.words[0].strip_prefix("job/").unwrap()
    }

    /// How many of the processes of [`STUBBORN`] are running.
    fn running(&self) -> usize {
        self.words[2..5].iter().filter(|id| is_running(id)).count()
    }

    fn assert_fails(&mut self, message: &str) {
        assert_eq!(self.process.wait(TIMEOUT).unwrap().code(), Some(1));
        let output = self.process.output();
        assert!(output.contains(message), "{output}");
    }
}

/// A zombie has no executable.
fn is_running(id: &str) -> bool {
    Path::new("/proc").join(id).join("exe").exists()
}

fn kill(id: &str) {
    kill_process(Pid::from_raw(id.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_command_is_killed_when_the_lock_is_taken_away() {
    let server = Etcd::varve();
    for is_revoked in [true, false] {
        // No keep-alive is due during the test.
        let mut holder = Holder::stubborn(&server, "3600");
        if is_revoked {
            holder.ctl.good(&["lease", "revoke", holder.lease()]);
        } else {
            holder.ctl.good(&["del", &holder.words[0]]);
        }
        holder.assert_fails("the lock was lost");
        assert_eq!(holder.running(), 0);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_command_is_stopped_when_the_server_is_gone() {
    let server = Etcd::varve();
    let mut holder = Holder::stubborn(&server, "5");
    drop(server);
    holder.assert_fails("the command, because the lock");
    assert_eq!(holder.running(), 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_next_holder_never_sees_the_command_of_a_killed_or_frozen_varvectl() {
    let server = Etcd::varve();
    for signal in [Signal::KILL, Signal::STOP] {
        let holder = Holder::stubborn(&server, "5");
        holder.process.signal(signal).unwrap();
        holder.ctl.good(&["lock", "job", "true"]);
        assert_eq!(holder.running(), 0, "{signal:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_command_is_killed_with_its_guard() {
    let server = Etcd::varve();
    let mut holder = Holder::stubborn(&server, "3600");
    kill(&holder.words[1]);
    holder.assert_fails("its supervisor was killed");
    assert_eq!(holder.running(), 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn only_a_command_that_exits_by_itself_leaves_its_children_running() {
    let server = Etcd::varve();
    for (end, code, survives) in [("exit 3", 3, true), ("kill $$", 255, false)] {
        let ctl = Ctl {
            endpoint: server.endpoint(),
        };
        let script = format!("sleep 300 > /dev/null 2>&1 & printf $!; {end}");
        let output = ctl.run(&["lock", "job", "--", "sh", "-c", &script]);
        let child = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            (output.status.code(), is_running(&child)),
            (Some(code), survives)
        );
        if survives {
            kill(&child);
            wait_for("the child's exit", || (!is_running(&child)).then_some(()));
        }
    }
}

#[test]
fn a_leader_exits_when_its_key_is_deleted() {
    let server = Etcd::varve();
    let mut leader = Holder::start(&server, &["elect", "job", "started"]);
    leader.ctl.good(&["del", &leader.words[0]]);
    leader.assert_fails("session expired");
}
