//! The command line of `varveutl`: etcdutl's commands and flags.
mod from_wal;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;
use varve_machine::CompatVersion;
use varve_state::recover::Bump;

pub(super) use self::from_wal::FromWal;
use super::archive::args::{ArchiveCommand, Location, RecoveryTarget};
use super::certs::args::CertsCommand;
use super::exit::bad_arguments;
use super::new_member::NewMember;
use super::repair_members::RepairMembers;
use super::salvage::args::Salvage;
use crate::console::Console;
use crate::flags::values::duration;

const EXAMPLES: &str = "\
Examples:
  varveutl snapshot status backup.db -w table
  varveutl verify backup.db
  varveutl restore backup.db --data-dir /var/lib/etcd
  varveutl snapshot restore backup.db --certs-dir tls --advertise-host 10.0.0.1
  varveutl restore --snapshot backup.db --data-dir /var/lib/restored /var/lib/etcd
  varveutl verify --data-dir /var/lib/etcd
  varveutl salvage /var/lib/etcd --output salvaged.db
  varveutl certs create tls --member a=10.0.0.1 --client root

Supports data directories of etcd 3.4 to 3.7 and of both Varve storage engines.";

/// Offline administration of etcd and Varve data, compatible with etcdutl.
#[derive(Debug, Parser)]
#[command(name = "varveutl", version, after_help = EXAMPLES)]
pub struct Cli {
    /// Set the output format (fields, json, protobuf, simple, table)
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORMAT",
        default_value = "simple"
    )]
    pub write_out: String,

    /// Time to wait for a database that is in use (0 waits indefinitely)
    #[arg(long, global = true, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub timeout: Duration,

    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Inspect and restore snapshots
    Snapshot {
        #[command(subcommand)]
        command: SnapshotCommand,
    },
    /// Restore a data directory from a snapshot, an archive, or a snapshot and a WAL (point-in-time recovery)
    #[command(override_usage = "varveutl restore [OPTIONS] <FILE>
       varveutl restore [OPTIONS] --from <URL> --data-dir <DIR>
       varveutl restore [OPTIONS] --snapshot <FILE> --data-dir <DIR> <SOURCE>...")]
    Restore(Recovery),
    /// Resolve a difference between the Raft configuration and the member list of a stopped member
    RepairMembers(RepairMembers),
    /// Inspect and verify a `varve --archive` archive
    Archive {
        #[command(subcommand)]
        command: ArchiveCommand,
    },
    /// Create and renew TLS certificates
    Certs {
        #[command(subcommand)]
        command: CertsCommand,
    },
    /// Print the key-value history hash
    Hashkv {
        /// Snapshot file, database file or data directory
        #[arg(value_name = "FILENAME")]
        file: PathBuf,
        /// Maximum revision to hash [default: the latest]
        #[arg(
            long,
            default_value_t = 0,
            hide_default_value = true,
            allow_negative_numbers = true
        )]
        rev: i64,
    },
    /// Defragment a database to reclaim disk space
    Defrag {
        /// Data directory of a stopped member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
    /// Migrate the storage schema to another etcd version
    Migrate(Migrate),
    /// Show why a stopped member's database is unusable, and replace it if you confirm the plan
    Repair(super::repair::Repair),
    /// Check that a snapshot is intact, or that a member can start from a data directory; exit with 1 if not
    Verify(Verify),
    /// Copy the readable data of a corrupt database to a new snapshot, and list what was lost
    Salvage(Salvage),
    /// Print the varveutl version and the compatible etcdutl version
    Version,
    /// Generate a shell completion script
    Completion {
        /// Shell to generate the script for
        shell: Shell,
    },
}

/// What to do with a snapshot.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "it is parsed once")]
pub enum SnapshotCommand {
    /// Print hash, revision, number of keys, size and storage version
    Status {
        /// Snapshot file, database file or data directory
        #[arg(id = "args", value_name = "FILENAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
        files: Vec<PathBuf>,
    },
    /// Restore a snapshot to the data directory of a member of a new cluster
    Restore(Restore),
}

