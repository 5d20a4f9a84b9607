//! `verify`: whether a member could start from a data directory and would find all that it had, or whether a snapshot is intact.
//!
//! The log and the database are checked as by `etcd-dump-wal --verify` and `etcd-dump-db check`, and then examined as by
//! the server's startup.
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use varve_state::directory::locate::locate;
use varve_state::directory::plan::Plan;
use varve_state::evidence::{Files, Journal, Objection, Pairing, StoredState};
use varve_state::layout::DataDir;
use varve_state::read_only::ReadOnlyFs;

use super::args::Verify;
use super::exit::bad_arguments;
use crate::console::Console;
use crate::dump_db::{self, DbFile};
use crate::dump_wal;
use crate::wal_reader::{Place, check_one_wal};

/// How long the copy of a running member's database may go without progress.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Checks a snapshot or a data directory. An error when something is wrong with it.
pub(super) fn run(args: &Verify, console: &mut Console<'_>) -> Result<()> {
    let path = args.path.as_ref().or(args.data_dir.as_ref());
    let path = path.context("a snapshot or a data directory is required")?;
    if args.data_dir.is_some() || path.is_dir() {
        return check_directory(path, args.wal_dir.as_deref(), console);
    }
    if args.wal_dir.is_some() {
        // A mistyped directory gets its own error.
        locate(path)?;
        return Err(bad_arguments("--wal-dir requires a data directory"));
    }
    let file = DbFile::locate(path, TIMEOUT, console.is_watched())?;
    file.check_is_restorable()?;
    if !dump_db::check::run(&file, false, console)? {
        bail!("{} is corrupt", path.display());
    }
    Ok(())
}

fn check_directory(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    console: &mut Console<'_>,
) -> Result<()> {
    let located = locate(data_dir)?;
    check_one_wal(&located, wal_dir)?;
    let data_dir = located.require_data_dir()?;
    let wal = Place::find(&[data_dir.to_owned()], wal_dir)?;
    wal.print_notes(console)?;
    let log_is_sound = dump_wal::verify::run(&wal, false, console)?;
    let database_is_sound = check_database(data_dir, console)?;
    if !log_is_sound || !database_is_sound {
        bail!("{} is corrupt", data_dir.display());
    }
    let files = Files::new(ReadOnlyFs::real(), DataDir::new(data_dir, wal_dir));
    let (database, journal) = (files.database()?, Journal::read(&files.fs, &files.dir)?);
    match Objection::with_journal(&files.fs, &files.dir, &journal)? {
        Some(Objection::Installing | Objection::Abandoning) => {
            bail!(
                "a repair was interrupted; start the member or run varveutl repair to complete it"
            )
        }
        Some(outvoted @ Objection::Outvoted) => bail!(
            "{outvoted}, so it would serve no clients; to replace its data with the quorum's, run varveutl repair"
        ),
        None => {}
    }
    // The checks above have read every row.
    let stored = StoredState::read(&database, false)?;
    let found = files.examine(database, stored, journal)?;
    if let Some(problem) = found.local.problem() {
        let [database, wal] = found.describe();
        bail!("{problem} (database: {database}; WAL: {wal})");
    }
    let plan = Plan::read(&files, None)
        .and_then(|plan| plan.admit(plan.default_policy()?).map(|_| plan))
        .context("a member cannot start from these files")?;
    if let Some(received) = &plan.received
        && !check_database(received, console)?
    {
        bail!(
            "{} is corrupt, and a start would install it",
            received.display()
        );
    }
    // The examination has compared the WAL only with the installed database.
    if plan.shortened_to.is_some() {
        bail!("the WAL has lost entries: {plan}");
    }
    if found.pairing != Pairing::Proven {
        writeln!(
            console.out,
            "Proof that the WAL belongs to the database: {}",
            found.proof()
        )?;
    }
    writeln!(console.out, "OK: {plan}")?;
    Ok(())
}

fn check_database(path: &Path, console: &mut Console<'_>) -> Result<bool> {
    let file = DbFile::locate(path, TIMEOUT, console.is_watched())?;
    dump_db::check::run(&file, false, console)
}
