//! Merges the member lists of several servers. One list may be stale, or describe another cluster.
use std::num::NonZeroU64;

use futures_util::future::{join, join_all};
use tokio::sync::OnceCell;
use varve_client::proto::etcdserverpb::{
    Member, MemberListResponse, ResponseHeader, StatusRequest,
};
use varve_client::{Client, Code};
use varve_diagnosis::failure::{Cause, Failure};

use crate::route::Route;
use crate::survey::Survey;
use crate::urls::{address, advertises, is_local, is_on_this_host, is_shared};

/// What distinguishes the entries of a member list.
#[derive(Debug, PartialEq, Eq, Hash)]
pub enum Identity {
    Member(NonZeroU64),
    /// A gRPC proxy lists itself instead of the members, with its URLs and without an ID.
    Proxy(Vec<String>),
}

impl Identity {
    pub fn of(member: &Member) -> Self {
        let proxy = || Self::Proxy(member.client_urls.clone());
        NonZeroU64::new(member.id).map_or_else(proxy, Self::Member)
    }
}

/// What the endpoints show about the servers at their members' client URLs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Comparison {
    /// An endpoint is its member's client URL, or leads to the same process.
    pub(crate) is_confirmed: bool,
    /// A member's client URL leads to another process with its ID.
    pub(crate) has_twin: bool,
    /// A member's loopback URL leads to the same process as its endpoint.
    pub(crate) reaches_loopback: bool,
}

/// The members that any list has, in the cluster of the first response that named one.
#[derive(Debug, Default)]
pub struct Roster {
    /// Has gRPC proxies only if no member is known.
    pub list: MemberListResponse,
    /// The endpoints of another cluster, each with its error.
    pub rejected: Vec<(String, String)>,
    /// The cluster's endpoints, each with the ID of the member that responded, or 0 for a gRPC proxy.
    endpoints: Vec<(String, u64)>,
    /// The endpoints that named no cluster, and why.
    unidentified: Vec<(String, String)>,
    /// The unidentified endpoints that accepted no request in time.
    pub(crate) timed_out: Vec<String>,
    pub(crate) comparison: OnceCell<Comparison>,
    /// Whether the server at a client URL has received an entry that the endpoints committed.
    pub(crate) shares_log: OnceCell<bool>,
}

impl Roster {
    /// Rejects a response from another cluster. The cluster ID 0 is unknown.
    pub(crate) fn check(&self, header: ResponseHeader) -> Result<(), String> {
        let id = header.cluster_id;
        if id != 0 && self.list.header.is_some_and(|it| it.cluster_id != id) {
            return Err("it is not in the other endpoints' cluster; run varvectl doctor".into());
        }
        Ok(())
    }

    /// Like [`Self::check`], but the first response that names a cluster selects it.
    pub(crate) fn adopt(&mut self, header: ResponseHeader) -> Result<(), String> {
        if header.cluster_id != 0 {
            self.list.header.get_or_insert(header);
        }
        self.check(header)
    }

    /// Merges a member list. Fails if it is another cluster's.
    pub fn add(&mut self, list: MemberListResponse) -> Result<(), String> {
        self.adopt(list.header.unwrap_or_default())?;
        let members = &mut self.list.members;
        for member in list.members {
            let identity = Identity::of(&member);
            match members.iter_mut().find(|it| Identity::of(it) == identity) {
                Some(known) if known.client_urls.is_empty() => *known = member,
                Some(_) => {}
                None => members.push(member),
            }
        }
        let is_member = |it: &Member| matches!(Identity::of(it), Identity::Member(_));
        if members.iter().any(is_member) {
            members.retain(is_member);
        }
        Ok(())
    }

    /// Accounts for an endpoint, with its member list or the reason why it has not identified itself.
    pub(crate) fn add_endpoint(&mut self, url: String, list: Result<MemberListResponse, String>) {
        let list = match list {
            Ok(list) => list,
            Err(error) => return self.unidentified.push((url, error)),
        };
        // A gRPC proxy passes on a member's status, but not its reports.
        let is_proxy = list.members.iter().any(|it| it.id == 0);
        let header = list.header.filter(|_| !is_proxy);
        match self.add(list) {
            Ok(()) => self
                .endpoints
                .push((url, header.map_or(0, |it| it.member_id))),
            Err(error) => self.rejected.push((url, error)),
        }
    }

    /// Accounts for an endpoint that has returned the status of member `id`.
    pub(crate) fn add_route(&mut self, url: String, id: u64) {
        self.endpoints.push((url, id));
    }

    pub(crate) fn cluster_id(&self) -> u64 {
        self.list.header.map_or(0, |header| header.cluster_id)
    }

    /// Whether the list is that of a gRPC proxy, which lists itself, without an ID, instead of the members.
    pub(crate) fn is_proxied(&self) -> bool {
        self.list.members.iter().any(|it| it.id == 0)
    }

    /// Whether a response from `route` needs an [`Unconfirmed`](crate::Unconfirmed) warning. A gRPC proxy's URL is no
    /// member's, and is never compared.
    pub fn warns_of(&self, route: &Route) -> bool {
        !route.is_confirmed() && !self.is_proxied()
    }

    /// Whether an endpoint leads to member `id`.
    pub(crate) fn has_endpoint_of(&self, id: u64) -> bool {
        self.endpoints.iter().any(|(_, own)| *own == id)
    }

