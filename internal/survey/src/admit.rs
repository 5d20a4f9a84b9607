//! Which URLs may receive the user's credentials.
use std::time::Duration;

use varve_client::Client;
use varve_client::proto::etcdserverpb::{Member, ResponseHeader};
use varve_diagnosis::Metrics;
use varve_diagnosis::failure::{Cause, Failure};

use crate::probe;
use crate::roster::Roster;
use crate::route::Route;
use crate::survey::{MAX_ATTEMPTS, Survey};
use crate::transport::Reply;
use crate::urls::normalized;

/// Every Varve member rejects this request, and identifies itself in the response.
const IDENTIFY_PATH: &str = "/varve/watchers?member=0";
pub(crate) const TIMED_OUT: &str =
    "request timed out; check that the member is running and reachable";
pub(crate) const ONLY_LOOPBACK: &str = "it advertises only loopback URLs, which may lead to another cluster from here; add it to --endpoints";
const UNIDENTIFIED: &str = "the server at its client URL does not identify itself; if it is this member, add the URL to --endpoints";
pub(crate) const BESIDE_TWIN: &str = "another member's URL leads to a different cluster with the same IDs, so its URL may too; add it to --endpoints";

/// The outcome of an anonymous probe of a URL.
#[derive(Debug)]
pub(crate) struct Admission<T> {
    /// The IDs of the server there, if it revealed them. The cluster ID is 0 if they come from etcd's metrics.
    pub(crate) sender: Option<ResponseHeader>,
    pub(crate) verdict: Result<T, Failure>,
}

impl Survey<'_> {
    /// Decides whether `url` may receive credentials, for requests that change nothing.
    ///
    /// The user's endpoints always may. Another URL may if its server identifies itself as one of the roster's members,
    /// unless it is a loopback URL of a host that is behind a tunnel, the members' URLs lead to a twin, or the member
    /// has formed a cluster of its own.
    pub async fn admit(&self, url: &str, roster: &Roster) -> Result<Route, Failure> {
        self.admit_with(url, roster, None).await
    }

    /// The verdict for every command. Only a change has a `spare` client: see [`Self::admit_change`].
    pub(crate) async fn admit_with(
        &self,
        url: &str,
        roster: &Roster,
        spare: Option<&Client>,
    ) -> Result<Route, Failure> {
        let route = Box::pin(self.admission(url, roster)).await.verdict?;
        if !self.is_endpoint(url) {
            Box::pin(self.check_leader(&route, roster, spare)).await?;
        }
        Ok(route)
    }

    /// Checks only the server's identity, for a caller that examines the conflicts between servers itself.
    pub(crate) async fn admission(&self, url: &str, roster: &Roster) -> Admission<Route> {
        if self.is_endpoint(url) {
            return Admission {
                sender: None,
                verdict: Ok(Route::endpoint(url)),
            };
        }
        let Admission { sender, verdict } = self.inspect(url, roster).await;
        let verdict = match verdict {
            Ok(()) => self.check_origin(url, roster).await,
            Err(why) => Err(why),
        };
        Admission { sender, verdict }
    }

    /// Rejects a server that has a member's IDs, but whose cluster is or is likely to be a twin.
    async fn check_origin(&self, url: &str, roster: &Roster) -> Result<Route, Failure> {
        let comparison = self.comparison(roster).await;
        if !roster.may_follow(url) {
            return Err(Failure::new(Cause::OutOfReach, ONLY_LOOPBACK));
        }
        if comparison.has_twin {
            return Err(Failure::new(Cause::OutOfReach, BESIDE_TWIN));
        }
        Ok(Route::admitted(url, comparison.is_confirmed))
    }

    pub(crate) fn is_endpoint(&self, url: &str) -> bool {
        self.endpoints
            .iter()
            .any(|it| normalized(it) == normalized(url))
    }

    /// Compares the IDs of the server at `url` with the roster.
    pub(crate) async fn inspect(&self, url: &str, roster: &Roster) -> Admission<()> {
        let sender = Box::pin(self.identify_anonymously(url)).await;
        let verdict = match &sender {
            Ok(it) if roster.is_proxied() => Box::pin(self.check_behind_proxy(url, *it)).await,
            Ok(it) => check_listed(*it, roster),
            Err(failure) => Err(failure.clone()),
        };
        Admission {
            sender: sender.ok(),
            verdict,
        }
    }

    /// Compares the IDs of the server at `url` with the status that the endpoints' gRPC proxy passes on.
    async fn check_behind_proxy(&self, url: &str, sender: ResponseHeader) -> Result<(), Failure> {
        let status = probe::status(&self.clients.user, self.timeouts).await?;
        let ours = status.header.unwrap_or_default();
        let cluster_id = match sender.cluster_id {
            // etcd's metrics have no cluster ID.
            0 => {
                let header = probe::sender(&self.prober, url, self.timeouts).await?;
                header.map_or(0, |it| it.cluster_id)
            }
            id => id,
        };
        match cluster_id {
            0 => self.find_backend(sender.member_id).await,
            id if id == ours.cluster_id => Ok(()),
            id => Err(other_cluster(id)),
        }
    }

    /// Fails unless member `id` is behind the endpoints' gRPC proxy, which passes each request to another member.
    async fn find_backend(&self, id: u64) -> Result<(), Failure> {
        for _ in 0..MAX_ATTEMPTS {
            let status = probe::status(&self.clients.user, self.timeouts).await?;
            if id != 0 && status.header.is_some_and(|it| it.member_id == id) {
                return Ok(());
            }
        }
        Err(Failure::new(Cause::OutOfReach, UNIDENTIFIED))
    }

    /// Varve has its IDs in the headers of a report, etcd has its member ID in the metrics, and some URLs serve only gRPC.
    async fn identify_anonymously(&self, url: &str) -> Result<ResponseHeader, Failure> {
        let unidentified = || Failure::new(Cause::OutOfReach, UNIDENTIFIED);
        let reply = self
            .probe(url, IDENTIFY_PATH, self.timeouts.connect)
            .await?;
        if let Some(reply) = &reply {
            if let Some(sender) = reply.sender {
                return Ok(sender);
            }
            if let Some(member_id) = server_id(&self.public_metrics(url).await?) {
                return Ok(ResponseHeader {
                    member_id,
                    ..ResponseHeader::default()
                });
            }
        }
        match probe::sender(&self.prober, url, self.timeouts).await {
            // The dial's error would suggest that nothing is there.
            Err(_) if reply.is_some() => Err(unidentified()),
            sender => sender?.ok_or_else(unidentified),
        }
    }

    /// The IDs of the Varve member at a URL that may serve only HTTP. Fails only after `timeout`.
    pub(crate) async fn sender(
        &self,
        url: &str,
        timeout: Duration,
    ) -> Result<Option<ResponseHeader>, Failure> {
        let reply = self.probe(url, IDENTIFY_PATH, timeout).await?;
        Ok(reply.and_then(|it| it.sender))
    }

    /// The metrics that `url` serves without credentials, which may be none. Fails only after a timeout.
    pub(crate) async fn public_metrics(&self, url: &str) -> Result<Metrics, Failure> {
        let reply = self.probe(url, "/metrics", self.timeouts.connect).await?;
        Ok(reply.map_or_default(|it| Metrics::parse(&it.body)))
    }

    async fn probe(
        &self,
        url: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Option<Reply>, Failure> {
        let reply = tokio::time::timeout(timeout, self.transport.probe(url, path)).await;
        reply.map_err(|_| timed_out())
    }
}

