//! Readers and a writer in separate processes, which are paused and killed at random.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};

use rustix::process::{Pid, Signal, kill_process};
use varve_mvcc::{Db, DbOptions};

use super::bank::{Bank, audit};

const ROLE: &str = "VARVE_TEST_BANK_ROLE";
const DIRECTORY: &str = "VARVE_TEST_BANK_DIRECTORY";
const REPORT: &str = "report: ";

fn options() -> DbOptions {
    let options = Db::options().concurrent_readers(true);
    options.index_memory(64 << 10).retain_revisions(5)
}

/// Unlike `println!`, this bypasses the test harness's capture.
fn report(transfers: u64) {
    let line = format!("{REPORT}{transfers}\n");
    io::stdout().write_all(line.as_bytes()).unwrap();
}

/// Reports each durable transfer, until its output is closed.
fn write(dir: &Path) {
    let db = options().open(dir).unwrap();
    let (mut bank, same) = (Bank::of(&db), db.clone());
    std::thread::spawn(move || while same.reclaim().is_ok() {});
    loop {
        bank.transfer(&db);
        report(bank.transfers);
    }
}

/// Audits one revision for each line of input.
fn read(dir: &Path) {
    let db = options().read_only(true).open(dir).unwrap();
    for _ in io::stdin().lines() {
        report(audit(&db).unwrap());
    }
}

struct Process {
    child: Child,
    reports: Receiver<u64>,
}

impl Process {
    fn start(role: &str, dir: &Path) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "--nocapture",
                std::thread::current().name().unwrap(),
            ])
            .env(ROLE, role)
            .env(DIRECTORY, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (sender, reports) = mpsc::channel();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let parse = |line: io::Result<String>| line.ok()?.split_once(REPORT)?.1.parse().ok();
        std::thread::spawn(move || lines.filter_map(parse).try_for_each(|n| sender.send(n)));
        Self { child, reports }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for a report, and returns the newest one.
    fn latest(&self) -> u64 {
        let next = self.reports.recv_timeout(varve_testkit::TIMEOUT);
        let next = next.expect("the process failed or hangs");
        self.reports.try_iter().last().unwrap_or(next)
    }

    fn audit(&mut self) -> u64 {
        self.signal(Signal::CONT);
        writeln!(self.child.stdin.as_mut().unwrap()).unwrap();
        self.latest()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

struct Reader {
    process: Process,
    /// The transfers that were durable before it started, and those that it has shown.
    at_least: u64,
    shown: Option<u64>,
}

impl Reader {
    fn check(&mut self) -> u64 {
        let found = self.process.audit();
        assert!(found >= self.at_least, "{found} of {}", self.at_least);
        assert_eq!(*self.shown.get_or_insert(found), found);
        found
    }
}

#[test]
fn readers_are_exact_although_both_sides_are_paused_and_killed() {
    if let (Ok(role), Some(dir)) = (std::env::var(ROLE), std::env::var_os(DIRECTORY)) {
        let play = if role == "writer" { write } else { read };
        return play(dir.as_ref());
    }
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (dir, mut random) = (tempfile::tempdir().unwrap(), fastrand::Rng::with_seed(seed));
    let (dir, mut readers) = (dir.path(), Vec::<Reader>::new());
    let mut writer = Process::start("writer", dir);
    let mut durable = writer.latest();
    let start_reader = |at_least| Reader {
        process: Process::start("reader", dir),
        at_least,
        shown: None,
    };
    for _ in 0..60 {
        match random.u8(..6) {
            0 => {
                writer.signal(Signal::STOP);
                readers.push(start_reader(durable));
                durable = readers.last_mut().unwrap().check();
                writer.signal(Signal::CONT);
            }
            1 => {
                drop(writer);
                readers.push(start_reader(durable));
                durable = readers.last_mut().unwrap().check();
                writer = Process::start("writer", dir);
                let next = writer.latest();
                assert!(next > durable, "{next} after {durable}");
            }
            2 => {
                // This may stop it at any point of opening.
                readers.push(start_reader(durable));
                std::thread::sleep(std::time::Duration::from_micros(random.u64(..20_000)));
                readers.last().unwrap().process.signal(Signal::STOP);
            }
            3 if !readers.is_empty() => drop(readers.remove(random.usize(..readers.len()))),
            _ if !readers.is_empty() => {
                let which = random.usize(..readers.len());
                durable = durable.max(readers[which].check());
            }
            _ => {}
        }
        // The writer continues, whatever its readers do.
        let target = durable + random.u64(1..30);
        while durable < target {
            durable = durable.max(writer.latest());
        }
    }
    drop(writer);
    for reader in &mut readers {
        reader.check();
    }
    drop(readers);
    let db = options().open(dir).unwrap();
    assert!(audit(&db).unwrap() >= durable);
    db.compact(db.revision()).unwrap();
    db.erase().expect("killed readers have no pins");
}
