//! What follows from the members' versions: pure, so that the simulation decides by the same rules.
//!
//! Source: etcd `server/etcdserver/version/monitor.go` (3.6) and `monitorVersions` of 3.5's `server.go`.
use varve_machine::apply::compat::{Minor, one_below};

use crate::config::CompatVersion;

/// The version of a cluster of which not all members answer yet.
const MIN_CLUSTER: Minor = (3, 0);
/// The oldest release a cluster is taken back to. Members of etcd 3.5 end at once when the cluster is set to
/// an older version while such a downgrade is under way, and their storage cannot follow.
const OLDEST_TARGET: Minor = (3, 5);

/// What the servers of all members run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Servers {
    pub(crate) oldest: Minor,
    pub(crate) newest: Minor,
}

impl Servers {
    /// Of the releases of all members.
    pub(crate) fn of(releases: impl IntoIterator<Item = Minor>) -> Option<Self> {
        let mut releases = releases.into_iter();
        let first = releases.next()?;
        let one = Self {
            oldest: first,
            newest: first,
        };
        Some(releases.fold(one, |all, next| Self {
            oldest: all.oldest.min(next),
            newest: all.newest.max(next),
        }))
    }
}

/// What a leader does about the cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Keep,
    Set(Minor),
    /// The members cannot go to the target of the downgrade.
    CannotDowngrade,
}

/// Decides on the cluster version. `servers` is `None` unless all members answered.
pub(crate) fn decide(
    compat: CompatVersion,
    agreed: Option<Minor>,
    downgrade: Option<Minor>,
    servers: Option<Servers>,
) -> Decision {
    let Some(agreed) = agreed else {
        return Decision::Set(servers.map_or(MIN_CLUSTER, |s| s.oldest));
    };
    let Some(Servers { oldest, .. }) = servers else {
        return Decision::Keep;
    };
    let raise = agreed.0 == oldest.0 && agreed < oldest;
    if compat < CompatVersion::V36 {
        // etcd 3.5 goes by the servers alone.
        return if raise || one_below(agreed) == Some(oldest) {
            Decision::Set(oldest)
        } else {
            Decision::Keep
        };
    }
    match downgrade {
        None if raise => Decision::Set(oldest),
        None => Decision::Keep,
        Some(target) if target == agreed => Decision::Keep,
        Some(target)
            if target >= OLDEST_TARGET
                && one_below(agreed) == Some(target)
                && (oldest == target || one_below(oldest) == Some(target)) =>
        {
            Decision::Set(target)
        }
        Some(_) => Decision::CannotDowngrade,
    }
}

/// Whether the cluster has arrived where it was to be downgraded to.
pub(crate) fn has_arrived(target: Minor, servers: Servers) -> bool {
    servers.oldest == target && servers.newest == target
}

#[cfg(test)]
mod tests;
