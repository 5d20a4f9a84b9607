//! `--auto-rejoin`: a member without a usable WAL asks its cluster for a new ID (`member::replace` is the other side).
use std::time::{Duration, Instant};

use varve_state::StartError;

use super::journal::Journal;
use super::scan::LogScan;
use super::{Network, RETRY, Repair};
use crate::member::remote;
use crate::peers::client::PeerClient;
use crate::peers::routes::{self, RejoinRequest, RejoinResponse};
use crate::start::join::FirstStart;

/// How long to wait for the cluster before exiting.
const MAX_WAIT: Duration = Duration::from_mins(10);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers three membership changes.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

const MANUAL_STEPS: &str = "add it with etcdctl member add, and start it with an empty data directory and --initial-cluster-state=existing";

enum Reply {
    Joined(FirstStart),
    /// A quorum has confirmed that this member has never run.
    Unstarted,
    /// The peer has no data, or does not know of an earlier run.
    NoObjection,
    NotListed,
    /// An etcd member that knows of an earlier run.
    Unsupported,
    Wait(String),
}

impl Repair<'_> {
    /// Gives up the member's ID and files, once the cluster has replaced it.
    pub(super) fn abandon_log(
        &self,
        scan: &LogScan,
        journal: &mut Journal,
        network: &Network<'_, '_>,
    ) -> Result<(), StartError> {
        journal.had_log = true;
        if let Some(metadata) = &scan.metadata {
            (journal.lost_id, journal.cluster_id) =
                (Some(metadata.node_id), Some(metadata.cluster_id));
        }
        network.block_on(false, self.rejoin(journal, &network.client))?;
        self.save(journal)?;
        self.quarantine_member()
    }

    /// Returns the learner to start as, or `None` if this is an ordinary first start.
    pub(super) async fn rejoin(
        &self,
        journal: &Journal,
        client: &PeerClient,
    ) -> Result<Option<FirstStart>, StartError> {
        let failed =
            |reason: &str| StartError::Other(format!("failed to rejoin the cluster: {reason}"));
        let urls = self.peer_urls(journal);
        if urls.is_empty() {
            return Err(failed("there are no other members"));
        }
        let request = RejoinRequest {
            peer_urls: self.own_urls(),
            had_log: journal.had_log,
            lost_id: journal.lost_id,
        };
        let began = Instant::now();
        let mut next_log = began + RETRY * 5;
        loop {
            let (mut reasons, mut unsupported) = (Vec::new(), 0);
            for url in &urls {
                match ask(client, url, &request, journal.cluster_id).await {
                    Reply::Joined(learner) => {
                        tracing::warn!(local_member_id = %format_args!("{:x}", learner.id), "rejoining the cluster as a learner with a new ID");
                        return Ok(Some(learner));
                    }
                    Reply::NotListed => {
                        return Err(failed(&format!(
                            "no member has the peer URLs {}. If this member was not removed on purpose, {MANUAL_STEPS}",
                            request.peer_urls.join(",")
                        )));
                    }
                    Reply::Unstarted if !request.had_log => return Ok(None),
                    Reply::NoObjection if !request.had_log => {}
                    Reply::Unstarted | Reply::NoObjection => {
                        reasons.push(format!("{url} has no record of this member"));
                    }
                    Reply::Unsupported => {
                        unsupported += 1;
                        reasons.push(format!("{url} is not a Varve member"));
                    }
                    Reply::Wait(reason) => reasons.push(reason),
                }
            }
            if reasons.is_empty() {
                return Ok(None);
            }
            let reason = reasons.join("; ");
            if unsupported == urls.len() || began.elapsed() > MAX_WAIT {
                return Err(failed(&format!(
                    "{reason}. Remove this member with etcdctl member remove, {MANUAL_STEPS}"
                )));
            }
            if Instant::now() >= next_log {
                next_log += LOG_INTERVAL;
                tracing::warn!(
                    reason,
                    "this member has no WAL and is waiting for its peers"
                );
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}

async fn ask(
    client: &PeerClient,
    url: &str,
    request: &RejoinRequest,
    expected_cluster: Option<u64>,
) -> Reply {
    let cluster = match client.get(url, "/members", PROBE_TIMEOUT).await {
        Ok(response) if response.header(routes::NO_DATA).is_some() => return Reply::NoObjection,
        response => response.and_then(|response| remote::parse_cluster(url, &response)),
    };
    let cluster = match cluster {
        Ok(cluster) if expected_cluster.is_none_or(|id| id == cluster.cluster_id) => cluster,
        Ok(cluster) => {
            return Reply::Wait(format!(
                "{url} belongs to another cluster ({:x})",
                cluster.cluster_id
            ));
        }
        Err(error) => return Reply::Wait(error.to_string()),
    };
    match client
        .call(
            url,
            routes::request(routes::REJOIN, cluster.cluster_id, request),
            REJOIN_TIMEOUT,
        )
        .await
    {
        Ok(Some(RejoinResponse::Joined { id, mut members })) => {
            members.retain(|member| member.id != id);
            Reply::Joined(FirstStart {
                id,
                cluster_id: cluster.cluster_id,
                initial: Vec::new(),
                remotes: members,
            })
        }
        Ok(Some(RejoinResponse::Unstarted { has_quorum: true })) => Reply::Unstarted,
        Ok(Some(RejoinResponse::Unstarted { has_quorum: false })) => Reply::NoObjection,
        Ok(Some(RejoinResponse::NotListed)) => Reply::NotListed,
        Ok(Some(RejoinResponse::Wait(reason))) => Reply::Wait(format!("{url}: {reason}")),
        Ok(None) => {
            let listed = cluster.members().find(|member| {
                member
                    .peer_urls
                    .iter()
                    .any(|url| request.peer_urls.contains(url))
            });
            if listed.is_some_and(|member| member.client_urls.is_empty()) && !request.had_log {
                Reply::NoObjection
            } else {
                Reply::Unsupported
            }
        }
        Err(error) => Reply::Wait(error.to_string()),
    }
}
