//! The status and the metrics of each member.
use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, StatusResponse};
use varve_diagnosis::failure::{Cause, Failure, plain};
use varve_diagnosis::{Examined, Metrics, is_quorum_loss_unproven, name_of};

use crate::probe::{self, proves_quorum, request_failure};
use crate::survey::Survey;
use crate::transport::Reply;
use crate::urls::{address, is_shared, own_urls};

/// What one member reports about itself.
#[derive(Debug)]
pub struct Seen {
    pub member: Member,
    /// Where to send its requests. Empty if it has no usable URL.
    pub url: String,
    /// Why its client URL failed, if `url` is one of the endpoints instead.
    pub bypassed: Option<Failure>,
    pub status: Result<StatusResponse, Failure>,
    /// The duration of the status request on an open connection, if it succeeded.
    pub round_trip: Option<Duration>,
    /// The response to the request for its metrics.
    pub reply: Result<Reply, String>,
    pub metrics: Metrics,
}

impl Seen {
    pub fn name(&self) -> String {
        name_of(&self.member)
    }

    pub fn examined(&self) -> Examined<'_> {
        Examined {
            member: &self.member,
            status: self.status.as_ref(),
            metrics: self.reply.is_ok().then_some(&self.metrics),
        }
    }

    /// Why the member has no status.
    pub fn cause(&self) -> Option<Cause> {
        self.status.as_ref().err().map(|failure| failure.cause)
    }

    /// Whether the member has started, and has no status.
    fn is_missing(&self) -> bool {
        !self.member.client_urls.is_empty() && self.status.is_err()
    }
}

/// The responses from one URL, before they are attributed to a member.
struct Sample {
    url: String,
    status: Result<(StatusResponse, Duration), Failure>,
    reply: Result<Reply, String>,
}

impl Sample {
    fn failed(why: Failure) -> Self {
        Self {
            url: String::new(),
            reply: Err(why.to_string()),
            status: Err(why),
        }
    }

    fn is_from(&self, member: &Member, cluster_id: u64) -> bool {
        let status = self.status.as_ref().ok();
        let header = status.and_then(|(status, _)| status.header);
        header.is_some_and(|it| (it.cluster_id, it.member_id) == (cluster_id, member.id))
    }

    fn attribute(self, member: &Member, cluster_id: u64) -> Seen {
        let round_trip = self.status.as_ref().ok().map(|(_, took)| *took);
        let status = self
            .status
            .and_then(|(status, _)| verify_identity(member, cluster_id, status));
        let mut reply = self.reply;
        let metrics = reply.as_ref().map(|reply| Metrics::parse(&reply.body));
        let metrics = metrics.unwrap_or_default();
        // A gRPC proxy lists itself without an ID.
        let ids = metrics.values_of("etcd_server_id", "server_id");
        match &status {
            Err(why) if why.cause.is_other_server() => reply = Err(why.to_string()),
            _ if member.id == 0 || ids.is_empty() || ids.contains(&format!("{:x}", member.id)) => {}
            _ => reply = Err(format!("{} returned another member's metrics", self.url)),
        }
        Seen {
            member: member.clone(),
            url: self.url,
            bypassed: None,
            round_trip: round_trip.filter(|_| status.is_ok()),
            status,
            metrics: if reply.is_ok() {
                metrics
            } else {
                Metrics::default()
            },
            reply,
        }
    }
}

