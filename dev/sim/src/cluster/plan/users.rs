//! Users and roles that come, go, and may do now this and now that.

use super::{Action, Timed, Who};
use crate::cluster::TICK;
use crate::cluster::settings::Settings;
use crate::rng::Rng;

/// Users, and roles, besides root, which has number 0.
const OTHERS: u64 = 3;

/// Passwords as entries have them, in base64, and as they are stored. They are no hashes: nobody logs in.
pub(in crate::cluster) const PASSWORDS: [(&str, &str); 3] =
    [("b25l", "one"), ("dHdv", "two"), ("c2l4", "six")];

/// Which keys a permission is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The key of this number.
    One(u64),
    /// All keys of clients.
    Clients,
    /// Every key.
    All,
}

/// What an administrator changes. Users and roles have numbers; number 0 is root.
#[expect(missing_docs, reason = "each is etcd's request of that name")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Enable,
    Disable,
    AddUser {
        user: u64,
    },
    DeleteUser {
        user: u64,
    },
    ChangePassword {
        user: u64,
        to: u64,
    },
    AddRole {
        role: u64,
    },
    DeleteRole {
        role: u64,
    },
    GrantRole {
        user: u64,
        role: u64,
    },
    RevokeRole {
        user: u64,
        role: u64,
    },
    /// `kind`: read, write, or both.
    Grant {
        role: u64,
        keys: Keys,
        kind: i32,
    },
    Revoke {
        role: u64,
        keys: Keys,
    },
}

/// In some clusters authentication is on, and permissions change while clients use them. Drawn apart: the other
/// actions of a seed do not depend on it.
pub(super) fn draw(seed: u64, settings: &Settings, keys: u64, end: u64, into: &mut Vec<Timed>) {
    let mut rng = Rng::new(!seed << 2);
    if !rng.chance(250) {
        return;
    }
    let mut change = |time, at, by, change| {
        into.push(Timed {
            time,
            action: Action::Account { at, by, change },
        });
    };
    // Twice: the first time there may be no leader yet.
    for begin in [12 * TICK, 20 * TICK] {
        for (time, first) in (begin..).zip(founding()) {
            change(time, Who::Leader(1), 0, first);
        }
    }
    let mut time = 22 * TICK;
    let pace = rng.pick(&[TICK, 3 * TICK, 6 * TICK]);
    while time < end {
        time += rng.below(2 * pace);
        let member = rng.between(1, settings.members);
        let at = rng.pick(&[Who::Leader(member), Who::Slot(member)]);
        // Now and then somebody tries who may not.
        let by = if rng.chance(100) {
            rng.between(1, OTHERS)
        } else {
            0
        };
        change(time, at, by, draw_change(&mut rng, keys));
    }
}

/// What it takes to turn authentication on, and users who may do everything for a start.
fn founding() -> Vec<Change> {
    let mut changes = Vec::new();
    for n in 0..=OTHERS {
        changes.extend([
            Change::AddUser { user: n },
            Change::AddRole { role: n },
            Change::GrantRole { user: n, role: n },
        ]);
        if n > 0 {
            changes.push(Change::Grant {
                role: n,
                keys: Keys::Clients,
                kind: 2,
            });
        }
    }
    changes.push(Change::Enable);
    changes
}

fn draw_change(rng: &mut Rng, keys: u64) -> Change {
    let (user, role) = (rng.between(1, OTHERS), rng.between(1, OTHERS));
    let keys = match rng.below(10) {
        0..5 => Keys::Clients,
        5..9 => Keys::One(rng.below(keys)),
        _ => Keys::All,
    };
    match rng.below(100) {
        0..30 => Change::Grant {
            role,
            keys,
            kind: rng.pick(&[0, 1, 2, 2]),
        },
        30..60 => Change::Revoke { role, keys },
        60..72 => Change::GrantRole { user, role },
        72..80 => Change::RevokeRole { user, role },
        80..84 => Change::AddRole { role },
        84..86 => Change::DeleteRole { role },
        86..90 => Change::AddUser { user },
        90..92 => Change::DeleteUser { user },
        92..94 => Change::ChangePassword {
            user,
            to: rng.below(PASSWORDS.len() as u64),
        },
        94..95 => Change::Disable,
        _ => Change::Enable,
    }
}
