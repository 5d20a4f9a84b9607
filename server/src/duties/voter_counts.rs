//! Tells a member that started with an empty log how many voters its peers list.
//!
//! It needs that number to restore a quorum as the second voter. etcd's Raft messages do not have it.
use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;

use crate::member::core::Core;
use crate::member::remote::fetch_cluster;

pub(super) async fn run(core: Arc<Core>) {
    loop {
        // Usually, the member has caught up by then.
        tokio::time::sleep(core.config().election_timeout).await;
        if !core.node().published().abstains() {
            return;
        }
        let mut peers = core
            .config()
            .initial_cluster
            .members("")
            .unwrap_or_default();
        peers.retain(|peer| peer.name != core.config().name);
        peers.extend(core.other_members());
        let urls: BTreeSet<_> = peers.iter().flat_map(|peer| &peer.peer_urls).collect();
        join_all(urls.into_iter().map(|url| ask(&core, url))).await;
    }
}

async fn ask(core: &Core, url: &str) {
    let timeout = core.config().election_timeout;
    if let Some(cluster) = fetch_cluster(core.peer_client(), url, timeout, false).await
        && cluster.cluster_id == core.cluster().read().cluster_id
        && let Some(peer) = cluster
            .voters()
            .find(|it| it.peer_urls.iter().any(|own| own == url))
    {
        core.node().report_voters(peer.id, cluster.voters().count());
    }
}
