//! Draws episodes of damage and of an operator's procedures.
use super::{Action, Timed};
use crate::cluster::settings::Settings;
use crate::rng::Rng;

/// Each begins and ends with a healthy cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Episode {
    /// Damage to several files and members, and repeated wipes.
    Damage,
    /// Members start before their volumes are mounted.
    LateMount,
    /// A process of another cluster starts at a member's address.
    Stranger,
    /// The cluster is restored from its first backup.
    Restore,
    /// A copy of a member's disk becomes a second cluster.
    Clone,
    /// `--force-new-cluster`.
    Force,
    /// A member loses entries that only a bare quorum has.
    LoseEntries,
    /// A standby becomes a second cluster.
    Promotion,
    /// A restore with the same token leaves out members, which return later.
    OldMembers,
    /// A voter has wrong values, beside a standby.
    Outvote,
    /// A member copies a wrong database while the only intact member is cut off.
    WrongDonor,
    /// Machines add themselves with `--join`, and are removed again.
    Join,
    /// The first member of a cluster that has grown returns empty or restored, with its original flags.
    Founder,
    /// One member is restored and forced, and the members that it has removed return.
    ForcedRestore,
    /// Empty members that must follow a recovered one start while it is down or cut off.
    Follow,
    /// A voter restarts empty, without `--auto-rejoin`, beside members that lack writes.
    WipedVoter,
    /// A forced member restarts with the flag after its cluster has grown.
    ForgottenFlag,
    /// Two members restart with the flag, one after the other.
    SharedFlag,
    /// The operator forces an outvoted member, and adds another.
    Override,
    /// Each member is restored by itself to the clock's revision, and one may be left over from a first attempt.
    SeparateRestores,
}

pub(super) fn draw(seed: u64) -> (Settings, Vec<Timed>, u64) {
    let rng = &mut Rng::new(seed);
    let mut settings = Settings::draw_calm(rng);
    settings.members = rng.pick(&[1, 2, 3, 3, 3, 3, 5]);
    settings.numbers.files_kept = rng.pick(&[2, 1000, 1000]);
    settings.lsm &= rng.draw();
    settings.token = rng.pick(&["etcd-cluster", "first"]);
    settings.auto_rejoin = rng.chance(750);
    settings.wal_dir = rng.chance(300).then_some("/wal");
    let episode = |_| match rng.below(16) {
        0..=8 => Episode::Damage,
        9 => Episode::LateMount,
        10 => Episode::Stranger,
        11 | 12 => Episode::Restore,
        13 => Episode::Clone,
        _ => Episode::Force,
    };
    let mut episodes: Vec<_> = (0..2 + seed % 2).map(episode).collect();
    episodes.extend(rng.chance(300).then_some(Episode::LoseEntries));
    episodes.extend(rng.chance(250).then_some(Episode::Promotion));
    episodes.extend((seed % 7 == 3).then_some(Episode::OldMembers));
    episodes.extend((seed % 14 == 5).then_some(Episode::Outvote));
    episodes.extend((seed % 14 == 12).then_some(Episode::WrongDonor));
    episodes.extend((seed % 5 == 1).then_some(Episode::Join));
    episodes.extend((seed % 14 == 2).then_some(Episode::ForcedRestore));
    episodes.extend((seed % 7 == 4).then_some(Episode::Founder));
    episodes.extend((seed % 7 == 6).then_some(Episode::Follow));
    episodes.extend((seed % 6 == 1).then_some(Episode::WipedVoter));
    episodes.extend((seed % 12 == 8).then_some(Episode::ForgottenFlag));
    episodes.extend((seed % 12 == 9).then_some(Episode::SharedFlag));
    episodes.extend((seed % 9 == 5).then_some(Episode::SeparateRestores));
    if seed % 50 == 49 {
        // It needs a quorum without one member, a B+tree to forge, and a log that still has its first entry.
        (settings.members, settings.lsm) = (3, 0);
        (settings.numbers.snapshot_count, settings.numbers.log_bytes) = (100, 1 << 20);
        episodes.insert(0, Episode::Override);
    }
    let timed = |episode| Timed {
        time: 0,
        action: Action::Recovery {
            episode,
            seed: rng.draw(),
        },
    };
    (settings, episodes.into_iter().map(timed).collect(), 1)
}
