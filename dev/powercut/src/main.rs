//! Tests recovery from power loss on real file systems (`docs/guide/src/testing.md`).
//!
//! `dev/powercut/run` starts this program in a virtual machine. It records the disk writes of each workload, and checks
//! every state that replaying them produces.
#![expect(clippy::print_stdout, reason = "the report goes to the console")]

mod cluster;
mod control;
mod disk;
mod log;
mod model;
mod replay;
mod store;
mod workload;
mod write_log;

use anyhow::{Result, bail, ensure};
use varve_mvcc::EngineKind::{Btree, Lsm};
use varve_mvcc::vfs::RealFs;

use crate::cluster::Cluster;
use crate::control::Omission;
use crate::disk::Disk;
use crate::log::Log;
use crate::store::Store;
use crate::workload::Workload;

const FILE_SYSTEMS: [&str; 2] = ["ext4", "xfs"];

/// The name under which a WAL opens its first segment.
const FIRST_SEGMENT: &str = "/create.tmp";

/// A name and a workload. A control also has the suffix of the files that lose a sync, and must fail.
const CASES: [(&str, &dyn Workload, Option<&str>); 10] = [
    ("wal", &Log, None),
    ("btree", &Store::Engine(Btree), None),
    ("lsm", &Store::Engine(Lsm), None),
    ("db-btree", &Store::Db(Btree), None),
    ("db-lsm", &Store::Db(Lsm), None),
    ("server-btree", &Cluster("btree"), None),
    ("server-lsm", &Cluster("lsm"), None),
    ("control-wal", &Log, Some(FIRST_SEGMENT)),
    ("control-db", &Store::Db(Lsm), Some(".log")),
    ("control-btree", &Store::Engine(Btree), Some("/db")),
];

fn main() -> Result<()> {
    ensure!(
        std::env::var_os("VARVE_POWERCUT_GUEST").is_some(),
        "this program overwrites block devices; start it in a virtual machine with dev/powercut/run"
    );
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let names = CASES.map(|(name, ..)| name);
    let known = [&FILE_SYSTEMS[..], &names].concat();
    if let Some(unknown) = arguments.iter().find(|a| !known.contains(&a.as_str())) {
        bail!("unknown name {unknown}; choose from: {}", known.join(" "));
    }
    let is_named = |name: &&str| arguments.iter().any(|argument| argument == name);
    let is_selected = |name, among: &[&str]| is_named(&name) || !among.iter().any(is_named);

    let mut failed = Vec::new();
    for file_system in FILE_SYSTEMS {
        if !is_selected(file_system, &FILE_SYSTEMS) {
            continue;
        }
        let disk = Disk::format(file_system)?;
        for (name, workload, omitted) in CASES {
            if is_selected(name, &names) && !run_case(&disk, name, workload, omitted)? {
                failed.push(format!("{name} on {file_system}"));
            }
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Prints the result, and returns whether it is the expected one.
fn run_case(
    disk: &Disk,
    name: &str,
    workload: &dyn Workload,
    omitted: Option<&'static str>,
) -> Result<bool> {
    let omission = omitted.map(Omission::new);
    let fs = omission
        .as_ref()
        .map_or_else(RealFs::shared, Omission::file_system);
    let log = disk.record(|dir| {
        workload.run(&fs, dir, &|steps| {
            if let (Some(omission), 1..) = (&omission, steps) {
                omission.arm();
            }
            Disk::mark(steps)
        })
    })?;
    let report = replay::check(disk, &log, workload)?;
    let (passed, verdict) = match (&report.violation, omitted) {
        (None, None) => (true, "ok".to_owned()),
        (Some(violation), None) => (false, format!("FAILED: {violation:#}")),
        (None, Some(_)) => (false, "FAILED: the missing sync was not found".to_owned()),
        (Some(violation), Some(_)) => (true, format!("ok, found the missing sync: {violation:#}")),
    };
    println!(
        "{:4} {name:13} {:3} flush points, {:3} partial points, {:3} distinct: {verdict}",
        disk.file_system, report.flush_points, report.partial_points, report.distinct
    );
    Ok(passed)
}
