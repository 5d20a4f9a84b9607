//! Watches the voters that only the database lists, below storage version 3.6.
//!
//! They are usually members from before a restore by etcdctl 3.4, whose hosts can still boot etcd with the same IDs. If one
//! runs Varve in this cluster, this member's Raft configuration is wrong.
use std::time::Duration;

use futures_util::future::join_all;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartError;
use varve_state::apply::conf_change::has_listed;

use crate::member::core::Core;
use crate::member::remote;
use crate::peers::client::PeerClient;

const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_mins(1);

const ADVICE: &str = "run `varveutl repair-members --data-dir DATA_DIR`, which shows both lists, and repeat it with \
    --keep database. Use --keep raft only if that voter is left over from before a restore";

/// Fails if one of `voters` runs Varve and responds with a member list that has both it and this member.
pub(crate) async fn check(
    client: &PeerClient,
    own: &Cluster,
    voters: &[Member],
) -> Result<(), StartError> {
    let urls = voters
        .iter()
        .flat_map(|voter| voter.peer_urls.iter().map(move |url| (voter, url)));
    let running = join_all(urls.map(async |(voter, url)| {
        let (id, theirs) = (
            voter.id,
            remote::fetch_cluster(client, url, TIMEOUT, false).await?,
        );
        let lists_both = theirs.member(id).is_some() && theirs.member(own.local_id).is_some();
        let is_missing = theirs.cluster_id == own.cluster_id && lists_both && !has_listed(own, id);
        (is_missing && remote::runs_varve(client, voter, TIMEOUT).await).then_some(id)
    }));
    let Some(id) = running.await.into_iter().flatten().next() else {
        return Ok(());
    };
    let reason = format!(
        "the Raft configuration lacks the voter {id:x}, which is running and which the database lists"
    );
    Err(StartError::unrecovered(None, reason, ADVICE))
}

/// Repeats [`check`], for voters that start later.
pub(crate) async fn watch(core: &Core, voters: &[Member]) -> StartError {
    if voters.is_empty() {
        return std::future::pending().await;
    }
    let mut pause = TIMEOUT;
    loop {
        tokio::time::sleep(pause).await;
        let own = core.cluster().read().clone();
        if let Err(error) = check(core.peer_client(), &own, voters).await {
            return error;
        }
        pause = (pause + pause / 4).min(MAX_PAUSE);
    }
}
