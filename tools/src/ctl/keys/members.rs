//! Queries all members for the records that each keeps locally, such as revision times.
use std::net::SocketAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use varve_diagnosis::usable_urls;

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::{Http, HttpError};

pub(super) struct Members<'a> {
    /// The given endpoints, followed by the other members' client URLs.
    pub(super) urls: Vec<String>,
    pub(super) given: &'a [String],
    cluster_id: Option<u64>,
    client: Client,
    http: Http,
}

impl<'a> Members<'a> {
    /// Falls back to the given endpoints if the member list is unavailable. `timeout` applies to each request.
    pub(super) async fn find(
        context: &'a Context,
        client: &Client,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let client = client.clone().with_timeout(timeout);
        let list = member_list(&client).await.unwrap_or_default();
        let given = &context.global.endpoints;
        let http = Http::new(&context.global)?.with_timeout(timeout);
        let others = other_urls(&list, given, http.requires_tls()).into_iter();
        let others = others.filter(|url| !given.iter().any(|known| address(known) == address(url)));
        Ok(Self {
            urls: given.iter().chain(others).cloned().collect(),
            given,
            cluster_id: list.header.map(|header| header.cluster_id),
            client,
            http,
        })
    }

    /// Gets a report from one of [`Self::urls`].
    pub(super) async fn report<T: DeserializeOwned>(
        &self,
        url: &str,
        path: &str,
    ) -> Result<T, HttpError> {
        let report = self.http.report(url, path).await?;
        // An advertised URL such as localhost may lead to another cluster from here.
        if !self.given.iter().any(|given| given == url)
            && self.cluster_at(url).await != self.cluster_id
        {
            return Err((None, "failed to confirm its cluster ID".to_owned()));
        }
        Ok(report)
    }

    async fn cluster_at(&self, url: &str) -> Option<u64> {
        Some(
            member_list(&self.client.at(url).ok()?)
                .await?
                .header?
                .cluster_id,
        )
    }
}

/// The client URLs of the members other than the one that responded.
///
/// Behind a tunnel, a loopback URL leads to this host, where a cluster with the same configuration has the same IDs.
fn other_urls<'a>(
    list: &'a MemberListResponse,
    given: &[String],
    requires_tls: bool,
) -> Vec<&'a String> {
    let responder = list.header.as_ref().map(|header| header.member_id);
    let urls = |is_responder: bool| {
        let members = list.members.iter();
        members
            .filter(move |member| (Some(member.id) == responder) == is_responder)
            .flat_map(move |member| {
                usable_urls(member, requires_tls && !is_responder).unwrap_or_default()
            })
    };
    let normalize = |url: &str| address(url).replace("localhost:", "127.0.0.1:");
    let is_local = |url: &str| {
        let socket = normalize(url).parse::<SocketAddr>();
        url.starts_with("unix")
            || socket.is_ok_and(|socket| socket.ip().is_loopback() || socket.ip().is_unspecified())
    };
    let is_on_this_host = urls(true)
        .any(|own| is_local(own) && given.iter().any(|url| normalize(url) == normalize(own)));
    urls(false)
        .filter(|url| is_on_this_host || !is_local(url))
        .collect()
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

async fn member_list(client: &Client) -> Option<MemberListResponse> {
    client.member_list(MemberListRequest::default()).await.ok()
}

#[cfg(test)]
mod tests {
    use varve_client::proto::etcdserverpb::{Member, ResponseHeader};

    use super::*;

    #[test]
    fn loopback_urls_are_not_followed_from_behind_a_tunnel() {
        let urls = ["http://localhost:1", "http://[::1]:2", "http://c:3"];
        let member = |(id, url): (u64, &str)| Member {
            id,
            client_urls: vec![url.to_owned()],
            ..Member::default()
        };
        let list = MemberListResponse {
            header: Some(ResponseHeader::default()),
            members: (0..).zip(urls).map(member).collect(),
        };
        assert_eq!(
            other_urls(&list, &["127.0.0.1:1".to_owned()], false),
            urls[1..]
        );
        assert_eq!(
            other_urls(&list, &["127.0.0.1:9".to_owned()], false),
            urls[2..]
        );
    }
}
