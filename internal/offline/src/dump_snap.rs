//! `etcd-dump-snap`: prints and verifies Raft snapshots, databases received from a leader, and saved snapshots.
//!
//! Nothing is locked, written or renamed, so the member may be running.
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use varve_proto::walpb;
use varve_state::directory::locate::{Kind, Located, locate};
use varve_state::layout::{DB, LSM, RECEIVED_DB_SUFFIX};
use varve_state::read_only::ReadOnlyFs;
use varve_wal::Wal;

use crate::console::{Console, is_broken_pipe};
use crate::dump_db::{DbFile, Summary, Verdict};
use crate::wal_reader::check_one_wal;

mod args;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod snapshot;
mod store;
mod unchecked;

pub use args::Cli;

use snapshot::Snapshot;
use unchecked::entries;

const SNAP_SUFFIX: &str = ".snap";
/// How long to retry the read of a database that a running member changes.
const TIMEOUT: Duration = Duration::from_secs(10);

/// One file's contents.
#[derive(Debug)]
enum Report {
    Snapshot(Box<Snapshot>),
    Database(Box<Summary>),
}

/// Runs the command line. Returns false if a path is corrupt or unreadable, or if `--verify` finds nothing in it.
///
/// # Errors
/// The output cannot be written.
pub fn run(cli: &Cli, console: &mut Console<'_>) -> Result<bool> {
    let mut is_good = true;
    for path in &cli.paths {
        is_good &= or_complain(show_path(cli, path, console), console)?;
    }
    Ok(is_good)
}

/// One unreadable file does not keep the others from being shown.
fn or_complain(outcome: Result<bool>, console: &mut Console<'_>) -> Result<bool> {
    match outcome {
        Err(error) if !is_broken_pipe(&error) => {
            console.complain(&format_args!("{error:#}"))?;
            Ok(false)
        }
        outcome => outcome,
    }
}

fn show_path(cli: &Cli, path: &Path, console: &mut Console<'_>) -> Result<bool> {
    let found = locate(path)?;
    check_one_wal(&found, cli.wal_dir.as_deref())?;
    let wal = cli.wal_dir.as_ref().or(found.wal.as_ref());
    let known = match wal.map(|wal| Wal::valid_snapshot_entries(&ReadOnlyFs::real(), wal)) {
        Some(Err(error)) if cli.wal_dir.is_some() => {
            console.warn(&format_args!(
                "the snapshots are not compared with the WAL: {error}"
            ))?;
            None
        }
        // A member's WAL may be elsewhere, and its corruption is for `etcd-dump-wal` to report.
        known => known.and_then(Result::ok),
    };
    let (mut is_good, mut checked) = (true, files(&found)?);
    for file in &checked {
        let report = Report::of(file, known.as_deref(), console);
        let shown = report.and_then(|(report, file)| report.show(cli, &file, console));
        is_good &= or_complain(shown, console)?;
    }
    // A restore of a member's directory uses its database.
    let has_database = match found.kind {
        Kind::DataDir | Kind::MemberDir | Kind::WalDir => found.snap.is_some(),
        Kind::SnapDir => [DB, LSM].iter().any(|name| path.join(name).exists()),
        _ => false,
    };
    if cli.verify && has_database {
        let report = Report::of_database(path, console);
        let shown = report.and_then(|(report, file)| {
            let shown = report.show(cli, &file, console);
            // `db` may be a symbolic link to that file.
            let link = found.snap.as_ref().filter(|_| file.is_file());
            checked.extend(link.map(|snap| snap.join(DB)));
            checked.push(file);
            shown
        });
        is_good &= or_complain(shown, console)?;
    }
    if cli.verify {
        if found.kind == Kind::LsmStore {
            checked = vec![found.lsm_store()?];
        }
        unchecked::report(&found, &checked, console)?;
    }
    if checked.is_empty() && is_good {
        let path = path.display();
        ensure!(
            !cli.verify,
            "no snapshots found in {path}, so nothing was checked"
        );
        let is_member = found.snap.is_some();
        console.note(&if is_member {
            "no snapshots found. A member writes its first Raft snapshot after --snapshot-count entries, which is 10,000 or \
             100,000 by default. Run etcd-dump-wal to see its entries, or etcd-dump-db to see its keys"
        } else {
            "no snapshots found"
        })?;
    }
    Ok(is_good)
}