pub(crate) fn timed_out() -> Failure {
    Failure::new(Cause::TimedOut, TIMED_OUT)
}

/// The ID of the member that these metrics describe.
pub(crate) fn server_id(metrics: &Metrics) -> Option<u64> {
    let id = metrics.values_of("etcd_server_id", "server_id").pop_first();
    u64::from_str_radix(&id?, 16).ok()
}

/// Rejects a server that is not one of the roster's members. A load balancer may lead to any of them.
fn check_listed(sender: ResponseHeader, roster: &Roster) -> Result<(), Failure> {
    let (id, members) = (sender.member_id, &roster.list.members);
    if roster.check(sender).is_err() {
        return Err(other_cluster(sender.cluster_id));
    }
    if members.iter().any(|it| it.id == id) {
        return Ok(());
    }
    Err(match sender.cluster_id {
        0 => leads_to(
            Cause::OtherCluster,
            &format!("a different cluster, which has the member {id:x}"),
        ),
        _ => leads_to(
            Cause::OtherMember,
            &format!("member {id:x}, which is not in the member list"),
        ),
    })
}

/// Rejects a response that another server sent from the member's client URL. The cluster ID 0 is unknown.
pub(crate) fn check_sender(
    member: &Member,
    cluster_id: u64,
    sender: Option<ResponseHeader>,
) -> Result<(), Failure> {
    // A gRPC proxy lists itself without an ID.
    match sender.filter(|_| member.id != 0) {
        Some(it) if cluster_id != 0 && ![0, cluster_id].contains(&it.cluster_id) => {
            Err(other_cluster(it.cluster_id))
        }
        Some(it) if it.member_id != member.id => Err(leads_to(
            Cause::OtherMember,
            &format!("member {:x}", it.member_id),
        )),
        _ => Ok(()),
    }
}

fn other_cluster(id: u64) -> Failure {
    let target = format!("a different cluster, with the cluster ID {id:x}");
    leads_to(Cause::OtherCluster, &target)
}

pub(crate) fn leads_to(cause: Cause, target: &str) -> Failure {
    Failure::new(cause, format!("its client URL leads to {target}"))
}

#[cfg(test)]
mod tests {
    use varve_client::proto::etcdserverpb::MemberListResponse;

    use super::*;

    fn header(cluster_id: u64, member_id: u64) -> ResponseHeader {
        ResponseHeader {
            cluster_id,
            member_id,
            ..ResponseHeader::default()
        }
    }

    fn member(id: u64) -> Member {
        Member {
            id,
            ..Member::default()
        }
    }

    #[test]
    fn another_servers_status_is_rejected() {
        let cause = |cluster_id, member_id| {
            let outcome = check_sender(&member(2), 7, Some(header(cluster_id, member_id)));
            outcome.err().map(|it| it.cause)
        };
        assert_eq!(cause(7, 2), None);
        assert_eq!(cause(7, 1), Some(Cause::OtherMember));
        assert_eq!(cause(8, 2), Some(Cause::OtherCluster));
    }

    #[test]
    fn only_listed_members_are_admitted() {
        let mut roster = Roster::default();
        let list = MemberListResponse {
            header: Some(header(7, 1)),
            members: vec![member(1), member(2)],
        };
        roster.add(list).unwrap();
        let cause = |cluster_id, member_id| {
            let outcome = check_listed(header(cluster_id, member_id), &roster);
            outcome.err().map(|it| it.cause)
        };
        assert_eq!(cause(7, 2), None);
        assert_eq!(cause(7, 3), Some(Cause::OtherMember));
        assert_eq!(cause(8, 2), Some(Cause::OtherCluster));
        // etcd reveals no cluster ID.
        assert_eq!(cause(0, 2), None);
        assert_eq!(cause(0, 3), Some(Cause::OtherCluster));
    }
}
