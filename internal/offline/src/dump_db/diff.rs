//! `diff`: compares two members' keys, their other replicated state and their WALs.
//!
//! Standard output has only the differences that decide the exit code. What was compared, and the differences that
//! are expected between correct members, are notes.
use std::path::PathBuf;

use anyhow::{Result, ensure};
use varve_mvcc::schema;
use varve_state::directory::locate::{Kind, Located, locate};

use super::args::{Cli, Diff};
use super::file::DbFile;
use crate::console::Console;

mod keys;
mod log;
pub(super) mod records;
mod wal;

use wal::Outcome;

/// Returns false if the inputs differ or are corrupt, or if nothing could be compared.
pub(super) fn run(cli: &Cli, args: &Diff, console: &mut Console<'_>) -> Result<bool> {
    ensure!(
        cli.wal_dir.is_none(),
        "diff reads two members, so it does not accept --wal-dir; pass two WAL directories to compare them"
    );
    let inputs = [locate(&args.first)?, locate(&args.second)?];
    let is_wal = |input: &Located| matches!(input.kind, Kind::WalDir | Kind::WalSegment);
    let applied = |console: &mut Console<'_>| -> Result<_> {
        let mut applied = [None; 2];
        let databases = inputs.iter().zip(&mut applied);
        for (input, slot) in databases.filter(|(input, _)| !is_wal(input)) {
            match last_applied(cli, input) {
                Ok(found) => *slot = found,
                Err(error) => console.warn(&format_args!(
                    "a fork in the last entries can look like a leader change, because the applied index of {} is \
                     unknown: {error:#}",
                    input.path.display()
                ))?,
            }
        }
        Ok(applied)
    };
    if let Some(input) = inputs.iter().find(|input| is_wal(input)) {
        ensure!(
            !args.is_keys_only(),
            "{} is a WAL, so --keys-only, --prefix, --kind, --namespace, --rev and --values-only do not apply",
            input.path.display()
        );
        let [first, second] = inputs.each_ref().map(|input| {
            let given = is_wal(input).then_some(&input.path);
            given
                .or_else(|| wal_of(input))
                .ok_or_else(|| input.unexpected("a WAL"))
        });
        return Ok(
            wal::run([first?, second?], applied(console)?, args.json, console)? == Outcome::Equal,
        );
    }

    let databases = databases(cli, args, console);
    let wals = inputs.each_ref().map(wal_of);
    let ([Some(first), Some(second)], false) = (wals, args.is_keys_only()) else {
        return databases;
    };
    if let Some(missing) = [first, second].into_iter().find(|wal| !wal::exists(wal)) {
        let is_equal = databases?;
        console.note(&format_args!(
            "the WALs were not compared, because there is none in {}; pass two WAL directories to compare them",
            missing.display()
        ))?;
        return Ok(is_equal);
    }
    // The WALs are most useful when a database is lost.
    let is_equal = match databases {
        Ok(is_equal) => is_equal,
        Err(error) => {
            console.complain(&format_args!("the databases were not compared: {error:#}"))?;
            false
        }
    };
    Ok(
        wal::run([first, second], applied(console)?, args.json, console)? != Outcome::Different
            && is_equal,
    )
}

/// The WAL that is compared together with an input's database.
fn wal_of(input: &Located) -> Option<&PathBuf> {
    match input.kind {
        Kind::DataDir | Kind::MemberDir => input.wal.as_ref(),
        // A member's database and segments were copied into one directory.
        Kind::SnapDir => Some(&input.path).filter(|dir| wal::exists(dir)),
        _ => None,
    }
}

/// The index and term of the last entry that an input's database has applied. A term of 0 is unknown.
fn last_applied(cli: &Cli, input: &Located) -> Result<Option<(u64, u64)>> {
    let db = DbFile::locate_with_log(&input.path, cli.timeout, false)?;
    let read = db.look(|snapshot| {
        let number = |name: &str| {
            snapshot
                .get(schema::META, name.as_bytes())
                .map(records::number)
        };
        Ok((
            number(schema::META_CONSISTENT_INDEX)?,
            number(schema::META_TERM)?,
        ))
    });
    let (index, term) = read?;
    Ok(index.map(|index| (index, term.unwrap_or(0))))
}

fn databases(cli: &Cli, args: &Diff, console: &mut Console<'_>) -> Result<bool> {
    let (timeout, watched) = (cli.timeout, console.is_watched());
    let first = DbFile::locate_with_log(&args.first, timeout, watched)?;
    let second = DbFile::locate_with_log(&args.second, timeout, watched)?;
    let dbs = [&first, &second];
    for db in dbs {
        db.warn_of_caveats(None, console)?;
    }
    let mut is_equal = keys::run(dbs, args, console)?;
    if !args.is_keys_only() {
        is_equal &= records::run(dbs, is_equal, args.json, console)?;
    }
    for db in dbs {
        if let Err(error) = db.check_log_was_applied() {
            console.complain(&error)?;
            is_equal = false;
        }
    }
    Ok(is_equal)
}
