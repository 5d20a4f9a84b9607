//! Draws the settings and the disasters of a seed.

use fastrand::Rng;
use serde::{Deserialize, Serialize};

use super::cluster::MEMBERS;
use crate::plan::Layout;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// Also draws the clients' requests.
    pub(super) seed: u64,
    pub(super) bug: Option<Bug>,
    pub(super) has_archive: bool,
    pub(super) lsm: [bool; 3],
    pub(super) layouts: [Layout; 3],
    pub(super) disasters: Vec<Disaster>,
}

/// An option with which a correct command behaves like a faulty one.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Bug {
    /// `--use` the member with the highest revision.
    RankByRevision,
    /// `--use` the member's own directory.
    SkipArchive,
    /// `--bump-revision 1`.
    OmitBump,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Disaster {
    /// The other members are current. They need a quorum for their writes, so there is at most one.
    pub(super) straggler: Option<(usize, Lag)>,
    /// The changes that the straggler misses, beyond the usual ones.
    pub(super) extra_lag: usize,
    /// Whether the last leader appends writes that it cannot commit.
    pub(super) has_tail: bool,
    pub(super) fates: [Fate; 3],
    pub(super) archive: ArchiveFate,
    pub(super) has_snapshot: bool,
    /// Whether the operator copies the survivors' directories to one machine, instead of comparing their plans.
    pub(super) gathers: bool,
    /// Each kills one run of the apply at the nth call of that kind.
    pub(super) kills: Vec<(FileOperation, u32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Lag {
    Behind,
    /// A former leader, whose uncommitted writes give it the highest index and revision.
    Deposed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Fate {
    #[default]
    Intact,
    CorruptDatabase,
    CorruptWal,
    Lost,
    /// It is out of reach during the recovery, and then starts with its old files.
    Returning,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum ArchiveFate {
    /// It has every acknowledged write, so it is ahead of a straggler.
    #[default]
    Complete,
    Behind,
    Gapped,
    /// Never drawn. Stopped timelines lose everything after the gap, so nothing links them to the restarted members'.
    Split,
    /// Its directory is missing until the recovery is applied.
    Unreadable,
    Emptied,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum FileOperation {
    Rename,
    Sync,
    CreateDirectory,
    Delete,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        use Layout::{DataMount, Plain, SplitMounts, WalMount};
        let rng = &mut Rng::with_seed(seed);
        let has_archive = rng.u8(..5) > 0;
        Self {
            seed,
            bug: None,
            has_archive,
            lsm: MEMBERS.map(|_| rng.bool()),
            layouts: MEMBERS.map(|_| pick(rng, &[Plain, DataMount, WalMount, SplitMounts])),
            disasters: (0..3).map(|_| Disaster::draw(rng, has_archive)).collect(),
        }
    }
}

impl Disaster {
    fn draw(rng: &mut Rng, has_archive: bool) -> Self {
        use ArchiveFate::{Behind, Complete, Emptied, Gapped, Unreadable};
        use Fate::{CorruptDatabase, CorruptWal, Intact, Lost, Returning};
        use FileOperation::{CreateDirectory, Delete, Rename, Sync};
        let all = [
            Intact,
            Intact,
            CorruptDatabase,
            CorruptWal,
            Lost,
            Lost,
            Returning,
        ];
        let mut fates = MEMBERS.map(|_| pick(rng, &all));
        if fates == [Returning; 3] {
            fates[0] = Lost;
        }
        let archive = pick(
            rng,
            &[Complete, Complete, Behind, Gapped, Unreadable, Emptied],
        );
        let has_base =
            fates.contains(&Intact) || has_archive && ![Unreadable, Emptied].contains(&archive);
        let lag = pick(rng, &[None, Some(Lag::Behind), Some(Lag::Deposed)]);
        // Each limit is about the number of such calls in an apply.
        let limits = [
            (Rename, 18),
            (Rename, 18),
            (Sync, 61),
            (CreateDirectory, 22),
            (Delete, 3),
        ];
        let kills = (0..rng.u8(..3)).map(|_| {
            let (operation, limit) = pick(rng, &limits);
            (operation, rng.u32(1..=limit))
        });
        Self {
            kills: kills.collect(),
            straggler: lag.map(|lag| (pick(rng, &MEMBERS), lag)),
            extra_lag: 0,
            has_tail: rng.u8(..3) == 0,
            fates,
            archive,
            has_snapshot: rng.u8(..3) == 0 || !has_base,
            gathers: rng.bool(),
        }
    }

    pub(super) fn members(&self, test: impl Fn(Fate) -> bool) -> Vec<usize> {
        MEMBERS
            .into_iter()
            .filter(|at| test(self.fates[*at]))
            .collect()
    }
}

impl FileOperation {
    /// In strace's syntax, because the names depend on the architecture.
    pub(super) fn calls(self) -> &'static str {
        match self {
            Self::Rename => "/^rename",
            Self::Sync => "fsync,fdatasync",
            Self::CreateDirectory => "/^mkdir",
            Self::Delete => "/^(unlink|rmdir)",
        }
    }
}

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.usize(..values.len())]
}
