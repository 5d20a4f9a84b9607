//! Clients of the v2 API, in clusters whose servers all have it.

use super::{Action, Op, Timed, Who};
use crate::cluster::TICK;
use crate::cluster::settings::Settings;
use crate::rng::Rng;

/// Keys, and directories, that these clients use.
const KEYS: u64 = 3;

/// What a client of the v2 API asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum V2Write {
    /// A new value for a key.
    Set,
    /// The same if the key is as the clients last saw it.
    Swap,
    /// No key any more.
    Delete,
    /// A directory that is empty.
    MakeDir,
    /// A new key in a directory, behind those that are there.
    Append,
    /// No directory any more, nor what is in it.
    DeleteDir,
}

/// Drawn apart: the other actions of a seed do not depend on it.
pub(super) fn draw(seed: u64, settings: &Settings, end: u64, into: &mut Vec<Timed>) {
    let mut rng = Rng::new(!seed << 3);
    let has_newer = |timed: &Timed| matches!(timed.action, Action::Downgrade { .. });
    if settings.old != u64::MAX || into.iter().any(has_newer) || !rng.chance(800) {
        return;
    }
    let pace = rng.pick(&[TICK / 2, TICK, 3 * TICK]);
    let mut time = 5 * TICK;
    while time < end {
        time += rng.below(2 * pace);
        let member = rng.between(1, settings.members);
        let op = Op::V2 {
            write: rng.pick(&[
                V2Write::Set,
                V2Write::Set,
                V2Write::Set,
                V2Write::Swap,
                V2Write::Delete,
                V2Write::MakeDir,
                V2Write::Append,
                V2Write::Append,
                V2Write::DeleteDir,
            ]),
            key: rng.below(KEYS),
            ttl: rng.pick(&[0, 0, 0, 1, 2, 5]),
        };
        let at = rng.pick(&[Who::Leader(member), Who::Slot(member)]);
        let action = Action::Client { at, op };
        into.push(Timed { time, action });
    }
}
