//! One `/varve/` report from each member.
use std::collections::HashSet;
use std::num::NonZeroU64;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use serde::de::DeserializeOwned;
use varve_client::Error;
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader};
use varve_diagnosis::failure::plain;
use varve_diagnosis::name_of;
use varve_diagnosis::reports::for_member;

use crate::admit::{ONLY_LOOPBACK, TIMED_OUT};
use crate::roster::{Identity, Roster};
use crate::route::Route;
use crate::survey::{MAX_ATTEMPTS, Preference, Survey};
use crate::transport::HttpError;
use crate::unconfirmed::Unconfirmed;
use crate::urls::{address, advertises, is_local, usable_urls};

const MISDIRECTED_REQUEST: u16 = 421;

/// One member's report, or why there is none.
#[derive(Debug)]
pub struct Response<T> {
    /// The member's name, or `url` if the name is unknown.
    pub member: String,
    /// `None` if unknown.
    pub id: Option<NonZeroU64>,
    pub url: String,
    pub report: Result<T, HttpError>,
    /// Where the report came from.
    route: Option<Route>,
}

/// The outcome of querying several members.
#[derive(Debug)]
pub struct Responses<T> {
    pub responses: Vec<Response<T>>,
    pub warnings: Vec<String>,
    /// The names of the members that were not queried. `None` if the member list is unavailable.
    pub not_queried: Option<Vec<String>>,
}

/// A report, with the evidence of its origin.
struct Fetched<T> {
    report: T,
    route: Route,
    sender: Option<ResponseHeader>,
    /// The member list at the same URL. Empty if the URL serves only HTTP, or leads to a learner.
    list: MemberListResponse,
}

/// The URL of a request, and its outcome.
type Attempt<T> = (String, Result<Fetched<T>, HttpError>);

