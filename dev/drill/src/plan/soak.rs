//! The plan and the faults of a soak.

use std::ops::RangeInclusive;

use fastrand::Rng;

use super::{File, Harm, Name, Part, Plan, Settings, Shutdown, Step};
use crate::flags::Flags;

/// The member that gets no faults, so that a leak can accumulate in its process.
pub(crate) const SURVIVOR: Name = 'a';

/// The valid durations of a soak.
pub(crate) const SECONDS: RangeInclusive<i64> = 180..=43_200;

pub(crate) fn plan(seed: u64, seconds: u32) -> Plan {
    let mut flags = Flags::default();
    flags.fix("snapshot-count", "10");
    flags.fix("snapshot-catchup-entries", "5");
    flags.fix("max-wals", "2");
    flags.fix(
        "feature-gates",
        "LeaseCheckpoint=true,LeaseCheckpointPersist=true",
    );
    Plan {
        settings: Settings {
            size: 3,
            lsm: seed % 2 == 1,
            auto_rejoin: true,
            flags,
            ..Settings::default()
        },
        steps: vec![Step::Soak { seed, seconds }],
    }
}

/// One fault of each kind from which a cluster recovers by itself, in random order. Each is a sequence of steps.
pub(crate) fn faults(rng: &mut Rng) -> Vec<Vec<Step>> {
    let mut faults: Vec<_> = (0..12).map(|kind| fault(kind, rng)).collect();
    rng.shuffle(&mut faults);
    faults
}

fn fault(kind: u8, rng: &mut Rng) -> Vec<Step> {
    let member = if rng.bool() { 'b' } else { 'c' };
    let members = vec![member];
    let start = Step::Start {
        members: members.clone(),
    };
    let clear = Step::ClearFaults {
        members: members.clone(),
    };
    // The oldest keys may have been deleted.
    let at = rng.u8(60..95);
    let damage = |harm, stop| {
        let harms = vec![(member, harm)];
        vec![Step::Damage { harms, stop }]
    };
    let wipe = |member, part| {
        vec![Step::Wipe {
            members: vec![member],
            part,
            running: false,
        }]
    };
    let (term, kill) = (Shutdown::Term, Shutdown::Kill);
    match kind {
        0 => vec![Step::Stop { members, how: kill }, start],
        1 => vec![Step::Stop { members, how: term }, start],
        2 => vec![Step::Freeze { members }, start],
        3 => damage(Harm::FlipValue(at), None),
        4 => damage(Harm::FlipValue(at), Some(kill)),
        5 => damage(Harm::Truncate(File::Database, at / 4), Some(term)),
        6 => damage(Harm::FlipBit(File::Wal, at), Some(term)),
        7 => wipe(member, Part::Wal),
        // b keeps its directory, so that quarantined files can accumulate in it.
        8 => wipe('c', Part::All),
        9 => {
            let all_volumes = true;
            vec![
                Step::MountLate {
                    members,
                    all_volumes,
                },
                clear,
            ]
        }
        _ => vec![Step::IoErrors {
            members,
            part: Part::All,
            writes: kind == 10,
            long: false,
        }],
    }
}
