//! `repair`: shows what a stopped member's files prove, and carries out a repair that needs an operator's word.
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};
use varve_backend::ErrorKind;
use varve_diagnosis::remedy::Subject;
use varve_machine::{EngineKind, StartError};
use varve_state::directory::locate::locate;
use varve_state::directory::repair::{Plan, Remedy, Source};
use varve_state::evidence::{Files, Objection};
use varve_state::layout::DataDir;
use varve_vfs::owner;

use crate::console::Console;
use crate::wal_reader::check_one_wal;

/// The exit code if there is a plan, but it was not applied.
const NOT_APPLIED: u8 = 2;

#[derive(Debug, Args)]
pub struct Repair {
    /// Data directory of the stopped member
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The member's --wal-dir, if it has one
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Source of the member's data [default: peers, or wal for the only member]
    #[arg(long, value_name = "SOURCE")]
    from: Option<Origin>,
    /// The member's --backend, if its database is missing [default: btree]
    #[arg(long, value_name = "ENGINE")]
    backend: Option<Backend>,
    /// The member's --config-file, for the next step that this command may suggest
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// Carry out the plan [default: show it, change nothing and exit with 2]
    #[arg(long)]
    apply: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Origin {
    /// Rebuild the database from the WAL now
    Wal,
    /// Let the next start get the database from a peer or the archive
    Peers,
    /// Keep the database file, although it fails its checksums
    Database,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Backend {
    Btree,
    Lsm,
}

pub(super) fn run(args: &Repair, console: &mut Console<'_>) -> Result<u8> {
    let located = locate(&args.data_dir)?;
    check_one_wal(&located, args.wal_dir.as_deref())?;
    // Beside a separate WAL, the data directory of a lost volume is empty.
    let root = match located.require_data_dir() {
        Err(_) if args.wal_dir.is_some() && args.data_dir.is_dir() => &args.data_dir,
        found => found?,
    };
    let mut files = Files::new(
        owner::preserving_fs(),
        DataDir::new(root, args.wal_dir.as_deref()),
    );
    files.engine = args.backend.map(|backend| match backend {
        Backend::Btree => EngineKind::Btree,
        Backend::Lsm => EngineKind::Lsm,
    });
    let source = args.from.map(|from| match from {
        Origin::Wal => Source::Wal,
        Origin::Peers => Source::Peers,
        Origin::Database => Source::Database,
    });
    let context = || format!("failed to repair {}", root.display());
    let flags = Subject {
        config_file: args.config_file.clone(),
        ..Subject::default()
    };
    let plan = files
        .plan(source, Some(&flags))
        .map_err(explain)
        .with_context(context)?;
    print_evidence(&plan, console)?;
    let objection = Objection::with_journal(&files.fs, &files.dir, &plan.found.journal)?;
    let summary = match &plan.remedy {
        Remedy::Nothing => {
            writeln!(console.out, "Nothing to repair")?;
            return Ok(0);
        }
        Remedy::Impossible(reason) => bail!("{}: {reason}", context()),
        Remedy::Finish => "complete the interrupted repair",
        Remedy::From(Source::Wal) => {
            "rebuild the database from the WAL, and move the old files to member/corrupt\n\
             Only if:  no volume is unmounted, this is the WAL that the member last ran with, and the member was never \
             started from a backup"
        }
        Remedy::From(Source::Peers) if objection == Some(Objection::Outvoted) => {
            "let the next start get the quorum's data from a Varve peer, and move the old files to member/corrupt\n\
             Only if:  the quorum's data is right, and a Varve member that has it is running. The member cannot start without one"
        }
        Remedy::From(Source::Peers) => {
            "let the next start get the database from a Varve peer or the archive, and move the old files to member/corrupt\n\
             Only if:  no volume is unmounted, and this is the WAL that the member last ran with"
        }
        Remedy::From(Source::Database) => {
            "keep the database as it is, and move its checksums to member/corrupt\n\
             Only if:  you changed the file on purpose. Any corrupt value in it will be served"
        }
    };
    writeln!(console.out, "Plan:     {summary}")?;
    if !args.apply {
        writeln!(
            console.out,
            "Nothing was changed. To carry out the plan, add --apply"
        )?;
        return Ok(NOT_APPLIED);
    }
    let owner = member_user(&files.dir.wal).with_context(context)?;
    if rustix::process::geteuid().is_root() && owner != 0 {
        bail!(
            "{}: the member could not read files that root writes; run this command as user {owner}",
            context()
        );
    }
    files
        .carry_out(plan)
        .map_err(explain)
        .with_context(context)?;
    writeln!(console.out, "Done. Start the member")?;
    Ok(0)
}

/// The owner of the newest WAL segment. The directory can be a mount point, which belongs to root.
fn member_user(wal: &Path) -> std::io::Result<u32> {
    let paths = wal.read_dir()?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<std::io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    let newest = paths.iter().max().map_or(wal, PathBuf::as_path);
    Ok(newest.metadata()?.uid())
}

fn print_evidence(plan: &Plan, console: &mut Console<'_>) -> Result<()> {
    let found = &plan.found;
    let [database, wal] = found.describe();
    writeln!(console.out, "Database: {database}\nWAL:      {wal}")?;
    let members = found.members();
    let members: Vec<_> = members.members().map(|m| format!("{:x}", m.id)).collect();
    if !members.is_empty() {
        writeln!(console.out, "Members:  {}", members.join(", "))?;
    }
    for error in [&found.stored.corruption, &found.log_error]
        .into_iter()
        .flatten()
    {
        writeln!(console.out, "Error:    {error}")?;
    }
    writeln!(console.out, "Proof:    {}", found.proof())?;
    if let Some(problem) = &plan.problem {
        writeln!(console.out, "Problem:  {problem}")?;
    }
    Ok(())
}

fn explain(error: StartError) -> anyhow::Error {
    let is_locked = match &error {
        StartError::Backend(error) => matches!(error.kind(), ErrorKind::Locked { .. }),
        StartError::Raft(varve_raftnode::Error::Wal(varve_wal::Error::Locked { .. })) => true,
        _ => false,
    };
    let error = anyhow::Error::new(error);
    if is_locked {
        error.context("the member is running; stop it first")
    } else {
        error
    }
}