impl Survey<'_> {
    /// Gets the status and the metrics of every member of `list`, concurrently and in its order.
    pub async fn members(&self, list: &MemberListResponse) -> Vec<Seen> {
        let mut seen = join_all(list.members.iter().map(|it| self.member(it, list))).await;
        Box::pin(self.try_endpoints(&mut seen, list)).await;
        Box::pin(self.confirm_quorum_loss(&mut seen)).await;
        seen
    }

    /// Tries the member's URLs in turn.
    async fn member(&self, member: &Member, list: &MemberListResponse) -> Seen {
        let header = list.header.unwrap_or_default();
        let failed = |why| Sample::failed(why).attribute(member, header.cluster_id);
        let urls = match self.connection() {
            Some(url) if member.id != 0 && member.id == header.member_id => Ok(vec![url]),
            _ => own_urls(member, &list.members, self.transport.requires_tls()),
        };
        let urls = match urls {
            Ok(urls) => urls,
            Err(why) => return failed(Failure::new(Cause::OutOfReach, why)),
        };
        let mut failures = Vec::new();
        for url in urls {
            let seen = self.sample(url).await.attribute(member, header.cluster_id);
            if seen.status.is_ok() {
                return seen;
            }
            failures.push(seen);
        }
        let best = failures.into_iter().min_by_key(|it| it.cause().map(rank));
        best.unwrap_or_else(|| failed(Failure::new(Cause::Refused, "no client URLs published")))
    }

    /// Looks for the missing members at the endpoints that are not their client URLs.
    async fn try_endpoints(&self, seen: &mut [Seen], list: &MemberListResponse) {
        let cluster_id = list.header.map_or(0, |header| header.cluster_id);
        // A shared URL may have reached the right member only by chance.
        let needs_endpoint = |it: &Seen| it.is_missing() || is_shared(&it.url, &list.members);
        if !seen.iter().any(needs_endpoint) {
            return;
        }
        let mut untried = self.endpoints.clone();
        untried.retain(|url| seen.iter().all(|it| address(&it.url) != address(url)));
        let samples = join_all(untried.iter().map(|url| self.sample(url))).await;
        for sample in samples {
            let mut missing = seen.iter_mut().filter(|it| needs_endpoint(it));
            if let Some(seen) = missing.find(|it| sample.is_from(&it.member, cluster_id)) {
                *seen = Seen {
                    bypassed: seen.status.clone().err(),
                    ..sample.attribute(&seen.member, cluster_id)
                };
            }
        }
    }

    /// If a linearizable read succeeds, the members that seemed to cost the quorum may only be out of reach.
    async fn confirm_quorum_loss(&self, seen: &mut [Seen]) {
        let examined: Vec<_> = seen.iter().map(Seen::examined).collect();
        if !is_quorum_loss_unproven(&examined)
            || !proves_quorum(self.clients.user.get("health").await.err())
        {
            return;
        }
        for seen in seen {
            if let Err(failure) = &mut seen.status
                && failure.cause.is_down()
                && !seen.member.client_urls.is_empty()
            {
                let text = format!(
                    "the cluster has a quorum, but this member's client URL is unreachable from here: {}",
                    plain(&failure.text)
                );
                *failure = Failure::new(Cause::OutOfReach, text);
            }
        }
    }

    async fn sample(&self, url: &str) -> Sample {
        let (status, reply) = join(Box::pin(self.status(url)), self.transport.metrics(url)).await;
        Sample {
            url: url.to_owned(),
            status,
            reply,
        }
    }

    async fn status(&self, url: &str) -> Result<(StatusResponse, Duration), Failure> {
        let client = self
            .clients_at(url)
            .map_err(|it| request_failure(&it))?
            .user;
        let client = client.with_timeout(self.timeouts.status);
        probe::connect(&client, self.timeouts.connect).await?;
        let started = Instant::now();
        let status = probe::status(&client, self.timeouts).await?;
        Ok((status, started.elapsed()))
    }
}

/// Orders the failures at a member's URLs. A rejection may come from the member, and another server's response says
/// least about it.
fn rank(cause: Cause) -> (bool, bool) {
    (cause.is_other_server(), cause.is_down())
}

/// Rejects a status that another server sent from the member's client URL. `cluster_id` is the member list's.
fn verify_identity(
    member: &Member,
    cluster_id: u64,
    status: StatusResponse,
) -> Result<StatusResponse, Failure> {
    // A gRPC proxy lists itself without an ID.
    let (cause, target) = match status.header.filter(|_| member.id != 0) {
        Some(header) if cluster_id != 0 && header.cluster_id != cluster_id => (
            Cause::OtherCluster,
            format!(
                "a different cluster, with the cluster ID {:x}",
                header.cluster_id
            ),
        ),
        Some(header) if header.member_id != member.id => {
            (Cause::OtherMember, format!("member {:x}", header.member_id))
        }
        _ => return Ok(status),
    };
    Err(Failure::new(
        cause,
        format!("its client URL leads to {target}"),
    ))
}

#[cfg(test)]
mod tests {
    use varve_client::proto::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn another_server_at_one_url_does_not_hide_the_error_at_another() {
        for [best, other] in [
            [Cause::Refused, Cause::OtherMember],
            [Cause::Refused, Cause::OtherCluster],
            [Cause::LoginRejected, Cause::Refused],
            [Cause::Unknown, Cause::TimedOut],
        ] {
            assert!(rank(best) < rank(other), "{best:?} {other:?}");
        }
    }

    #[test]
    fn another_servers_status_is_rejected() {
        let member = Member {
            id: 2,
            ..Member::default()
        };
        let cause = |cluster_id, member_id| {
            let mut status = StatusResponse::default();
            let header = status.header.insert(ResponseHeader::default());
            (header.cluster_id, header.member_id) = (cluster_id, member_id);
            verify_identity(&member, 7, status).err().map(|it| it.cause)
        };
        assert_eq!(cause(7, 2), None);
        assert_eq!(cause(7, 1), Some(Cause::OtherMember));
        assert_eq!(cause(8, 2), Some(Cause::OtherCluster));
    }
}
