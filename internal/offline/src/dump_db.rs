//! `etcd-dump-db`: what stands in a member's database, a file in bbolt's format or a store of the engine `lsm`.
//!
//! Read-only, without locks, on a running member's file too: `file` explains how a read sees one commit. Long
//! listings are read in pieces, each from one commit.
//!
//! `list-bucket`, `iterate-bucket`, `scan-keys` and `hash` print what etcd's tool of that name prints;
//! `page` and `pages` what bbolt's do. The pages are read by `varve-backend-btree`.
use std::path::Path;

use anyhow::Result;

use crate::console::Console;

mod args;
mod buckets;
mod caveats;
pub(crate) mod check;
mod decode;
mod diff;
mod embedded;
mod file;
mod foreign;
mod freeze;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod get;
mod hash;
mod index;
mod keyspace;
mod nested;
mod pages;
pub(crate) mod readable;
mod rows;
mod scan;
mod size;
mod store;
mod summary;
mod temp;
mod unpack;
mod user;
mod verdict;

pub use args::Cli;
pub(crate) use file::DbFile;
pub(crate) use hash::hash_kv;
pub(crate) use keyspace::Latest;
pub(crate) use summary::Summary;
pub(crate) use user::User;
pub(crate) use varve_state::directory::digest::Digest;
pub(crate) use verdict::Verdict;

use args::Command;

/// Does what the command line asks; false when the file is damaged, or `diff` finds a difference.
///
/// Errors: the command line makes no sense, the system refuses to read, or a running member changes the
/// file faster than it can be read.
pub fn run(cli: &Cli, console: &mut Console<'_>) -> Result<bool> {
    let watched = console.is_watched();
    let open_pages = |path| DbFile::locate(path, cli.timeout, watched);
    match &cli.command {
        Command::ListBucket { path, json } => {
            read(cli, path, console, |db, out| buckets::list(db, *json, out))
        }
        Command::IterateBucket(args) => read(cli, &args.path, console, |db, out| {
            buckets::iterate(db, args, out)
        }),
        Command::ScanKeys {
            path,
            start_revision,
        } => {
            let db = open_pages(path)?;
            db.warn_of_caveats(cli.wal_dir.as_deref(), console)?;
            scan::run(&db, *start_revision, console)
        }
        Command::Get(args) => read(cli, &args.keys.path, console, |db, out| {
            get::get(db, args, out)
        }),
        Command::History(args) => read(cli, &args.path, console, |db, out| {
            get::history(db, args, out)
        }),
        Command::Size(args) => read(cli, &args.path, console, |db, out| size::run(db, args, out)),
        Command::Diff(args) => diff::run(cli, args, console),
        Command::Hash { path } => read(cli, path, console, |db, out| {
            hash::all(db, out)?;
            db.check(out).map(|()| true)
        }),
        Command::HashKv { path, rev } => read(cli, path, console, |db, out| {
            hash::kv(db, *rev, out)?;
            db.check(out).map(|()| true)
        }),
        Command::Info { path, json } => {
            let db = open_pages(path)?;
            db.warn_of_caveats(cli.wal_dir.as_deref(), console)?;
            summary::run(&db, *json, console)
        }
        Command::Check { path, json } => check::run(&open_pages(path)?, *json, console),
        Command::Index { path, json } => {
            let locate = || DbFile::find(path, cli.timeout, watched, None);
            index::run(locate, *json, console)
        }
        Command::Pages { path } => pages::list(&open_pages(path)?, console),
        Command::Page { path, ids } => pages::show(&open_pages(path)?, ids, console),
        Command::Tree { path, bucket, hex } => {
            let name = bucket.as_deref().map(|name| nested::parse(name, *hex));
            pages::tree(&open_pages(path)?, name.transpose()?.as_deref(), console)
        }
    }
}

/// Runs a command on the newest contents of a database, and reports what they may lack.
fn read(
    cli: &Cli,
    path: &Path,
    console: &mut Console<'_>,
    command: impl FnOnce(&DbFile, &mut Console<'_>) -> Result<bool>,
) -> Result<bool> {
    let db = DbFile::locate_with_log(path, cli.timeout, console.is_watched())?;
    db.warn_of_caveats(cli.wal_dir.as_deref(), console)?;
    let outcome = command(&db, console);
    if let Err(error) = db.check_log_was_applied() {
        console.complain(&error)?;
        return outcome.map(|_| false);
    }
    outcome
}
