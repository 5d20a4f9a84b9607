//! Warns while a member's flags could not find its cluster again after the loss of its data directory.
use std::sync::Arc;

use varve_raftnode::membership::Member;

use crate::config::Config;
use crate::member::core::Core;

const ADVICE: &str = "add --join with the other members' client URLs, or list all members in --initial-cluster. \
    Otherwise, if it loses its data while they cannot reach it, it may create a second cluster";

pub(crate) async fn run(core: Arc<Core>) {
    let gauge = &core.metrics().faults().flags_lack_peers;
    loop {
        let lacks_peers = lacks_peers(core.config(), &core.other_members());
        if lacks_peers && gauge.get() == 0 {
            tracing::warn!(
                advice = ADVICE,
                "this member's flags name none of its peers"
            );
        }
        gauge.set(lacks_peers.into());
        tokio::time::sleep(core.config().election_timeout).await;
    }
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
