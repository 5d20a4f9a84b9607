//! What the declared etcd version means for the data directory.
use std::fmt;

use super::downgrade::Downgrade;
use crate::compat_version::CompatVersion;

/// The cluster runs a newer version than this member declares.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct TooOld {
    cluster: String,
    own: &'static str,
}

impl fmt::Display for TooOld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, own } = self;
        let [oldest, .., newest] = CompatVersion::ALL;
        if minor(cluster) > minor(newest.cluster_version()) {
            write!(
                f,
                "etcd {cluster} data is unsupported: Varve supports etcd {oldest} to {newest}; run the cluster with \
                 etcd and downgrade it to {newest} first (etcdctl downgrade enable)"
            )
        } else {
            write!(
                f,
                "the cluster is at version {cluster}, but this member runs as etcd {own}; start it with a newer \
                 --compat-version, or downgrade the cluster first (etcdctl downgrade enable)"
            )
        }
    }
}

/// Whether `.snap` files carry the live v2 store (3.5) or one made from the members (3.6).
pub(crate) fn v2_store_is_live(compat: CompatVersion) -> bool {
    compat < CompatVersion::V36
}

/// Whether a member publishes itself and the cluster version through v2 requests.
pub fn publishes_through_v2(compat: CompatVersion) -> bool {
    compat < CompatVersion::V36
}

/// The storage version that goes with a cluster version, where the schema has one: the newest that both the
/// cluster and this member know.
pub(crate) fn storage_version_for(
    compat: CompatVersion,
    cluster_version: &str,
) -> Option<&'static str> {
    let known = CompatVersion::ALL
        .into_iter()
        .rev()
        .filter(|r| *r <= compat);
    known
        .filter_map(CompatVersion::storage_version)
        .find(|storage| minor(cluster_version) >= minor(storage))
}

/// Whether a cluster at this version can have members with the v2 API.
pub fn may_serve_v2(cluster_version: Option<&str>) -> bool {
    cluster_version.and_then(minor) < Some((3, 6))
}

/// Whether checkpoints of leases are kept on disk whatever the flags say: from 3.6 on.
pub(crate) fn keeps_lease_checkpoints(cluster_version: Option<&str>) -> bool {
    cluster_version.is_some_and(|version| minor(version) >= Some((3, 6)))
}

/// Refuses a cluster version newer than this member, unless the cluster is on its way down to this member's
/// release: neither 3.6 nor 3.7 brought an entry of the log that the release before does not know.
pub fn check_cluster_version(
    compat: CompatVersion,
    version: &str,
    downgrade: &Downgrade,
) -> Result<(), TooOld> {
    let own = minor(compat.cluster_version());
    let follows =
        downgrade.target().and_then(minor) == own && minor(version).and_then(one_below) == own;
    if minor(version) > own && !follows {
        return Err(TooOld {
            cluster: version.to_owned(),
            own: compat.server_version(),
        });
    }
    Ok(())
}

/// The newest supported release that is not newer than a version. `None` below 3.4, which includes the 3.0 of a
/// cluster whose version is undecided.
pub fn release(version: &str) -> Option<CompatVersion> {
    let mut newest_first = CompatVersion::ALL.into_iter().rev();
    newest_first.find(|release| minor(release.cluster_version()) <= minor(version))
}

/// Major and minor of a release.
pub type Minor = (u32, u32);

/// The release before this one. Nobody knows which one comes before a new major.
pub fn one_below((major, minor): Minor) -> Option<Minor> {
    Some((major, minor.checked_sub(1)?))
}

/// Major and minor of a version text.
pub fn minor(version: &str) -> Option<Minor> {
    let mut parts = version.split('.').map(|p| p.parse().ok());
    Some((parts.next()??, parts.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_cluster_is_refused_and_an_older_one_is_not() {
        let none = Downgrade::default();
        assert!(check_cluster_version(CompatVersion::V35, "3.6.0", &none).is_err());
        assert!(check_cluster_version(CompatVersion::V35, "3.5.0", &none).is_ok());
        assert!(check_cluster_version(CompatVersion::V36, "3.4.0", &none).is_ok());
        assert!(check_cluster_version(CompatVersion::V36, "3.7.0", &none).is_err());
        assert!(check_cluster_version(CompatVersion::V37, "3.7.0", &none).is_ok());
        assert!(check_cluster_version(CompatVersion::V37, "4.0.0", &none).is_err());
    }

    #[test]
    fn a_newer_cluster_on_its_way_to_this_release_is_not_refused() {
        let to = |target: &str| Downgrade::new(true, target.to_owned());
        assert!(check_cluster_version(CompatVersion::V35, "3.6.0", &to("3.5.0")).is_ok());
        assert!(check_cluster_version(CompatVersion::V35, "3.6.0", &to("3.4.0")).is_err());
        assert!(check_cluster_version(CompatVersion::V36, "3.7.0", &to("3.6.0")).is_ok());
        assert!(check_cluster_version(CompatVersion::V35, "3.7.0", &to("3.5.0")).is_err());
    }

    #[test]
    fn the_storage_version_follows_the_cluster_from_3_6_on() {
        for (compat, cluster, storage) in [
            (CompatVersion::V35, "3.5.0", None),
            (CompatVersion::V36, "3.5.0", None),
            (CompatVersion::V36, "3.6.0", Some("3.6.0")),
            (CompatVersion::V36, "3.7.0", Some("3.6.0")),
            (CompatVersion::V37, "3.5.0", None),
            (CompatVersion::V37, "3.6.0", Some("3.6.0")),
            (CompatVersion::V37, "3.7.0", Some("3.7.0")),
        ] {
            assert_eq!(storage_version_for(compat, cluster), storage);
        }
    }
}
