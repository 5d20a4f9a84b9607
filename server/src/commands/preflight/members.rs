//! Determines the member list that the checks use, because the data directory can be behind the cluster.
//!
//! A peer can be behind too, and its list has no index. So peers may add members to check, but never remove one.
use futures_util::future::join_all;
use varve_machine::apply::conf_change::has_listed;
use varve_raftnode::membership::Cluster;

use super::connect::{self, fetch};
use super::peers::{Topology, belongs};
use super::report::Report;
use crate::config::Config;
use crate::start::dry_run::DryRun;

/// The running member's list, or else the data directory's with any other members that a peer lists.
pub(super) async fn determine(
    config: &Config,
    stored: &DryRun,
    offline: bool,
    report: &mut Report,
) -> Cluster {
    let local = &stored.cluster;
    let client = connect::as_peer(config).filter(|_| !offline);
    // The `peers` check reports members that are down or belong elsewhere.
    let list_at = async |urls: &[String]| {
        let list = fetch(client.as_ref()?, urls).await.ok();
        list.filter(|list| belongs(local, list).is_ok())
    };
    if let Some(mut live) = list_at(&Topology::new(config, Some(local)).own_urls).await {
        live.local_id = local.local_id;
        return live;
    }
    if local.member(local.local_id).is_none() {
        report.warning(
            "the data directory does not list this member yet, so the peer URLs are taken from \
             --initial-advertise-peer-urls and --initial-cluster",
        );
        return local.clone();
    }
    if stored.has_undecided_change {
        report.warning(
            "the WAL has a membership change whose outcome the data directory does not record; \
             see 'varvectl member list'",
        );
    }
    let peers = local.members().filter(|peer| peer.id != local.local_id);
    let lists = join_all(peers.map(|peer| list_at(&peer.peer_urls))).await;
    let mut union = local.clone();
    for list in lists.iter().flatten() {
        if peer_urls(list) != peer_urls(local) {
            report.warning(
                "a peer's member list differs from the data directory's, so the checks may use outdated members \
                 or URLs; for an exact result, run preflight while this member is running",
            );
        }
        for member in list.members() {
            if !has_listed(&union, member.id) {
                union.restore_member(member.clone());
            } else if union
                .member(member.id)
                .is_some_and(|m| m.client_urls.is_empty())
            {
                union.set_attributes(member.id, member.attributes());
            }
        }
    }
    union
}

/// Omits the roles, because etcd 3.4 and 3.5 list an updated learner as a voter.
fn peer_urls(cluster: &Cluster) -> Vec<(u64, &[String])> {
    let members = cluster.members();
    members.map(|m| (m.id, &m.peer_urls[..])).collect()
}
