//! Determines the member list that the checks use, because the data directory can be behind the cluster.
use futures_util::future::join_all;
use varve_raftnode::membership::Cluster;
use varve_state::apply::conf_change::{has_listed, have_same_members};

use super::connect;
use super::peers::{Topology, belongs, fetch};
use super::report::Report;
use crate::config::Config;
use crate::start::dry_run::DryRun;

#[derive(Debug)]
enum List {
    /// The running member's list, or that of a quorum of the voters.
    Confirmed(Cluster),
    /// The data directory's list, and any other members that a peer lists.
    Unconfirmed(Cluster),
}

pub(super) async fn determine(
    config: &Config,
    stored: &DryRun,
    offline: bool,
    report: &mut Report,
) -> Cluster {
    let local = &stored.cluster;
    let list = if offline {
        None
    } else {
        ask_cluster(config, local).await
    };
    match list.unwrap_or_else(|| List::Unconfirmed(local.clone())) {
        List::Confirmed(mut cluster) => {
            cluster.local_id = local.local_id;
            cluster
        }
        List::Unconfirmed(cluster) => {
            if cluster.member(cluster.local_id).is_none() {
                report.warning(
                    "the data directory does not list this member yet, so the peer URLs are taken from \
                     --initial-advertise-peer-urls and --initial-cluster",
                );
            } else if stored.has_undecided_change {
                report.warning(
                    "the WAL has a membership change whose outcome the data directory does not record; \
                     see 'varvectl member list'",
                );
            }
            cluster
        }
    }
}

/// Ignores members that are down or belong elsewhere, which the `peers` check reports.
async fn ask_cluster(config: &Config, local: &Cluster) -> Option<List> {
    let client = connect::as_peer(config)?;
    let list_at = async |urls: &[String]| {
        let list = fetch(&client, urls).await.ok();
        list.filter(|list| belongs(local, list).is_ok())
    };
    if let Some(list) = list_at(&Topology::new(config, Some(local)).own_urls).await {
        return Some(List::Confirmed(list));
    }
    local.member(local.local_id)?;
    let peers = local.members().filter(|peer| peer.id != local.local_id);
    let lists = peers.map(async |peer| Some((peer.id, list_at(&peer.peer_urls).await?)));
    let lists: Vec<_> = join_all(lists).await.into_iter().flatten().collect();
    Some(combine(local, &lists))
}

/// `lists` has each responding peer's ID and list. A peer can lag too, so only a quorum may remove or change a member.
fn combine(local: &Cluster, lists: &[(u64, Cluster)]) -> List {
    let has_quorum = |list: &&Cluster| {
        let voters = || {
            local
                .voters()
                .filter(|voter| list.member(voter.id).is_some())
        };
        let agrees = |id| {
            (lists.iter()).any(|(peer, theirs)| *peer == id && have_same_members(theirs, list))
        };
        let is_outdated = list.members().any(|member| local.is_removed(member.id));
        !is_outdated && 2 * voters().filter(|voter| agrees(voter.id)).count() > voters().count()
    };
    if let Some(list) = lists.iter().map(|(_, list)| list).find(has_quorum) {
        return List::Confirmed(list.clone());
    }
    let mut union = local.clone();
    for member in lists.iter().flat_map(|(_, list)| list.members()) {
        if !has_listed(&union, member.id) {
            union.restore_member(member.clone());
        }
    }
    List::Unconfirmed(union)
}

#[cfg(test)]
mod tests {
    use varve_raftnode::membership::Member;

    use super::*;

    /// IDs from 10 on are learners.
    fn cluster(ids: &[u64]) -> Cluster {
        let mut cluster = Cluster::new(0, 1);
        for &id in ids {
            let is_learner = id >= 10;
            cluster.restore_member(Member {
                id,
                is_learner,
                ..Member::default()
            });
        }
        cluster
    }

    /// Whether the list is confirmed, and its IDs. The data directory records member 9 as removed.
    fn combined(local: &[u64], lists: &[(u64, &[u64])]) -> (bool, Vec<u64>) {
        let mut local = cluster(local);
        local.restore_removed(9);
        let lists: Vec<_> = lists.iter().map(|(id, ids)| (*id, cluster(ids))).collect();
        let ids = |cluster: Cluster| cluster.members().map(|member| member.id).collect();
        match combine(&local, &lists) {
            List::Confirmed(cluster) => (true, ids(cluster)),
            List::Unconfirmed(cluster) => (false, ids(cluster)),
        }
    }

    #[test]
    fn only_a_quorum_of_voters_removes_a_member() {
        let (local, later) = ([1, 2, 3, 4, 10], &[1, 2, 3, 10][..]);
        assert_eq!(
            combined(&local, &[(2, later), (3, later)]),
            (true, later.into())
        );
        assert_eq!(
            combined(&local, &[(2, later), (10, later)]),
            (false, local.into())
        );
        assert_eq!(
            combined(&[1, 2, 3], &[(2, &[1, 2])]),
            (false, vec![1, 2, 3])
        );
    }

    #[test]
    fn any_peer_adds_a_member_unless_it_is_known_to_be_removed() {
        let (local, older) = ([1, 2, 3], &[1, 2, 3, 9][..]);
        assert_eq!(
            combined(&local, &[(2, older), (3, &[1, 2, 3, 10])]),
            (false, vec![1, 2, 3, 10])
        );
        assert_eq!(
            combined(&local, &[(2, older), (3, older)]),
            (false, local.into())
        );
    }
}
