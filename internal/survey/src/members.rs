//! The status and the metrics of each member.
use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, StatusResponse};
use varve_client::{Client, Error};
use varve_diagnosis::failure::{Cause, Failure, plain};
use varve_diagnosis::{Examined, Metrics, is_quorum_loss_unproven, name_of};

use crate::admit::{check_sender, timed_out};
use crate::clients::Clients;
use crate::probe::{self, proves_quorum, request_failure};
use crate::roster::Roster;
use crate::route::Route;
use crate::survey::{Preference, Survey};
use crate::transport::Reply;
use crate::twins::{Process, twin};
use crate::unconfirmed::Unconfirmed;
use crate::urls::{address, advertises, is_in_process, is_shared, own_urls};

/// What one member reports about itself.
#[derive(Debug)]
pub struct Seen {
    pub member: Member,
    /// Where it was examined. Empty if it has no usable URL.
    pub url: String,
    /// Where to send its requests. `None` unless `url` may receive credentials.
    pub route: Option<Route>,
    /// Why its client URLs failed, if `url` is an endpoint instead, or that one of them leads to another cluster.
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

    /// A client for the member that has the credentials of `client`, if it has a route.
    pub fn client(&self, client: &Client) -> Option<Client> {
        self.route.as_ref()?.client(client).ok()
    }

    pub fn examined(&self) -> Examined<'_> {
        Examined {
            member: &self.member,
            status: self.status.as_ref(),
            bypassed: self.bypassed.as_ref(),
            metrics: self.reply.is_ok().then_some(&self.metrics),
        }
    }

    /// Why the member has no status.
    pub fn cause(&self) -> Option<Cause> {
        self.status.as_ref().err().map(|failure| failure.cause)
    }

    /// The members whose status may come from a clone. A gRPC proxy has no ID, and its URL is never compared.
    pub fn unconfirmed(seen: &[Self]) -> Option<Unconfirmed> {
        let is_unconfirmed = |it: &&Self| {
            it.member.id != 0
                && it.status.is_ok()
                && it.route.as_ref().is_some_and(|route| !route.is_confirmed())
        };
        Unconfirmed::new(seen.iter().filter(is_unconfirmed).map(Self::name).collect())
    }

    /// Whether other members advertise `url` too, so that each request to it may reach any of them.
    pub fn has_shared_url(&self, list: &MemberListResponse) -> bool {
        let owners = list.members.iter().filter(|it| advertises(it, &self.url));
        owners.count() > 1
    }
}

/// The responses from one URL, before they are attributed to a member.
#[derive(Clone)]
struct Sample {
    url: String,
    route: Option<Route>,
    status: Result<(StatusResponse, Duration), Failure>,
    reply: Result<Reply, String>,
}

