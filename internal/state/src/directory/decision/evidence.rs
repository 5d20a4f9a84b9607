//! Everything that the decision depends on, reduced to values that a test can enumerate.
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::evidence::Local;

#[derive(Clone, Debug)]
pub struct Evidence {
    pub flags: Flags,
    pub local: Local,
    /// The other members that this member's files list, or else its flags.
    pub peers: Vec<Peer>,
    pub progress: Progress,
    /// How long this start has been waiting for them.
    pub waited: Duration,
}

/// The strongest sign, in any round of this start, that the cluster has run before. It outlasts the peer that gave it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seen {
    Nothing,
    /// A peer that was not running had run with this member's token.
    PeerData,
    /// A running peer listed this member as one that has run.
    OwnRun,
}

#[derive(Clone, Copy, Debug)]
pub struct Flags {
    pub auto_repair: bool,
    pub auto_rejoin: bool,
    pub restores_archive: bool,
    pub checks_restore: bool,
    pub force_new_cluster: bool,
    /// `--initial-cluster-state=new`.
    pub founds_cluster: bool,
    /// An explicit `--initial-cluster-state=existing`. With `--join` alone, neither is set.
    pub is_declared_existing: bool,
}

/// What this start, and the ones before it, have tried and learned.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The next proven source for a rebuild that has not failed yet.
    pub source: Option<Source>,
    pub archive: Archived,
    pub seen: Seen,
    /// Whether this member would serve beside members of its cluster that it does not count.
    pub is_contested: bool,
    /// Whether the member was repaired too often without becoming ready.
    pub is_exhausted: bool,
    /// Whether this start has failed too often to open the same files.
    pub is_stuck: bool,
    /// Whether the database is the other voter's, and still older than the one that it replaced.
    pub is_catching_up: bool,
    /// Whether an operator has named the recovered cluster that this member must join.
    pub is_following: bool,
    /// Whether a source has failed only because of the disk.
    pub has_disk_error: bool,
}

/// What the archive has for a member that founds its cluster and has no WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Archived {
    /// There is no archive, or it provably has nothing of this member.
    Nothing,
    Unread,
    /// One current timeline that this member wrote.
    Own,
    /// It may have this member's data, or reading or restoring it has failed.
    Unclear,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Wal,
    Archive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// It is unreachable, its response is unusable, or it is starting without a usable WAL.
    Silent,
    /// It is starting and has no data.
    Empty,
    /// It is examining its own WAL.
    Starting {
        is_restored: bool,
        has_lost_entries: bool,
    },
    /// It belongs to a cluster with another ID, or to one that has no member at this member's URLs.
    Foreign,
    /// Its cluster has had a member at this member's URLs, but nothing shows that it has this member's token.
    OtherToken,
    Running(Running),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Running {
    pub log: Match,
    pub listing: Listing,
    pub is_restored: bool,
    /// Whether it has a quorum and all committed entries.
    pub is_current: bool,
    /// Whether its log reaches the index of the lost entries. If this member's WAL is unusable, whether it is
    /// one of two voters and has the last entry of this member's database.
    pub has_lost_entries: bool,
    /// Whether it and this member are the only voters. It is then in every quorum, so it has every committed entry and
    /// decides every election, whatever this member has forgotten.
    pub is_partner: bool,
    /// `None` if it was not asked.
    pub standing: Option<Standing>,
    /// Whether a download or a rejoin through it has just failed.
    pub has_failed: bool,
}

/// How a peer's database compares with the other members'.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// An independent database has the same contents, or there is no other member.
    Confirmed,
    Unconfirmed,
    /// Another member has different contents, and there is no majority for these.
    Disputed,
}

/// A peer's log compared with this member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// It has the same entries, and everything that this member knows to be committed.
    Same,
    /// It has the same entries, but fewer.
    Behind,
    /// It is at least as far, but the logs have no entries in common to compare.
    Purged,
    Different,
    /// It is behind, and the logs have no entries in common.
    Unknown,
    /// The peer is etcd or an older release, which does not report its log.
    Unreported,
}

/// What a peer's member list has at this member's URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    Absent,
    /// A member that has never run.
    Unstarted,
    /// A member that has run. If this member has a WAL, it has the same ID.
    Started,
    /// A member that a rejoin added, under an ID other than this member's.
    Replacement,
    /// A member that an operator added, under an ID other than this member's.
    Other,
}

impl Listing {
    pub fn has_run(self) -> bool {
        matches!(self, Self::Started | Self::Replacement)
    }
}