/// The directory in which the snapshots of a path are, unless it is a file.
fn snapshot_dir(found: &Located) -> Option<&Path> {
    match (found.kind, &found.snap) {
        (Kind::DataDir | Kind::MemberDir | Kind::SnapDir | Kind::WalDir, Some(snap)) => Some(snap),
        (Kind::OtherDir, _) => Some(&found.path),
        _ => None,
    }
}

/// The files that a path stands for, oldest first.
fn files(found: &Located) -> Result<Vec<PathBuf>> {
    let Some(dir) = snapshot_dir(found) else {
        return Ok(vec![found.path.clone()]);
    };
    let mut paths = entries(dir)?;
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // macOS stores a file's attributes in `._NAME`.
        !name.starts_with('.')
            && (name.ends_with(SNAP_SUFFIX) || name.ends_with(RECEIVED_DB_SUFFIX))
    });
    Ok(paths)
}

impl Report {
    /// Returns the report and the file that it describes.
    fn of(
        file: &Path,
        known: Option<&[walpb::Snapshot]>,
        console: &mut Console<'_>,
    ) -> Result<(Self, PathBuf)> {
        let found = locate(file)?;
        let name = file.to_string_lossy();
        let is_named_snapshot = name.ends_with(SNAP_SUFFIX) || name.ends_with(".broken");
        match found.kind {
            Kind::Database | Kind::LsmStore | Kind::Packed(_) => {
                return Self::of_database(file, console);
            }
            Kind::RaftSnapshot => {}
            Kind::Empty | Kind::Unknown if is_named_snapshot => {}
            _ => return Err(found.unexpected("a snapshot").into()),
        }
        let snapshot = Snapshot::read(&ReadOnlyFs::real(), file, known)?;
        Ok((Self::Snapshot(Box::new(snapshot)), file.to_owned()))
    }

    fn of_database(path: &Path, console: &mut Console<'_>) -> Result<(Self, PathBuf)> {
        let file = DbFile::locate(path, TIMEOUT, console.is_watched())?;
        let verdict = Verdict::of(&file)?;
        let summary = Summary::read(&file, Some(&verdict))?;
        file.warn_of_caveats(None, console)?;
        verdict.warn_of_origin(console)?;
        verdict.warn_of_faults(console)?;
        Ok((Self::Database(Box::new(summary)), file.path))
    }

    /// Prints the file; false when it is damaged.
    fn show(&self, cli: &Cli, file: &Path, console: &mut Console<'_>) -> Result<bool> {
        let flaw = match self {
            Self::Snapshot(snapshot) => snapshot.flaw(),
            Self::Database(database) => database.flaw.clone(),
        };
        if cli.json {
            writeln!(console.out, "{}", self.json(cli, file, flaw.as_deref()))?;
        } else if cli.verify {
            let verdict = if flaw.is_none() { "OK" } else { "DAMAGED" };
            writeln!(console.out, "{verdict}: {}", file.display())?;
        } else {
            console.heading(&file.display().to_string())?;
            match self {
                Self::Snapshot(snapshot) => snapshot.print(cli.v2_store, console)?,
                Self::Database(database) => database.print(console)?,
            }
        }
        if let Some(flaw) = &flaw {
            console.complain(flaw)?;
        }
        Ok(flaw.is_none())
    }

    fn json(&self, cli: &Cli, file: &Path, flaw: Option<&str>) -> Json {
        let mut object = match self {
            Self::Snapshot(snapshot) => snapshot.json(cli.v2_store),
            Self::Database(database) => database.json(),
        };
        object["file"] = json!(file.display().to_string());
        object["ok"] = json!(flaw.is_none());
        object["flaw"] = json!(flaw);
        object
    }
}
