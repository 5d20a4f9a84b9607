//! Checks that the cluster's etcd releases apply the log as Varve does.
use futures_util::future::join_all;
use varve_machine::apply::compat::{Minor, minor};
use varve_raftnode::membership::Member;

use super::connect::TIMEOUT;
use super::report::Report;
use crate::member::remote::{fetch_versions, runs_varve};
use crate::peers::client::PeerClient;

/// The last patch release of each minor version that changed whether an entry takes effect.
const MINIMUM_PATCH: [(Minor, u32); 4] = [((3, 4), 44), ((3, 5), 33), ((3, 6), 14), ((3, 7), 1)];

/// Warns about each etcd member below the minimum. Other checks report unreachable members.
pub(super) async fn check_members(client: &PeerClient, members: &[Member], report: &mut Report) {
    let warnings = join_all(members.iter().map(async |member| {
        let version = fetch_versions(client, member, TIMEOUT).await?.server;
        let minimum = unmet_minimum(&version)?;
        (!runs_varve(client, member, TIMEOUT).await).then(|| {
            format!(
                "member {:?} runs etcd {version}, which applies some requests that later releases and Varve reject, \
                 so a mixed cluster can diverge; upgrade it to {minimum} or later first",
                member.name
            )
        })
    }));
    for warning in warnings.await.into_iter().flatten() {
        report.warning(warning);
    }
}

/// Rejects a data directory from before etcd 3.4. A cluster whose version is undecided records 3.0.
pub(super) fn check_directory(cluster_version: &str, report: &mut Report) {
    if let Some((3, old @ 1..4)) = minor(cluster_version) {
        report.error(format!(
            "the cluster is at version 3.{old}; Varve would upgrade it to 3.4, after which etcd 3.{old} no longer \
             starts; upgrade it with etcd 3.4 first"
        ));
    }
}

fn unmet_minimum(version: &str) -> Option<String> {
    let ((major, minor), minimum) = MINIMUM_PATCH
        .into_iter()
        .find(|(release, _)| Some(*release) == minor(version))?;
    let patch = version
        .split(['.', '-', '+'])
        .nth(2)
        .and_then(|patch| patch.parse().ok());
    (patch < Some(minimum)).then(|| format!("{major}.{minor}.{minimum}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_releases_are_compared_as_numbers() {
        assert_eq!(unmet_minimum("3.5.9").as_deref(), Some("3.5.33"));
        assert_eq!(unmet_minimum("3.7.0-rc.1").as_deref(), Some("3.7.1"));
        assert_eq!(unmet_minimum("3.4.44"), None);
        assert_eq!(unmet_minimum("3.6.100"), None);
    }
}