    /// Whether the endpoint `url` has shown that it is in this cluster.
    pub(crate) fn is_identified(&self, url: &str) -> bool {
        self.endpoints.iter().any(|(own, _)| own == url)
    }

    pub(crate) fn has_timed_out(&self, url: &str) -> bool {
        self.timed_out.iter().any(|it| address(it) == address(url))
    }

    /// The endpoints that lead to `member`.
    pub(crate) fn endpoints_of(&self, member: &Member) -> Vec<&String> {
        let own = self.endpoints.iter().filter(|(_, id)| *id == member.id);
        own.map(|(url, _)| url).collect()
    }

    /// Omits the members that have never started, which have no URL and no clients.
    pub(crate) fn started(&self) -> Vec<Member> {
        let mut members = self.list.members.clone();
        members.retain(|it| !it.client_urls.is_empty() || !self.endpoints_of(it).is_empty());
        members
    }

    /// Whether an endpoint shows that the members' loopback URLs refer to this host.
    pub(crate) fn is_on_this_host(&self) -> bool {
        self.comparison.get().is_some_and(|it| it.reaches_loopback)
            || self.list.members.iter().any(|member| {
                let unidentified = self.unidentified.iter().map(|(url, _)| url);
                let mut endpoints = unidentified.chain(self.endpoints_of(member));
                endpoints.any(|url| is_on_this_host(member, url))
            })
    }

    /// Whether an advertised URL has the same meaning here as on its member's host.
    ///
    /// Behind a tunnel, a loopback URL may lead to a local cluster, which has the same IDs if it has the same flags. One
    /// that several members share is taken for a local load balancer.
    pub(crate) fn may_follow(&self, url: &str) -> bool {
        !is_local(url) || self.is_on_this_host() || is_shared(url, &self.list.members)
    }

    /// A warning for each unidentified endpoint, except for a member's URL, whose failure is that member's.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let unidentified = self.unidentified.iter();
        unidentified
            .filter(|(url, _)| !self.list.members.iter().any(|it| advertises(it, url)))
            .map(|(url, error)| format!("skipped {url}, which may be in another cluster: {error}"))
    }
}

impl Survey<'_> {
    /// Accounts for every endpoint: it is in the cluster, in another one, or unidentified.
    pub async fn roster(&self) -> Roster {
        let mut roster = Roster::default();
        self.add_endpoints(&mut roster).await;
        Box::pin(self.compare_routes(&roster)).await;
        roster
    }

    /// Like [`Self::roster`], for the cluster that has `list`.
    pub async fn roster_with(&self, list: MemberListResponse) -> Roster {
        let mut roster = Roster::default();
        roster.list.header = list.header.filter(|it| it.cluster_id != 0);
        roster.list.members = list.members;
        self.add_endpoints(&mut roster).await;
        roster
    }

    /// A client of the user for each endpoint in the roster's cluster.
    pub(crate) fn endpoint_clients(&self, roster: &Roster) -> Vec<Client> {
        // A load balancer could pass a new connection to a server with another member list.
        if self.endpoints.len() == 1 {
            return vec![self.clients.user.clone()];
        }
        let routes = self.endpoint_routes().into_iter();
        routes
            .filter(|route| roster.is_identified(route.url()))
            .filter_map(|route| Some(self.clients_at(&route).ok()?.user))
            .collect()
    }

    async fn add_endpoints(&self, roster: &mut Roster) {
        let routes = self.endpoint_routes();
        let lists = join_all(routes.iter().map(|route| self.identify(route))).await;
        for (url, list) in self.endpoints.iter().zip(lists) {
            if list.as_ref().is_err_and(|it| it.cause == Cause::TimedOut) {
                roster.timed_out.push(url.clone());
            }
            roster.add_endpoint(url.clone(), list.map_err(|it| it.text));
        }
    }

    /// The member list at `route`, which may be empty, with a header that names the cluster.
    ///
    /// The failure is a timeout only if an HTTP request also timed out, because a login times out without quorum.
    async fn identify(&self, route: &Route) -> Result<MemberListResponse, Failure> {
        let sender = self.sender(route.url(), self.timeouts.dial);
        match join(Box::pin(self.identify_over_grpc(route)), sender).await {
            (Ok(list), _) => Ok(list),
            (Err(error), Err(timeout)) => Err(Failure::new(timeout.cause, error)),
            (Err(error), Ok(None)) => Err(Failure::new(Cause::Unknown, error)),
            (Err(_), Ok(header)) => Ok(MemberListResponse {
                header,
                members: Vec::new(),
            }),
        }
    }

    async fn identify_over_grpc(&self, route: &Route) -> Result<MemberListResponse, String> {
        let clients = self.connect(route).await?;
        let mut list = match clients.member_list().await {
            Err(error) if error.code() == Some(Code::DeadlineExceeded) => {
                return Err(error.to_string());
            }
            list => list.unwrap_or_default(),
        };
        // A learner has no list, and a gRPC proxy's list has no cluster ID.
        if list.header.is_none_or(|header| header.cluster_id == 0) {
            let status =
                clients.request(|client| async move { client.status(StatusRequest {}).await });
            list.header = status.await.map_err(|error| error.to_string())?.header;
        }
        Ok(list)
    }
}