impl Survey<'_> {
    /// Gets `path` from the members that the endpoints list, then from those that only these members list.
    ///
    /// Fails if no endpoint provides a member list.
    pub async fn ask<T: DeserializeOwned>(&self, path: &str) -> Result<Responses<T>, Error> {
        let mut roster = self.roster().await;
        if roster.list.members.is_empty() {
            if !roster.rejected.is_empty() {
                // Only another cluster has a member list.
                return Ok(self.ask_endpoints_in(roster, path).await);
            }
            // Waits for any endpoint.
            let list = self.clients.member_list().await?;
            // One of them has responded since.
            roster.timed_out.clear();
            if roster.add(list).is_err() {
                return Ok(self.ask_endpoints_in(roster, path).await);
            }
        }
        let rejected = std::mem::take(&mut roster.rejected).into_iter();
        let mut responses: Vec<_> = rejected
            .map(|(url, why)| accept(&mut roster, 0, (url, Err((None, why)))))
            .collect();
        let mut queried = HashSet::new();
        loop {
            let mut new = roster.started();
            new.retain(|member| queried.insert(Identity::of(member)));
            if new.is_empty() {
                break;
            }
            Box::pin(self.compare_routes(&roster)).await;
            let attempts = join_all(new.iter().map(|it| self.ask_member(&roster, it, path))).await;
            for (member, attempt) in new.iter().zip(attempts) {
                responses.push(Response {
                    member: name_of(member),
                    ..accept(&mut roster, member.id, attempt)
                });
            }
        }
        let is_unconfirmed =
            |it: &&Response<T>| it.route.as_ref().is_some_and(|it| roster.warns_of(it));
        let names = responses
            .iter()
            .filter(is_unconfirmed)
            .map(|it| it.member.clone());
        let unconfirmed = Unconfirmed::new(names.collect()).map(|it| it.to_string());
        Ok(Responses {
            responses,
            warnings: roster.warnings().chain(unconfirmed).collect(),
            not_queried: Some(Vec::new()),
        })
    }

    /// Gets `path` from the endpoints only. Several endpoints of one member count once.
    pub async fn ask_endpoints<T: DeserializeOwned>(&self, path: &str) -> Responses<T> {
        self.ask_endpoints_in(Roster::default(), path).await
    }

    /// Returns the first report that any member provides, or else each URL's error.
    pub async fn ask_any<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<T, Vec<(String, HttpError)>> {
        let mut errors = Vec::new();
        // Only the endpoints are known to lead to the intended cluster, so they come first.
        let routes = self.endpoint_routes();
        let mut requests: FuturesUnordered<_> = (routes.iter())
            .map(|route| async move { (route, self.report(route, 0, path).await) })
            .collect();
        while let Some((route, outcome)) = requests.next().await {
            match outcome {
                Ok((report, _)) => return Ok(report),
                Err(error) => errors.push((route.url().to_owned(), error)),
            }
        }
        let roster = self.roster().await;
        let mut others = roster.started();
        others.retain(|member| roster.endpoints_of(member).is_empty());
        let mut requests: FuturesUnordered<_> = (others.iter())
            .map(|member| self.ask_member(&roster, member, path))
            .collect();
        while let Some((url, outcome)) = requests.next().await {
            match outcome {
                Ok(fetched) => return Ok(fetched.report),
                Err(error) => errors.push((url, error)),
            }
        }
        errors.sort();
        errors.dedup();
        Err(errors)
    }

    /// Gets another report from the member that provided `earlier`.
    pub async fn ask_again<T: DeserializeOwned>(
        &self,
        earlier: &Response<T>,
        path: &str,
    ) -> Result<T, HttpError> {
        let id = earlier.id.map_or(0, NonZeroU64::get);
        let route = earlier.route.as_ref();
        let route = route.ok_or_else(|| (None, "the earlier request failed".to_owned()))?;
        Ok(self.report(route, id, path).await?.0)
    }

    async fn ask_endpoints_in<T: DeserializeOwned>(
        &self,
        mut roster: Roster,
        path: &str,
    ) -> Responses<T> {
        let routes = self.endpoint_routes();
        let outcomes = join_all(routes.iter().map(|route| self.fetch(route, 0, path))).await;
        let (mut responses, mut warnings) = (Vec::<Response<T>>::new(), Vec::new());
        for attempt in self.endpoints.iter().cloned().zip(outcomes) {
            let new = accept(&mut roster, 0, attempt);
            let is_same = |it: &Response<T>| it.id.is_some() && it.id == new.id;
            if responses.iter().any(is_same) {
                warnings.push(format!(
                    "skipped {}, which has the same member ID as an earlier endpoint",
                    new.url
                ));
            } else {
                responses.push(new);
            }
        }
        let mut not_queried = Vec::new();
        for member in roster.started() {
            let is_own = |it: &Response<T>| match it.id {
                Some(id) => id.get() == member.id,
                None => advertises(&member, &it.url),
            };
            if !responses.iter().any(is_own) {
                not_queried.push(name_of(&member));
            }
            for response in responses.iter_mut().filter(|it| is_own(it)) {
                response.member = name_of(&member);
            }
        }
        Responses {
            responses,
            warnings,
            not_queried: (!roster.list.members.is_empty()).then_some(not_queried),
        }
    }

    /// Tries the member's routes in turn.
    async fn ask_member<T: DeserializeOwned>(
        &self,
        roster: &Roster,
        member: &Member,
        path: &str,
    ) -> Attempt<T> {
        let (requires_tls, connection) = (self.transport.requires_tls(), self.connection());
        let urls = match roster.endpoints_of(member).first() {
            Some(&url) if Some(url) == connection => Ok(vec![url.clone()]),
            _ => routes(roster, member, self.preference, requires_tls),
        };
        let urls = match urls {
            Ok(urls) => urls,
            Err(why) => return (member.client_urls.join(","), Err((None, why))),
        };
        let endpoints = roster.endpoints_of(member);
        let (mut errors, mut is_reached) = (Vec::new(), false);
        for url in urls {
            let is_endpoint = endpoints.contains(&&url);
            // The member's client URLs could only lead to the same failure, or to another server with its IDs.
            if is_reached && !is_endpoint {
                break;
            }
            match self.fetch_from(roster, &url, member.id, path).await {
                Ok(fetched) => return (url, Ok(fetched)),
                Err(error) => {
                    is_reached |= is_endpoint && error.0 != Some(MISDIRECTED_REQUEST);
                    errors.push((url, error));
                }
            }
        }
        // The member's own response says most about it, and another member's says least.
        let best = errors.into_iter().min_by_key(|(_, (status, _))| {
            (*status == Some(MISDIRECTED_REQUEST), status.is_none())
        });
        let (url, error) = best.unwrap_or_default();
        (url, Err(error))
    }

    /// Like [`Self::fetch`], for a URL that may be frozen, or lead to another cluster.
    async fn fetch_from<T: DeserializeOwned>(
        &self,
        roster: &Roster,
        url: &str,
        id: u64,
        path: &str,
    ) -> Result<Fetched<T>, HttpError> {
        if roster.has_timed_out(url) {
            return Err((None, TIMED_OUT.to_owned()));
        }
        let route = self.admit(url, roster).await;
        let route = route.map_err(|why| (None, plain(&why.text).to_owned()))?;
        verify(roster, self.fetch(&route, id, path).await?)
    }

    async fn fetch<T: DeserializeOwned>(
        &self,
        route: &Route,
        id: u64,
        path: &str,
    ) -> Result<Fetched<T>, HttpError> {
        let (report, sender) = self.report(route, id, path).await?;
        let list = match self.connect(route).await {
            Ok(clients) => clients.member_list().await.unwrap_or_default(),
            Err(_) => MemberListResponse::default(),
        };
        Ok(Fetched {
            report,
            route: route.clone(),
            sender,
            list,
        })
    }

    /// Gets the report of member `id`, or of any member for the ID 0. Repeats the request while a load balancer passes
    /// it to other members.
    async fn report<T: DeserializeOwned>(
        &self,
        route: &Route,
        id: u64,
        path: &str,
    ) -> Result<(T, Option<ResponseHeader>), HttpError> {
        let (path, mut attempts) = (for_member(path, id), 1);
        let reply = loop {
            match self.transport.report(route, &path).await {
                Err((Some(MISDIRECTED_REQUEST), _)) if attempts < MAX_ATTEMPTS => attempts += 1,
                outcome => break outcome?,
            }
        };
        Ok((reply.json()?, reply.sender))
    }
}