impl Sample {
    fn failed(url: &str, why: Failure) -> Self {
        Self {
            url: url.to_owned(),
            route: None,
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
        let status = self.status.and_then(|(status, _)| {
            check_sender(member, cluster_id, status.header).map(|()| status)
        });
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
            route: self.route,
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
        let routes = self.endpoint_routes();
        let samples = join_all(routes.iter().map(|it| self.sample(it, self.clients_at(it)))).await;
        let roster = roster_of(list, &samples);
        Box::pin(self.compare_routes(&roster)).await;
        let members = list.members.iter();
        let mut seen = join_all(members.map(|it| self.member(it, &roster, &samples))).await;
        Box::pin(self.confirm_quorum_loss(&mut seen)).await;
        seen
    }

    /// Examines the member at one of the endpoints, which `samples` come from, or else at its client URLs.
    async fn member(&self, member: &Member, roster: &Roster, samples: &[Sample]) -> Seen {
        let header = roster.list.header.unwrap_or_default();
        let is_connected =
            self.connection().is_some() && member.id != 0 && member.id == header.member_id;
        let is_own = |it: &&Sample| it.is_from(member, header.cluster_id);
        let connected = samples
            .first()
            .filter(|it| is_connected && (it.status.is_err() || is_own(it)));
        let sample = connected.or_else(|| {
            // An endpoint that several members advertise is a load balancer.
            samples.iter().filter(is_own).min_by_key(|it| {
                let owners = roster.list.members.iter();
                let owners = owners.filter(|owner| advertises(owner, &it.url));
                (owners.count() > 1, !advertises(member, &it.url))
            })
        });
        let mut seen = match sample {
            Some(sample) => sample.clone().attribute(member, header.cluster_id),
            None => Box::pin(self.at_client_urls(member, roster, samples)).await,
        };
        if seen.status.is_err() {
            return seen;
        }
        match Box::pin(self.check_client_urls(&seen, roster)).await {
            // The endpoint may be a load balancer, which would pass later requests to other members.
            Ok(Some(url))
                if (self.preference == Preference::ClientUrl || seen.reply.is_err())
                    && roster.may_follow(url)
                    && !is_shared(url, &roster.list.members) =>
            {
                let direct = Box::pin(self.sample_advertised(url, roster)).await;
                let direct = direct.attribute(member, header.cluster_id);
                match direct.status {
                    Ok(_) => return direct,
                    Err(why) => seen.bypassed = Some(why),
                }
            }
            outcome => seen.bypassed = outcome.err(),
        }
        seen
    }

    fn client_urls<'a>(
        &self,
        member: &'a Member,
        roster: &Roster,
    ) -> Result<Vec<&'a String>, Failure> {
        let urls = own_urls(member, &roster.list.members, self.transport.requires_tls());
        urls.map_err(|why| Failure::new(Cause::OutOfReach, why))
    }

    /// Tries the member's URLs in turn, except for those that have already failed as endpoints.
    async fn at_client_urls(&self, member: &Member, roster: &Roster, samples: &[Sample]) -> Seen {
        let failed = |why| Sample::failed("", why).attribute(member, roster.cluster_id());
        let urls = match self.client_urls(member, roster) {
            Ok(urls) => urls,
            Err(why) => return failed(why),
        };
        let mut failures = Vec::new();
        for url in urls {
            let mut known = samples.iter().filter(|it| it.status.is_err());
            let sample = match known.find(|it| address(&it.url) == address(url)) {
                Some(sample) => sample.clone(),
                None => self.sample_advertised(url, roster).await,
            };
            let seen = sample.attribute(member, roster.cluster_id());
            if seen.status.is_ok() {
                return seen;
            }
            failures.push(seen);
        }
        let best = failures.into_iter().min_by_key(|it| it.cause().map(rank));
        best.unwrap_or_else(|| failed(Failure::new(Cause::Refused, "no client URLs published")))
    }

    /// Checks the other client URLs of a member that has responded. Sends no credentials.
    ///
    /// Fails if any leads to another cluster. If the member was reached through a tunnel or a load balancer, this also
    /// fails if none works, and returns one that is known to lead to the same cluster.
    async fn check_client_urls<'a>(
        &self,
        seen: &'a Seen,
        roster: &Roster,
    ) -> Result<Option<&'a String>, Failure> {
        let is_direct = advertises(&seen.member, &seen.url) || is_in_process(&seen.url);
        let mut urls = match self.client_urls(&seen.member, roster) {
            Err(_) if is_direct => Vec::new(),
            urls => urls?,
        };
        urls.retain(|url| address(url) != address(&seen.url));
        let mut checks = Vec::new();
        for (at, &url) in urls.iter().enumerate() {
            let check = Box::pin(self.check_client_url(url, seen, roster));
            checks.push(async move {
                if at == 0 && !is_direct {
                    return check.await;
                }
                // A spare URL may belong to another network, and must not cost a full timeout.
                let outcome = tokio::time::timeout(self.timeouts.dial, check).await;
                outcome.map_err(|_| timed_out())?
            });
        }
        let (mut usable, mut failures) = (None, Vec::new());
        for (url, outcome) in urls.into_iter().zip(join_all(checks).await) {
            match outcome {
                Err(why) if why.cause == Cause::OtherCluster => return Err(why),
                Err(why) => failures.push(why),
                Ok(is_proven) => usable = usable.or(Some(is_proven.then_some(url))),
            }
        }
        match (usable, failures.into_iter().min_by_key(|it| rank(it.cause))) {
            _ if is_direct => Ok(None),
            (None, Some(why)) => Err(why),
            (usable, _) => Ok(usable.flatten()),
        }
    }

    async fn check_client_url(
        &self,
        url: &str,
        seen: &Seen,
        roster: &Roster,
    ) -> Result<bool, Failure> {
        let (dialed, admission) = join(self.dial(url), self.inspect(url, roster)).await;
        first_failure(dialed, admission.verdict)?;
        check_sender(&seen.member, roster.cluster_id(), admission.sender)?;
        let metrics = self.public_metrics(url).await?;
        match Process::is_same(Process::of(&metrics), Process::of(&seen.metrics)) {
            Some(false) => Err(twin()),
            Some(true) => Ok(true),
            // The endpoint may have returned another member's metrics.
            None => {
                let comparison = self.comparison(roster).await;
                Ok(comparison.is_confirmed && !comparison.has_twin)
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

    /// Connects without logging in.
    async fn dial(&self, url: &str) -> Result<(), Failure> {
        let client = self.prober.at(url);
        let client = client.map_err(|it| request_failure(&it))?;
        probe::connect(&client, self.timeouts.connect).await
    }

    async fn sample_advertised(&self, url: &str, roster: &Roster) -> Sample {
        let dial = async {
            if self.is_endpoint(url) {
                return Ok(());
            }
            self.dial(url).await
        };
        let (dialed, verdict) = join(dial, self.admit(url, roster)).await;
        let route = verdict.as_ref().ok().cloned();
        let why = match first_failure(dialed, verdict) {
            Ok(route) => return self.sample(&route, self.clients.at(&route)).await,
            Err(why) => why,
        };
        let mut sample = Sample::failed(url, why);
        if let Some(route) = &route {
            // The URL may serve only HTTP.
            sample.reply = self.transport.metrics(route).await;
        }
        Sample { route, ..sample }
    }

    async fn sample(&self, route: &Route, clients: Result<Clients, Error>) -> Sample {
        let (status, reply) = join(
            Box::pin(self.status(clients)),
            self.transport.metrics(route),
        )
        .await;
        Sample {
            url: route.url().to_owned(),
            route: Some(route.clone()),
            status,
            reply,
        }
    }

    async fn status(
        &self,
        clients: Result<Clients, Error>,
    ) -> Result<(StatusResponse, Duration), Failure> {
        let client = clients.map_err(|it| request_failure(&it))?.user;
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

/// A dial's error has the more precise cause, unless the probe has found another server.
fn first_failure<T>(
    dialed: Result<(), Failure>,
    verdict: Result<T, Failure>,
) -> Result<T, Failure> {
    match verdict {
        Err(why) if why.cause.is_other_server() => Err(why),
        verdict => dialed.and(verdict),
    }
}

/// The members of `list`, with the endpoints that `samples` come from.
fn roster_of(list: &MemberListResponse, samples: &[Sample]) -> Roster {
    let mut roster = Roster::default();
    roster.list = list.clone();
    for sample in samples {
        let mut members = list.members.iter();
        let url = sample.url.clone();
        let is_late = |why: &Failure| why.cause == Cause::TimedOut;
        if sample.status.as_ref().is_err_and(is_late) && sample.reply.is_err() {
            roster.timed_out.push(url.clone());
        }
        match members.find(|it| sample.is_from(it, roster.cluster_id())) {
            Some(member) => roster.add_route(url, member.id),
            None => roster.add_endpoint(url, Err("it returned no member's status".to_owned())),
        }
    }
    roster
}

#[cfg(test)]
mod tests {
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
}