/// How to restore.
#[derive(Args, Debug)]
#[group(skip)]
pub struct Restore {
    /// Snapshot file, database file or data directory
    #[arg(id = "args", value_name = "FILENAME", required = true, num_args = 1, action = clap::ArgAction::Set)]
    pub(super) files: Vec<PathBuf>,
    /// Data directory to create [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Skip checksum verification (required for a database copied from a data directory)
    #[arg(long)]
    pub(super) skip_hash_check: bool,
    #[command(flatten)]
    pub(super) raise: Raise,
    /// Initial size of the database memory map in bytes (0 uses the default)
    #[arg(long, value_name = "BYTES", default_value_t = 10 << 30)]
    pub(super) initial_memory_map_size: u64,
    #[command(flatten)]
    pub(super) member: NewMember,
}

/// The revision of the new cluster.
#[derive(Args, Debug)]
pub(super) struct Raise {
    /// Continue at the data's revision plus this, and compact the earlier ones. 0 keeps the revision and the history, as
    /// etcdutl does [default: continue at a revision that the clock gives, above any that clients remember]
    #[arg(long, value_name = "N")]
    bump_revision: Option<u64>,
    /// Has no effect, because a bumped revision is always marked as compacted
    #[arg(long)]
    mark_compacted: bool,
}

impl Raise {
    pub(super) fn bump(&self) -> Result<Bump> {
        match self.bump_revision.into() {
            Bump::Off if self.mark_compacted => Err(bad_arguments(
                "--mark-compacted is disallowed with --bump-revision=0",
            )),
            bump => Ok(bump),
        }
    }
}

/// The flags of point-in-time recovery.
#[derive(Args, Debug)]
pub struct Recovery {
    #[command(flatten)]
    pub(super) location: Option<Location>,
    #[command(flatten)]
    pub(super) from_wal: FromWal,
    /// Data directory to create
    #[arg(long, value_name = "DIR", required_unless_present = "config_file")]
    pub(super) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) target: RecoveryTarget,
    #[command(flatten)]
    pub(super) raise: Raise,
    #[command(flatten)]
    pub(super) member: NewMember,
}

/// What to verify.
#[derive(Args, Debug)]
pub struct Verify {
    /// Snapshot file, which may be compressed, or data directory
    #[arg(required_unless_present = "data_dir", conflicts_with = "data_dir")]
    pub(super) path: Option<PathBuf>,
    /// Data directory
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// WAL directory [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    pub(super) wal_dir: Option<PathBuf>,
}

/// How to migrate.
#[derive(Args, Debug)]
pub struct Migrate {
    /// Data directory of a stopped member
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,
    /// Target etcd version as X.Y (3.5 or later)
    #[arg(long, value_name = "VERSION")]
    pub(super) target_version: String,
    /// Set the version even if validation fails; the member may then fail to start or lose data
    #[arg(long)]
    pub(super) force: bool,
}

/// The only path that was given.
pub(super) fn one_file<'a>(files: &'a [PathBuf], command: &str) -> Result<&'a Path> {
    match files {
        [file] => Ok(file),
        _ => Err(bad_arguments(format!(
            "{command} requires exactly one argument"
        ))),
    }
}

/// Prints the version. Under the name `etcdutl`, etcd's lines come first, because scripts read them by position.
pub(super) fn version(console: &mut Console<'_>) -> Result<()> {
    let release = CompatVersion::default();
    let mut parts = [
        format!("varveutl version: {}", env!("CARGO_PKG_VERSION")),
        format!(
            "etcdutl version: {}\nAPI version: {release}",
            release.server_version()
        ),
    ];
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let name = program.file_name().unwrap_or_default();
    if name.as_encoded_bytes().starts_with(b"etcd") {
        parts.reverse();
    }
    writeln!(console.out, "{}", parts.join("\n"))?;
    Ok(())
}
