//! Queries all members for the records that each keeps locally, such as revision times.
use std::time::Duration;

use serde::de::DeserializeOwned;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::{Http, HttpError};

pub(super) struct Members<'a> {
    /// The given endpoints, followed by the other members' client URLs.
    pub(super) urls: Vec<String>,
    given: &'a [String],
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
        let uses_tls = context.global.tls()?.is_some() || given.iter().any(|url| is_tls(url));
        let advertised = list.members.iter().flat_map(|member| &member.client_urls);
        // Never send credentials in plain text if the user chose TLS.
        let others = advertised.filter(|url| {
            (is_tls(url) || !uses_tls) && !given.iter().any(|known| address(known) == address(url))
        });
        Ok(Self {
            urls: given.iter().chain(others).cloned().collect(),
            given,
            cluster_id: list.header.map(|header| header.cluster_id),
            client,
            http: Http::new(&context.global)?.with_timeout(timeout),
        })
    }

    /// Gets a report from one of [`Self::urls`].
    pub(super) async fn report<T: DeserializeOwned>(
        &self,
        url: &str,
        path: &str,
    ) -> Result<T, HttpError> {
        let report = self.http.report_or_status(url, path).await?;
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

fn is_tls(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

async fn member_list(client: &Client) -> Option<MemberListResponse> {
    client.member_list(MemberListRequest::default()).await.ok()
}
