//! Opening a large store after a clean stop and after a kill, and the memory that it takes.
//!
//! Stores are filled and opened by children of this process: one can be killed, and the memory of the other is
//! that of a server which just started. After a kill the last revision that was acknowledged must be there.
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use varve_vfs::RealFs;

use super::bed::{PAIR_LEN, VALUE_LEN, append, file_bytes, fill as fill_with, mib};
use crate::ours::{self, KEY};
use crate::setting::Setting;
use crate::shared::engines::Registered;
use crate::shared::process::{anonymous_bytes, resident_bytes};
use crate::shared::table::Table;
use crate::workload::{Values, revision};

/// The first argument of a child that fills a store: then engine, directory, revisions, and how it ends.
pub(crate) const FILL: &str = "fill-a-store";

/// The first argument of a child that opens a store: then engine, directory, revisions.
pub(crate) const OPEN: &str = "open-a-store";

const STOPPED: &str = "stopped";
const KILLED: &str = "killed";

pub(crate) fn run(setting: &Setting) -> Result<Table> {
    let revisions = setting.data_bytes(1024) / PAIR_LEN;
    println!("\nOpening {revisions} revisions of {VALUE_LEN} B, until the last one is read:");
    let mut table = Table::new(
        "engine",
        &[
            "before",
            "files, MiB",
            "opening, ms",
            "memory of its own, MiB",
            "resident with mapped files, MiB",
        ],
    );
    for ours in ours::persistent(setting) {
        for ending in [STOPPED, KILLED] {
            let dir = setting.directory()?;
            let acknowledged = filled(ours.name, dir.path(), revisions, ending)?;
            let files = mib(file_bytes(dir.path())).to_string();
            let opened = child(&[
                OPEN,
                ours.name,
                text(dir.path())?,
                &acknowledged.to_string(),
            ])
            .output()
            .context("cannot start a child")?;
            ensure!(
                opened.status.success(),
                "{} {ending}: {}",
                ours.name,
                String::from_utf8_lossy(&opened.stderr)
            );
            let printed = String::from_utf8(opened.stdout)?;
            let mut cells = vec![ending, &files];
            cells.extend(printed.split_whitespace());
            table.row(ours.name, &cells);
        }
    }
    Ok(table)
}

/// Has a store filled. Returns how many revisions were acknowledged.
fn filled(engine: &str, dir: &Path, revisions: u64, ending: &str) -> Result<u64> {
    let mut filler = child(&[FILL, engine, text(dir)?, &revisions.to_string(), ending])
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start a child")?;
    let lines = BufReader::new(filler.stdout.take().context("a child has no output")?).lines();
    let mut acknowledged = 0;
    for line in lines {
        acknowledged = line?.parse()?;
        // It goes on with small commits, and is killed in the middle of one.
        if ending == KILLED && acknowledged > revisions + 1000 {
            filler.kill()?;
        }
    }
    let status = filler.wait()?;
    ensure!(
        ending == KILLED || status.success(),
        "{engine} could not be filled"
    );
    Ok(acknowledged)
}

fn child(arguments: &[&str]) -> Command {
    let program = std::env::current_exe().unwrap_or_else(|_| "/proc/self/exe".into());
    let mut command = Command::new(program);
    command.args(arguments);
    command
}

fn text(path: &Path) -> Result<&str> {
    path.to_str()
        .context("the name of the directory is no UTF-8")
}

fn find(name: &str) -> Result<&'static Registered> {
    let found = crate::shared::engines::ALL
        .iter()
        .find(|ours| ours.name == name);
    found.with_context(|| format!("no engine is called {name}"))
}

/// The child that fills a store. It prints the number of revisions after each commit.
pub(crate) fn fill(engine: &str, dir: &str, revisions: &str, ending: &str) -> Result<()> {
    let engine = find(engine)?.open(RealFs::shared(), Path::new(dir))?;
    let mut out = std::io::stdout().lock();
    // A parent that is gone is noticed by the commits below.
    let mut told = |next: u64| writeln!(out, "{next}").and_then(|()| out.flush());
    let mut next = revisions.parse()?;
    fill_with(&*engine, next, |next| drop(told(next)))?;
    let values = Values::new();
    if ending == KILLED {
        loop {
            next = append(&*engine, &values, next, 100)?;
            told(next)?;
        }
    }
    engine.prepare_reopening();
    Ok(())
}

/// The child that opens a store. It prints the last cells of a row.
pub(crate) fn open(engine: &str, dir: &str, revisions: &str) -> Result<()> {
    let last = revisions.parse::<u64>()? - 1;
    let ours = find(engine)?;
    let began = Instant::now();
    let engine = ours.open(RealFs::shared(), Path::new(dir))?;
    let value = engine.snapshot()?.get(KEY, &revision(last))?;
    let took = began.elapsed();
    value.with_context(|| format!("revision {last} was acknowledged and is lost"))?;
    let own = anonymous_bytes(std::process::id()).unwrap_or_default();
    let resident = resident_bytes().unwrap_or_default();
    println!(
        "{:.1} {} {}",
        took.as_secs_f64() * 1e3,
        mib(own),
        mib(resident)
    );
    Ok(())
}