/// The URLs at which to request a member's report, in order. Fails if there is none.
///
/// A report request names its member, so unlike a status request, it can use any shared URL.
fn routes(
    roster: &Roster,
    member: &Member,
    preference: Preference,
    requires_tls: bool,
) -> Result<Vec<String>, String> {
    let endpoints = roster.endpoints_of(member);
    let (own, shared) = match usable_urls(member, &roster.list.members, requires_tls) {
        Err(why) if endpoints.is_empty() => return Err(why),
        urls => urls.unwrap_or_default(),
    };
    let mut advertised = [own, shared].concat();
    advertised.retain(|url| match preference {
        Preference::Endpoint => !is_local(url) || roster.is_on_this_host(),
        _ => roster.may_follow(url),
    });
    let mut urls = [endpoints, advertised].concat();
    let mut known = HashSet::new();
    urls.retain(|url| known.insert(address(url)));
    if urls.is_empty() {
        return Err(ONLY_LOOPBACK.to_owned());
    }
    Ok(urls.into_iter().cloned().collect())
}

/// Rejects a report from another cluster.
fn verify<T>(roster: &Roster, fetched: Fetched<T>) -> Result<Fetched<T>, HttpError> {
    for header in [fetched.sender, fetched.list.header].into_iter().flatten() {
        roster.check(header).map_err(|why| (None, why))?;
    }
    Ok(fetched)
}

/// Adds the member list that came with a report to the roster. `id` is the requested member's, or 0.
fn accept<T>(roster: &mut Roster, mut id: u64, (url, outcome): Attempt<T>) -> Response<T> {
    let mut route = None;
    let report = outcome.and_then(|fetched| {
        let sender = fetched.sender.unwrap_or_default();
        roster.adopt(sender).map_err(|why| (None, why))?;
        roster.add(fetched.list).map_err(|why| (None, why))?;
        if id == 0 {
            id = sender.member_id;
        }
        route = Some(fetched.route);
        Ok(fetched.report)
    });
    Response {
        member: url.clone(),
        id: NonZeroU64::new(id),
        url,
        report,
        route,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The routes to each member, if `endpoint` leads to the first one.
    fn routes_with(endpoint: &str, preference: Preference) -> Vec<Result<String, String>> {
        let urls = ["http://localhost:1", "http://[::1]:2", "http://c:3"];
        let member = |(id, url): (u64, &str)| Member {
            id,
            client_urls: vec![url.to_owned()],
            ..Member::default()
        };
        let mut roster = Roster::default();
        let list = MemberListResponse {
            header: Some(ResponseHeader {
                member_id: 1,
                ..ResponseHeader::default()
            }),
            members: (1..).zip(urls).map(member).collect(),
        };
        roster.add_endpoint(endpoint.to_owned(), Ok(list));
        let members = roster.list.members.iter();
        let routes = members.map(|it| Ok(routes(&roster, it, preference, false)?.join(" ")));
        routes.collect()
    }

    #[test]
    fn loopback_urls_are_not_followed_from_behind_a_tunnel() {
        let ok = |urls: &str| Ok(urls.to_owned());
        for preference in [Preference::Endpoint, Preference::ClientUrl] {
            assert_eq!(
                routes_with("127.0.0.1:1", preference)[1..],
                [ok("http://[::1]:2"), ok("http://c:3")]
            );
            let skipped = Err(ONLY_LOOPBACK.to_owned());
            assert_eq!(
                routes_with("127.0.0.1:9", preference),
                [ok("127.0.0.1:9"), skipped, ok("http://c:3")]
            );
        }
    }
}
