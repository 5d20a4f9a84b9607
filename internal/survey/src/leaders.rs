//! Detects a member that has formed a cluster of its own, and has kept its IDs and its client URLs.
//!
//! Different leaders alone are normal during an election or a partition. Two quorums under them are not, because a
//! deposed leader cannot confirm a read that begins after its successor's election.
//!
//! The survey's token is never sent to the member, because it is valid in only one of the two clusters.
use varve_client::Client;
use varve_diagnosis::Metrics;
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::{leads_to, server_id};
use crate::probe::{self, proves_quorum_of};
use crate::roster::Roster;
use crate::route::Route;
use crate::survey::Survey;
use crate::urls::is_shared;

const SPLIT: &str =
    "a different cluster, which has the same IDs and its own leader, as after --force-new-cluster";
const UNRESOLVED: &str = "it reports another leader than the endpoint does, and may be in a different cluster; try again, or add it to --endpoints";
const NO_USER: &str = "etcdserver: user name is empty";

/// The leader that a member follows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    member_id: u64,
    /// 0 if it has none.
    leader: u64,
    /// Changes with the leader: the Raft term, or the bits of the number of leader changes.
    epoch: u64,
}

/// How a server's leader compares with the endpoints'.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leaders {
    /// They are the same, or one side has none.
    Compatible,
    /// The server does not reveal its leader.
    Unknown,
    /// They differ, but two quorums are not proven.
    Different,
    /// Each has a quorum.
    Split,
}

impl Survey<'_> {
    /// Fails if the server at `route` and the first endpoint that has a leader each have a quorum, under different
    /// leaders. A server that is down, partitioned or lagging passes.
    ///
    /// A change provides a `spare` client, which logs in at the server if anonymous requests are inconclusive. It also
    /// fails if the leaders still differ then.
    pub(crate) async fn check_leader(
        &self,
        route: &Route,
        roster: &Roster,
        spare: Option<&Client>,
    ) -> Result<(), Failure> {
        let mut leaders = Box::pin(self.compare_leaders(route, roster, &self.prober)).await;
        if let (Leaders::Unknown | Leaders::Different, Some(spare)) = (leaders, spare) {
            let again = Box::pin(self.compare_leaders(route, roster, spare)).await;
            if again != Leaders::Unknown {
                leaders = again;
            }
        }
        match leaders {
            Leaders::Split => Err(leads_to(Cause::OtherCluster, SPLIT)),
            Leaders::Different if spare.is_some() => {
                Err(Failure::new(Cause::OutOfReach, UNRESOLVED))
            }
            _ => Ok(()),
        }
    }

    async fn compare_leaders(&self, route: &Route, roster: &Roster, client: &Client) -> Leaders {
        let Ok(client) = route.client(client) else {
            return Leaders::Unknown;
        };
        let observe = || Box::pin(self.leadership_at(route.url(), roster, &client));
        let theirs = match observe().await {
            None => return Leaders::Unknown,
            Some(it) if it.leader == 0 => return Leaders::Compatible,
            Some(it) => it,
        };
        let Some((endpoint, ours)) = self.endpoint_with_leader(roster).await else {
            return Leaders::Compatible;
        };
        if ours.leader == theirs.leader {
            Leaders::Compatible
        } else if self.has_quorum(&client, theirs).await
            && observe().await == Some(theirs)
            && self.has_quorum(&endpoint, ours).await
            && self.leadership(&endpoint).await == Some(ours)
        {
            Leaders::Split
        } else {
            Leaders::Different
        }
    }

    async fn endpoint_with_leader(&self, roster: &Roster) -> Option<(Client, Leadership)> {
        if self.endpoints.iter().all(|it| roster.has_timed_out(it)) {
            return None;
        }
        for endpoint in self.endpoint_clients(roster) {
            if let Some(ours) = self.leadership(&endpoint).await
                && ours.leader != 0
            {
                return Some((endpoint, ours));
            }
        }
        None
    }

    /// With authentication, a status needs a user, but the metrics still show whether the server is itself the leader.
    async fn leadership_at(
        &self,
        url: &str,
        roster: &Roster,
        client: &Client,
    ) -> Option<Leadership> {
        // At a shared URL, each request may reach another member.
        let metrics = if is_shared(url, &roster.list.members) {
            Metrics::default()
        } else {
            self.public_metrics(url).await.ok()?
        };
        let is_set = |name| metrics.sum(name).is_some_and(|it| it > 0.0);
        let changes = metrics.sum("etcd_server_leader_changes_seen_total");
        let scraped = server_id(&metrics).map(|member_id| Leadership {
            member_id,
            leader: member_id,
            epoch: changes.unwrap_or_default().to_bits(),
        });
        if scraped.is_some() && !is_set("etcd_server_has_leader") {
            // A login would time out.
            return scraped.map(|it| Leadership { leader: 0, ..it });
        }
        let status = self.leadership(client).await;
        status.or(scraped.filter(|_| is_set("etcd_server_is_leader")))
    }

    async fn leadership(&self, client: &Client) -> Option<Leadership> {
        let status = Box::pin(probe::status(client, self.timeouts)).await.ok()?;
        Some(Leadership {
            member_id: status.header?.member_id,
            leader: status.leader,
            epoch: status.raft_term,
        })
    }

    /// Whether the member serves a linearizable read. Servers ask for a user after they have confirmed the quorum.
    async fn has_quorum(&self, client: &Client, member: Leadership) -> bool {
        match probe::read(client.clone().with_timeout(self.timeouts.status)).await {
            Err(error) if error.status().is_some_and(|it| it.message == NO_USER) => true,
            read => proves_quorum_of(member.member_id, read),
        }
    }
}
