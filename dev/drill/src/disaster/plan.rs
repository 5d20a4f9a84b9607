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
    /// `--use` the straggler, which has the highest revision if it was deposed.
    RankByRevision,
    /// `--use` the member's own directory.
    SkipArchive,
    /// Pass this `--bump-revision` to every command.
    Bump(u64),
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Disaster {
    /// What happens to members beforehand. No other member's settings are updated.
    pub(super) changes: Vec<(usize, Change)>,
    /// The other members are current. They need a quorum for their writes, so there is at most one.
    pub(super) straggler: Option<(usize, Lag)>,
    /// The changes that the straggler misses, beyond the usual ones.
    pub(super) extra_lag: usize,
    /// Whether the last leader appends writes that it cannot commit.
    pub(super) has_tail: bool,
    pub(super) fates: [Fate; 3],
    pub(super) archive: ArchiveFate,
    /// Whether `varve recover` is given the latest snapshot.
    pub(super) has_snapshot: bool,
    pub(super) method: Method,
    /// Whether the new cluster begins with one member, to which the others add themselves. A forced start always does.
    pub(super) is_alone: bool,
    /// Makes `Recover` or `Snapshot` return to the snapshot of this earlier disaster, counted from 0.
    pub(super) backup: Option<usize>,
    /// Whether the operator copies the survivors' directories to one machine, instead of comparing their plans.
    pub(super) gathers: bool,
    /// Each kills one run of the apply at the nth call of that kind.
    pub(super) kills: Vec<(FileOperation, u32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Change {
    /// The member gets a new address.
    Move,
    /// The member is removed, and one with a new name and address joins. It lists the members in `initial-cluster`.
    Replace,
    /// The same, but the new member has only `join`.
    ReplaceUnlisted,
}

/// How the operator gets a cluster again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Method {
    /// `varve recover`.
    #[default]
    Recover,
    /// `varveutl snapshot restore`.
    Snapshot,
    /// `varveutl restore --from`.
    Archive,
    /// `varveutl restore --snapshot`, with an intact member's WAL.
    SnapshotAndWal,
    /// `--force-new-cluster` on an intact member.
    Force,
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
    /// It is out of reach during the recovery, and then starts with its old files. Only `varve recover` with all
    /// voters prevents a second cluster then.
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

impl Bug {
    pub(super) fn bump(self) -> Option<u64> {
        match self {
            Self::Bump(count) => Some(count),
            Self::RankByRevision | Self::SkipArchive => None,
        }
    }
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
            disasters: (0..3)
                .map(|earlier| Disaster::draw(rng, has_archive, earlier))
                .collect(),
        }
    }
}

impl Disaster {
    /// `earlier` is the number of disasters before this one.
    fn draw(rng: &mut Rng, has_archive: bool, earlier: usize) -> Self {
        use ArchiveFate::{Behind, Complete, Emptied, Gapped, Unreadable};
        use Change::{Move, Replace, ReplaceUnlisted};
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
        let changes = [Move, Move, Replace, ReplaceUnlisted];
        let mut disaster = Self {
            kills: kills.collect(),
            changes: (0..pick(rng, &[0, 1, 1, 2]))
                .map(|_| (pick(rng, &MEMBERS), pick(rng, &changes)))
                .collect(),
            straggler: lag.map(|lag| (pick(rng, &MEMBERS), lag)),
            extra_lag: 0,
            has_tail: rng.u8(..3) == 0,
            fates,
            archive,
            has_snapshot: rng.u8(..3) == 0 || !has_base,
            gathers: rng.bool(),
            ..Self::default()
        };
        disaster.draw_method(rng, has_archive, earlier);
        disaster
    }

    /// Also leaves the sources that the method needs.
    fn draw_method(&mut self, rng: &mut Rng, has_archive: bool, earlier: usize) {
        use Method::{Archive, Force, Recover, Snapshot, SnapshotAndWal};
        self.method = match rng.u8(..12) {
            0 | 1 => Snapshot,
            2 | 3 if has_archive => Archive,
            4 => SnapshotAndWal,
            5 | 6 => Force,
            _ => Recover,
        };
        let is_recover = self.method == Recover;
        self.is_alone = self.method == Force || rng.u8(..if is_recover { 6 } else { 2 }) == 0;
        let backup_percent = match self.method {
            Recover if earlier > 0 => 20,
            Snapshot if earlier > 0 => 60,
            _ => 0,
        };
        self.backup = (rng.u8(..100) < backup_percent).then(|| rng.usize(..earlier));
        if !is_recover || self.is_alone || self.backup.is_some() {
            for at in self.members(|fate| fate == Fate::Returning) {
                self.fates[at] = Fate::Intact;
            }
        }
        match self.method {
            Recover | Snapshot => {}
            Archive => self.archive = pick(rng, &[ArchiveFate::Complete, ArchiveFate::Behind]),
            SnapshotAndWal | Force => self.fates[pick(rng, &MEMBERS)] = Fate::Intact,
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
