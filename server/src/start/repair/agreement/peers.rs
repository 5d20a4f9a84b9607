//! Finds out how each peer relates to this member's restore, from what it reports to any caller.
use std::time::Duration;

use futures_util::future::join_all;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::recover::Provenance;

use super::choice::{Outcome, Peer, Stage};
use crate::member::remote;
use crate::peers::client::{PeerClient, PeerError};
use crate::peers::routes::{self, Early, History, HistoryRequest};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers the peer's wait for its quorum.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// The error is the reason for which the peer can never be in this member's cluster.
type Relation = Result<Peer, String>;

/// This member's side of the comparison.
#[derive(Debug)]
pub(super) struct Own {
    id: u64,
    provenance: Provenance,
    /// The last index of an unserved log, which has one entry per member.
    last_index: u64,
}

impl Own {
    /// Returns `None` unless the member is one of several that were restored with a revision bump.
    pub(super) fn new(id: u64, provenance: Provenance, members: &Cluster) -> Option<Self> {
        let own = Self {
            id,
            provenance,
            last_index: members.members().count() as u64,
        };
        (provenance.restore_id.is_some() && own.is_bumped(provenance)).then_some(own)
    }

    pub(super) fn outcome(&self) -> Outcome {
        outcome(self.provenance)
    }

    /// The `--bump-revision` that reproduces a result of this member's restore.
    pub(super) fn bump(&self, outcome: Outcome) -> i64 {
        outcome.revision - self.provenance.source_revision
    }

    /// Without a bump, a result keeps its history, and so differs from the others in more than its revision.
    fn is_bumped(&self, provenance: Provenance) -> bool {
        provenance.revision > self.provenance.source_revision
    }

    /// Also returns why any of `members` can never be in this member's cluster.
    pub(super) async fn ask(
        &self,
        client: &PeerClient,
        members: &[Member],
    ) -> (Vec<Peer>, Vec<String>) {
        let requests = members.iter().map(|member| self.ask_member(client, member));
        let relations = join_all(requests).await;
        let refusal = |(member, relation): (&Member, &Relation)| {
            let cause = relation.as_ref().err()?;
            Some(format!("{}: {cause}", member.peer_urls.join(",")))
        };
        let refusals = members.iter().zip(&relations).filter_map(refusal).collect();
        let peers = relations.into_iter().map(|it| it.unwrap_or(Peer::Absent));
        (peers.collect(), refusals)
    }

    async fn ask_member(&self, client: &PeerClient, member: &Member) -> Relation {
        for url in &member.peer_urls {
            if let Ok(relation) = self.ask_at(client, url).await {
                return relation;
            }
        }
        Ok(Peer::Absent)
    }

    async fn ask_at(&self, client: &PeerClient, url: &str) -> Result<Relation, PeerError> {
        let response = client.get(url, "/members", PROBE_TIMEOUT).await?;
        let own_cluster = self.provenance.cluster_id;
        match Early::of(&response) {
            Some(Early::HasLog(starting)) if !starting.is_forced => {
                return Ok(if starting.cluster_id == own_cluster {
                    Ok(Peer::Same)
                } else {
                    let outcome = self.compare(starting.provenance);
                    let stage = self.stage(starting.last_index, Stage::Served);
                    outcome.map(|it| Peer::Other(it, stage))
                });
            }
            Some(_) => return Ok(Ok(Peer::Absent)),
            None => {}
        }
        // A member that has joined empty has this header before it has a member list.
        if response.header(routes::CLUSTER_ID) == Some(&format!("{own_cluster:x}")) {
            return Ok(Ok(Peer::Same));
        }
        let cluster_id = remote::parse_cluster(url, &response)?.cluster_id;
        let request = routes::request(routes::HISTORY, cluster_id, &HistoryRequest { commit: 0 });
        Ok(match client.call(url, request, HISTORY_TIMEOUT).await? {
            Some(history) => self.relate(&history),
            None => Err("it runs etcd with another cluster ID".to_owned()),
        })
    }

    fn relate(&self, history: &History) -> Relation {
        let outcome = self.compare(history.provenance)?;
        let is_awaited = |member: &Member| !member.is_learner && member.client_urls.is_empty();
        let cause = match history.members.iter().find(|member| member.id == self.id) {
            None => "its cluster has removed this member",
            Some(own) if !own.client_urls.is_empty() => {
                // This member must not give a quorum to one that waits for this peer.
                if !history.is_current && history.members.iter().any(is_awaited) {
                    return Ok(Peer::Other(outcome, Stage::Served));
                }
                "it is from another restore of this data, in whose cluster this member has already run"
            }
            Some(_) if history.is_current => return Ok(Peer::Other(outcome, Stage::Serving)),
            Some(_) => {
                return Ok(Peer::Other(
                    outcome,
                    self.stage(history.last_index, Stage::Leaderless),
                ));
            }
        };
        Err(cause.to_owned())
    }

    fn stage(&self, last_index: u64, if_served: Stage) -> Stage {
        if last_index == self.last_index {
            Stage::Unserved
        } else {
            if_served
        }
    }

    fn compare(&self, theirs: Option<Provenance>) -> Result<Outcome, String> {
        let cause = match theirs {
            Some(theirs) if theirs.restore_id != self.provenance.restore_id => {
                "it was restored from other data, or with another --initial-cluster or --initial-cluster-token"
            }
            Some(theirs) if self.is_bumped(theirs) => return Ok(outcome(theirs)),
            _ => "it was not restored, or was restored by etcdutl or with --bump-revision=0",
        };
        Err(cause.to_owned())
    }
}

fn outcome(provenance: Provenance) -> Outcome {
    Outcome {
        revision: provenance.revision,
        cluster_id: provenance.cluster_id,
    }
}
