//! Merges the member lists of several servers. One list may be stale, or describe another cluster.
use std::num::NonZeroU64;

use futures_util::future::{join, join_all};
use varve_client::proto::etcdserverpb::{
    Member, MemberListRequest, MemberListResponse, ResponseHeader, StatusRequest,
};
use varve_client::{Client, Code, Error};

use super::survey::address;
use crate::ctl::failure::words;
use crate::ctl::http::Http;

/// What distinguishes the entries of a member list.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum Identity {
    Member(NonZeroU64),
    /// A gRPC proxy lists itself instead of the members, with its URLs and without an ID.
    Proxy(Vec<String>),
}

impl Identity {
    pub(super) fn of(member: &Member) -> Self {
        let proxy = || Self::Proxy(member.client_urls.clone());
        NonZeroU64::new(member.id).map_or_else(proxy, Self::Member)
    }
}

/// The members that any list has, in the cluster of the first response that named one.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// Has gRPC proxies only if no member is known.
    pub(super) list: MemberListResponse,
    /// The endpoints that named no cluster, and why.
    unidentified: Vec<(String, String)>,
}

impl Roster {
    /// Rejects a response from another cluster. The cluster ID 0 is unknown.
    pub(super) fn check(&mut self, header: ResponseHeader) -> Result<(), String> {
        let id = header.cluster_id;
        if id != 0 && self.list.header.get_or_insert(header).cluster_id != id {
            return Err("it is not in the other endpoints' cluster; run varvectl doctor".into());
        }
        Ok(())
    }

    pub(super) fn add(&mut self, list: MemberListResponse) -> Result<(), String> {
        self.check(list.header.unwrap_or_default())?;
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

    /// Accounts for every endpoint: it is in the cluster, or returned with the reason why it is not, or unidentified.
    pub(super) async fn add_endpoints(
        &mut self,
        clients: &[Client; 2],
        http: &Http,
        endpoints: &[String],
    ) -> Vec<(String, String)> {
        let lists = join_all(endpoints.iter().map(|url| identify(clients, http, url))).await;
        let mut rejected = Vec::new();
        for (endpoint, list) in endpoints.iter().cloned().zip(lists) {
            match list.map(|list| self.add(list)) {
                Ok(Ok(())) => {}
                Ok(Err(error)) => rejected.push((endpoint, error)),
                Err(error) => self.unidentified.push((endpoint, error)),
            }
        }
        rejected
    }

    /// A warning for each unidentified endpoint, except for a member's URL, whose failure is that member's.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let unidentified = self.unidentified.iter();
        unidentified
            .filter(|(url, _)| !self.list.members.iter().any(|it| advertises(it, url)))
            .map(|(url, error)| format!("skipped {url}, which may be in another cluster: {error}"))
    }
}

pub(super) fn advertises(member: &Member, endpoint: &str) -> bool {
    let wanted = address(endpoint);
    member.client_urls.iter().any(|url| address(url) == wanted)
}

/// The member list at `url`, which may be empty, with a header that names the cluster.
async fn identify(
    clients: &[Client; 2],
    http: &Http,
    url: &str,
) -> Result<MemberListResponse, String> {
    let over_grpc = async {
        let clients = connect(clients, url).await?;
        let mut list = match list_members(&clients).await {
            Err(error) if error.code() == Some(Code::DeadlineExceeded) => return Err(error),
            list => list.unwrap_or_default(),
        };
        // A learner has no list, and a gRPC proxy's list has no cluster ID.
        if list.header.is_none_or(|header| header.cluster_id == 0) {
            let status = request(&clients, async |client| {
                client.status(StatusRequest {}).await
            });
            list.header = status.await?.header;
        }
        Ok(list)
    };
    match join(Box::pin(over_grpc), http.sender(url)).await {
        (Ok(list), _) => Ok(list),
        (Err(error), None) => Err(words(&error)),
        (Err(_), header) => Ok(MemberListResponse {
            header,
            members: Vec::new(),
        }),
    }
}

/// Tries without credentials first, because logging in needs quorum.
pub(super) async fn request<T>(
    [anonymous, client]: &[Client; 2],
    send: impl AsyncFn(&Client) -> Result<T, Error>,
) -> Result<T, Error> {
    match Box::pin(send(anonymous)).await {
        Err(error) if error.code() != Some(Code::DeadlineExceeded) => Box::pin(send(client)).await,
        outcome => outcome,
    }
}

/// Unlike a request, this does not wait for a server that is down.
async fn connect([anonymous, client]: &[Client; 2], url: &str) -> Result<[Client; 2], Error> {
    let clients = [anonymous.at(url)?, client.at(url)?];
    clients[0].connect().await?;
    Ok(clients)
}

pub(super) async fn list_members(clients: &[Client; 2]) -> Result<MemberListResponse, Error> {
    let list = MemberListRequest {
        linearizable: false,
    };
    request(clients, async |client| client.member_list(list).await).await
}

/// `None` for a URL that is down, serves only HTTP or leads to a learner.
pub(super) async fn list_at(clients: &[Client; 2], url: &str) -> Option<MemberListResponse> {
    list_members(&connect(clients, url).await.ok()?).await.ok()
}
