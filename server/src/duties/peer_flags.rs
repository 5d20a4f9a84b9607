//! Warns while a member's flags could not find its cluster again after the loss of its data directory, and
//! once if they contradict that directory. Reports the flags that the membership has outdated.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;
use varve_diagnosis::advice;
use varve_raftnode::membership::{Cluster, Member};

use crate::config::Config;
use crate::member::core::Core;
use crate::peers::urls::same_urls;

/// How many election timeouts a member may take to catch up, before its flags are compared with an older membership.
const CATCH_UP: u32 = 5;
/// How often the flags are compared with an unchanged membership, whose host names may resolve differently.
const RECHECK: Duration = Duration::from_mins(1);

pub(crate) async fn run(core: Arc<Core>) {
    let gauge = &core.metrics().faults().flags_lack_peers;
    let (mut compared, mut compared_at) = (None, Instant::now());
    loop {
        let lacks_peers = lacks_peers(core.config(), &core.other_members());
        if lacks_peers && gauge.get() == 0 {
            tracing::warn!(
                advice = advice::NO_PEERS_IN_FLAGS.text,
                "this member's flags name none of its peers"
            );
        }
        gauge.set(lacks_peers.into());
        let cluster = core.cluster().read().clone();
        if compared.as_ref() != Some(&cluster) || compared_at.elapsed() >= RECHECK {
            report_stale(&core, &cluster).await;
            (compared, compared_at) = (Some(cluster), Instant::now());
        }
        tokio::time::sleep(core.config().election_timeout).await;
    }
}

/// A restore fixes the membership, whatever the flags of the later start say. With the wrong one, the member may never
/// find a quorum, so this waits for `joined` only briefly.
pub(crate) async fn compare_with_directory(core: Arc<Core>, joined: impl Future) {
    let config = core.config();
    drop(tokio::time::timeout(CATCH_UP * config.election_timeout, joined).await);
    let cluster = core.cluster().read().clone();
    if let Some(own) = cluster.member(core.member_id())
        && has_other_urls(config, own).await
    {
        tracing::warn!(
            flags = ?config.peer_urls(),
            stored = ?own.peer_urls,
            advice = advice::OTHER_PEER_URLS.text,
            "this member advertises other peer URLs than its data directory has"
        );
    }
    let unknown = unknown_peers(config, &cluster).await;
    if !unknown.is_empty() {
        let stored = cluster.members().flat_map(|member| &member.peer_urls);
        tracing::warn!(
            flags = ?unknown,
            members = ?stored.collect::<Vec<_>>(),
            advice = advice::OTHER_PEERS.text,
            "--initial-cluster has peers that are not in this data directory's cluster"
        );
    }
}

async fn report_stale(core: &Core, cluster: &Cluster) {
    let Some(own) = cluster.member(core.member_id()) else {
        return;
    };
    let (config, gauges) = (core.config(), &core.metrics().faults().stale_flags);
    let flags = [
        ("initial-cluster", is_list_stale(config, cluster).await),
        (
            "initial-advertise-peer-urls",
            has_other_urls(config, own).await,
        ),
    ];
    for (flag, is_stale) in flags {
        gauges.with_label_values(&[flag]).set(is_stale.into());
    }
}

/// Whether `--initial-cluster` lacks a voter, or lists URLs that no member has.
async fn is_list_stale(config: &Config, cluster: &Cluster) -> bool {
    let listed = &config.initial_cluster;
    // With --join, the list can name members that have yet to join. `lacks_peers` covers a member that lists only itself.
    if config.join.is_some() || config.discovery.is_some() || listed.len() < 2 {
        return false;
    }
    let mut unlisted: Vec<_> = cluster.members().collect();
    for (_, urls) in listed.iter() {
        let mut found = unlisted.iter().position(|it| it.peer_urls == *urls);
        if found.is_none() {
            let same = unlisted.iter().map(|it| same_urls(&it.peer_urls, urls));
            found = join_all(same).await.into_iter().position(|is_same| is_same);
        }
        let Some(at) = found else {
            return true;
        };
        unlisted.swap_remove(at);
    }
    unlisted.iter().any(|it| !it.is_learner)
}

async fn has_other_urls(config: &Config, own: &Member) -> bool {
    config.has_fixed_peer_urls && !same_urls(&config.peer_urls(), &own.peer_urls).await
}

/// The peer URLs in `--initial-cluster` that the cluster's history does not explain. Only a first start reads the flag,
/// so it usually still lists members that have since been removed or moved.
async fn unknown_peers(config: &Config, cluster: &Cluster) -> Vec<String> {
    // With --join, the list can name members that have yet to join. `join_check` finds a second cluster.
    if config.join.is_some() {
        return Vec::new();
    }
    let listed = config
        .initial_cluster
        .members(&config.initial_cluster_token);
    let mut unknown = Vec::new();
    for peer in listed.unwrap_or_default() {
        let is_peer = |member: &Member| {
            member.id == peer.id || member.name == peer.name && !member.client_urls.is_empty()
        };
        if peer.name == config.name || cluster.members().any(is_peer) {
            continue;
        }
        let same = cluster
            .members()
            .map(|member| same_urls(&member.peer_urls, &peer.peer_urls));
        if !join_all(same).await.contains(&true) {
            unknown.push(peer.peer_urls);
        }
    }
    // Only the IDs of removed members are stored, and that of an added member cannot be derived from its URLs.
    if unknown.len() <= cluster.removed().count() {
        return Vec::new();
    }
    unknown.concat()
}

fn lacks_peers(config: &Config, peers: &[Member]) -> bool {
    // Any other URL may be a load balancer's.
    let mut join_urls = config.join.iter().flat_map(|join| &join.urls);
    let can_join = join_urls.any(|url| !config.advertise_client_urls.contains(url));
    let listed = config.initial_cluster.members("").unwrap_or_default();
    let mut listed_urls = listed.iter().flat_map(|member| &member.peer_urls);
    let lists_peer = listed_urls.any(|url| peers.iter().any(|peer| peer.peer_urls.contains(url)));
    !peers.is_empty() && !can_join && !lists_peer && config.discovery.is_none()
}

#[cfg(test)]
mod tests;
