//! Detects a member that has formed a cluster of its own, and has kept its IDs and its client URLs.
//!
//! Different leaders alone are normal during an election or a partition. Two quorums under them are not, because a
//! deposed leader cannot confirm a read that begins after its successor's election.
use varve_client::Client;
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::leads_to;
use crate::probe::{self, proves_quorum_of};
use crate::roster::Roster;
use crate::route::Route;
use crate::survey::Survey;

/// The leader that a member follows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    member_id: u64,
    leader: u64,
    term: u64,
}

impl Survey<'_> {
    /// Fails if the server at `route` and the first endpoint that has a leader each have a quorum, under different
    /// leaders. A server that is down, partitioned or lagging passes.
    pub(crate) async fn check_leader(&self, route: &Route, roster: &Roster) -> Result<(), Failure> {
        if self.has_other_quorum(route, roster).await == Some(true) {
            return Err(leads_to(
                Cause::OtherCluster,
                "a different cluster, which has the same IDs and its own leader, as after --force-new-cluster",
            ));
        }
        Ok(())
    }

    /// The requests take turns, because the clients share a token, which is valid in only one cluster.
    async fn has_other_quorum(&self, route: &Route, roster: &Roster) -> Option<bool> {
        let client = route.client(&self.clients.user).ok()?;
        let theirs = self.leadership(&client).await?;
        for endpoint in self.endpoint_clients(roster) {
            if let Some(ours) = self.leadership(&endpoint).await {
                return Some(
                    ours.leader != theirs.leader
                        && self.has_quorum(&client, theirs).await
                        && self.has_quorum(&endpoint, ours).await,
                );
            }
        }
        None
    }

    async fn leadership(&self, client: &Client) -> Option<Leadership> {
        let status = Box::pin(probe::status(client, self.timeouts)).await.ok()?;
        (status.leader != 0).then_some(Leadership {
            member_id: status.header?.member_id,
            leader: status.leader,
            term: status.raft_term,
        })
    }

    /// Whether the member serves a linearizable read, and then still has the same leader.
    async fn has_quorum(&self, client: &Client, before: Leadership) -> bool {
        let read = probe::read(client.clone().with_timeout(self.timeouts.status)).await;
        proves_quorum_of(before.member_id, read) && self.leadership(client).await == Some(before)
    }
}
