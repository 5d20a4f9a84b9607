//! `repair-members`: chooses between the Raft configuration and the database's member list.
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};
use varve_machine::apply::conf_change::conf_state;
use varve_raftnode::membership::Cluster;
use varve_state::layout::DataDir;
use varve_state::repair_members::{Record, repair_members};
use varve_vfs::owner;

use crate::console::Console;

#[derive(Debug, Args)]
pub struct RepairMembers {
    /// Data directory of the stopped member
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The member's --wal-dir, if it has one
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// The list that has the cluster's real members [default: show both and change nothing]
    #[arg(long, value_name = "LIST")]
    keep: Option<Keep>,
    /// Start without comparing the log with the other voters'. If it has forked, the cluster can lose writes
    #[arg(long)]
    trust_log: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Keep {
    Raft,
    Database,
}

pub(super) fn run(
    args: &RepairMembers,
    lock_wait: Duration,
    console: &mut Console<'_>,
) -> Result<()> {
    let dir = DataDir::new(&args.data_dir, args.wal_dir.as_deref());
    let keep = args.keep.map(|keep| match keep {
        Keep::Raft => Record::Raft,
        Keep::Database => Record::Database,
    });
    let repair = |keep, trust_log| {
        repair_members(&owner::preserving_fs(), &dir, keep, trust_log, lock_wait)
            .with_context(|| format!("failed to repair the membership in {}", dir.root.display()))
    };
    let found = repair(keep, args.trust_log)?;
    print(console, "raft", &found.raft)?;
    print(console, "database", &found.database)?;
    let kept = keep.map(|keep| match keep {
        Record::Raft => &found.raft,
        Record::Database => &found.database,
    });
    let Some(next) = &repair(None, false)?.resolved else {
        bail!(
            "the lists differ; repeat the command with --keep raft or --keep database, whichever has the cluster's real members"
        );
    };
    print(console, "the next start uses", next)?;
    if kept.is_some_and(|kept| conf_state(kept) != conf_state(next)) {
        bail!(
            "the conf changes in the WAL lead to another list; use `varvectl member` or --force-new-cluster to change it"
        );
    }
    Ok(())
}

fn print(console: &mut Console<'_>, title: &str, cluster: &Cluster) -> Result<()> {
    writeln!(console.out, "{title}:")?;
    for member in cluster.members() {
        let role = if member.is_learner {
            "learner"
        } else {
            "voter"
        };
        writeln!(
            console.out,
            "  {:x} {role} {:?} {:?}",
            member.id, member.name, member.peer_urls
        )?;
    }
    Ok(())
}
