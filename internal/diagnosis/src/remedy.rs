//! The remedies that a message can give as its next command.
//!
//! `server/tests/it/cluster/remedies.rs` runs each one as printed, and does not compile until a new one has a test.
use std::path::PathBuf;

use crate::shell;

/// In the order of what they lose. A message gives the first one that can work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Only reads.
    ListAlarms,
    /// Only reads.
    ShowSpace,
    /// Only reads.
    CompareHashes,
    /// Only tries to log in.
    CheckUsers,
    /// Loses nothing.
    Defragment,
    /// Loses nothing.
    Convert,
    /// Loses nothing.
    AutoRepair,
    /// Only shows the two member lists.
    RepairMembers,
    /// Only shows a plan.
    Repair,
    /// Only shows a plan.
    RebuildFromWal,
    /// Loses the member's ID.
    Rejoin,
    /// Loses the member's ID.
    RemoveMember,
    /// The first step of a replacement, which loses the writes that only this member has.
    MoveAside,
    /// Loses the v2 keys.
    RollForward,
    /// Loses the old revisions.
    FreeSpace,
    /// Loses the other members, and the writes that only they have.
    ForceNewCluster,
    /// Loses the v2 keys, and the writes after the WAL's corruption.
    RollForwardToDamage,
    /// Loses the v2 keys, and the writes after the database's last commit.
    RestoreDatabase,
    /// Loses the writes that were not archived.
    RestoreArchive,
    /// Loses the writes after the backup.
    RestoreBackup,
    /// Loses whatever is unreadable, at any revision.
    Salvage,
}

/// Clients may have seen revisions that a restore loses. The bump keeps those from being reused.
pub const REVISION_BUMP: i64 = 1_000_000_000;

const DEFAULT_TOKEN: &str = "etcd-cluster";

/// The member that a command applies to.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    /// Its data directory. For a salvage, a snapshot also works.
    pub data_dir: PathBuf,
    /// Its `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
    /// The quoted flags that tell a restore what to create.
    pub restore_flags: String,
    /// The quoted flags that tell a restore which archive to read.
    pub archive_flags: String,
    /// The shell command that moves its files aside, or nothing if it has none.
    pub move_aside: String,
    /// The storage engine that its flags ask for.
    pub engine: String,
    /// Its `--config-file`, with which it ignores etcd's flags.
    pub config_file: Option<PathBuf>,
    /// The names of the flags on its command line that override that file.
    pub overrides: Vec<String>,
    /// Its `--certs-dir` and `--advertise-host`, if it has both. A restore rejects either alone.
    pub shorthands: Option<(PathBuf, String)>,
    /// Its `--initial-cluster-token`, which its files do not have.
    pub token: Option<String>,
    pub id: u64,
    pub client_url: String,
    /// The number of users in its cluster.
    pub users: usize,
}

impl Remedy {
    /// The command of a remedy that needs to know nothing about a member.
    pub fn for_cluster(self) -> String {
        self.command(&Subject::default())
    }

    /// Whether it creates a cluster without the member's complete WAL, which alone shows whether others have joined.
    pub fn ignores_members(self) -> bool {
        matches!(
            self,
            Self::RollForwardToDamage
                | Self::RestoreDatabase
                | Self::RestoreArchive
                | Self::RestoreBackup
        )
    }

    /// One line for a shell, or a boolean flag to add to the member's own.
    pub fn command(self, member: &Subject) -> String {
        let data = shell::path(&member.data_dir);
        let wal = |flag| match &member.wal_dir {
            Some(dir) => format!(" {flag} {}", shell::path(dir)),
            None => String::new(),
        };
        let dirs = format!("--data-dir {data}{}", wal("--wal-dir"));
        // Neither a repair nor a restore can detect these. A repair passes them on to the restore that it suggests.
        let mut server = String::new();
        if member.engine == "lsm" {
            server += " --backend lsm";
        }
        if let Some(file) = &member.config_file {
            server += " --config-file ";
            server += &shell::path(file);
        }
        let mut new = format!("{}{server}", member.restore_flags);
        if let Some((dir, host)) = &member.shorthands {
            new += " --certs-dir ";
            new += &shell::path(dir);
            new += " --advertise-host ";
            new += &shell::word(host.as_bytes());
        }
        if let Some(token) = member.token.as_deref().filter(|it| *it != DEFAULT_TOKEN) {
            server += " --initial-cluster-token ";
            server += &shell::word(token.as_bytes());
        }
        let bump = format!("--bump-revision {REVISION_BUMP} --mark-compacted");
        match self {
            Self::ListAlarms => "varvectl alarm list".to_owned(),
            Self::ShowSpace => "varvectl space".to_owned(),
            Self::CompareHashes => "varvectl endpoint hashkv --cluster".to_owned(),
            Self::CheckUsers => format!("varvectl doctor --users {}", member.users),
            Self::Defragment => format!(
                "varvectl defrag --endpoints {}",
                shell::word(member.client_url.as_bytes())
            ),
            Self::Convert => format!("varve convert --to {} {data}", member.engine),
            Self::AutoRepair => "--auto-repair=true".to_owned(),
            Self::RepairMembers => format!("varveutl repair-members {dirs}"),
            Self::Repair => format!("varveutl repair {dirs}{server}"),
            Self::RebuildFromWal => format!("varveutl repair {dirs}{server} --from wal"),
            Self::Rejoin => "--auto-rejoin".to_owned(),
            Self::RemoveMember => format!("varvectl member remove {:x}", member.id),
            Self::MoveAside => member.move_aside.clone(),
            // The only voter would have committed its whole WAL at its next start.
            Self::RollForward => format!(
                "varveutl restore --snapshot BACKUP --ignore-database --include-uncommitted {new} {data}{}",
                wal("--source-wal-dir")
            ),
            Self::RollForwardToDamage => format!(
                "varveutl restore --snapshot {data} --skip-hash-check --ignore-database --include-uncommitted {bump} {new} {data}{}",
                wal("--source-wal-dir")
            ),
            Self::FreeSpace => "varvectl alarm disarm --compact".to_owned(),
            Self::ForceNewCluster => "--force-new-cluster".to_owned(),
            Self::RestoreDatabase => {
                format!("varveutl snapshot restore {data} --skip-hash-check {bump} {new}")
            }
            Self::RestoreArchive => {
                format!("varveutl restore {} {new} {bump}", member.archive_flags)
            }
            Self::RestoreBackup => format!("varveutl snapshot restore BACKUP {bump} {new}"),
            Self::Salvage => format!(
                "varveutl salvage {data}{} --output salvaged.db",
                wal("--wal-dir")
            ),
        }
    }
}
