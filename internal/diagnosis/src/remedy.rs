//! The remedies that a message can give as its next command.
//!
//! `server/tests/it/cluster/remedies.rs` runs each one as printed, and does not compile until a new one has a test.
use std::path::PathBuf;

use varve_syntax::shell;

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
    /// Loses the old revisions.
    FreeSpace,
    /// Shows a plan for a new cluster, which loses the writes that none of its sources has.
    Recover,
    /// Loses whatever is unreadable, at any revision.
    Salvage,
}

/// The member that a command applies to.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    /// Its data directory. For a salvage, a snapshot also works.
    pub data_dir: PathBuf,
    /// Its `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
    /// The shell command that runs `varve recover` with its settings, or nothing if they are unknown.
    pub recover: String,
    /// The shell command that moves its files aside, or nothing if it has none.
    pub move_aside: String,
    /// The storage engine that its flags ask for.
    pub engine: String,
    /// Its `--config-file`, with which it ignores etcd's flags.
    pub config_file: Option<PathBuf>,
    /// The names of the flags on its command line that override that file.
    pub overrides: Vec<String>,
    pub id: u64,
    pub client_url: String,
    /// The number of users in its cluster.
    pub users: usize,
}

impl Remedy {
    /// Its name in the log.
    pub fn code(self) -> String {
        format!("{self:?}")
    }

    /// The command of a remedy that needs to know nothing about a member.
    pub fn for_cluster(self) -> String {
        self.command(&Subject::default())
    }

    /// One line for a shell, or a boolean flag to add to the member's own.
    pub fn command(self, member: &Subject) -> String {
        let data = shell::path(&member.data_dir);
        let wal = |flag| match &member.wal_dir {
            Some(dir) => format!(" {flag} {}", shell::path(dir)),
            None => String::new(),
        };
        let dirs = format!("--data-dir {data}{}", wal("--wal-dir"));
        // A repair cannot detect these, and passes them on to the next command that it suggests.
        let mut server = String::new();
        if member.engine == "lsm" {
            server += " --backend lsm";
        }
        if let Some(file) = &member.config_file {
            server += " --config-file ";
            server += &shell::path(file);
        }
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
            Self::FreeSpace => "varvectl alarm disarm --compact".to_owned(),
            Self::Recover => member.recover.clone(),
            Self::Salvage => format!(
                "varveutl salvage {data}{} --output salvaged.db",
                wal("--wal-dir")
            ),
        }
    }
}
