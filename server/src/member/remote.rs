//! What other members say of the cluster: its members, their versions.
//!
//! Used at start-up, to join a cluster, and by the leader's version monitor. Members are asked at once: any of
//! them may be down, or start just now.
//! Source: etcd `server/etcdserver/cluster_util.go`.
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use serde::Deserialize;
use varve_raftnode::membership::{Cluster, Member};
use varve_syntax::{parse_bool, parse_digits};

use crate::peers::client::{Answer, PeerClient, PeerError};
use crate::peers::routes;

/// What `/version` answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Versions {
    /// The release that runs.
    #[serde(rename = "etcdserver")]
    pub(crate) server: String,
    /// The version the cluster agreed on, or `not_decided`.
    #[serde(rename = "etcdcluster")]
    pub(crate) cluster: String,
}

/// The first answer there is; `None` once nobody has one.
pub(crate) async fn first<T>(
    asked: impl IntoIterator<Item: Future<Output = Option<T>>>,
) -> Option<T> {
    let mut asked: FuturesUnordered<_> = asked.into_iter().collect();
    while let Some(answer) = asked.next().await {
        if answer.is_some() {
            return answer;
        }
    }
    None
}

/// The cluster as the member at this URL tells it. `None` when it does not, which is worth a warning only
/// where somebody should.
pub(crate) async fn fetch_cluster(
    client: &PeerClient,
    url: &str,
    timeout: Duration,
    warn: bool,
) -> Option<Cluster> {
    let outcome = match client.get(url, "/members", timeout).await {
        Ok(answer) => parse_cluster(url, &answer),
        Err(error) => Err(error),
    };
    match outcome {
        Ok(cluster) => Some(cluster),
        Err(error) => {
            if warn {
                tracing::warn!(address = %format_args!("{url}/members"), %error,
                    "failed to get cluster response");
            }
            None
        }
    }
}

pub(crate) fn parse_cluster(url: &str, answer: &Answer) -> Result<Cluster, PeerError> {
    let unexpected = |what: String| PeerError::Unexpected {
        url: url.to_owned(),
        what,
    };
    let members = parse_members(url, answer)?;
    if members.is_empty() {
        return Err(unexpected("the member list is empty".to_owned()));
    }
    let id = answer
        .header("x-etcd-cluster-id")
        .and_then(|hex| parse_digits(hex, 16))
        .ok_or_else(|| unexpected("missing or invalid X-Etcd-Cluster-ID header".to_owned()))?;
    let mut cluster = Cluster::new(id, 0);
    for member in members {
        cluster.restore_member(member);
    }
    Ok(cluster)
}

/// The member list that `/members` and `/members/promote` answer with.
pub(crate) fn parse_members(url: &str, answer: &Answer) -> Result<Vec<Member>, PeerError> {
    let unexpected = |what: String| PeerError::Unexpected {
        url: url.to_owned(),
        what,
    };
    if !answer.status.is_success() {
        return Err(unexpected(format!("{}: {}", answer.status, answer.text())));
    }
    serde_json::from_slice(&answer.body).map_err(|e| unexpected(e.to_string()))
}

/// The versions of a member, from the first of its URLs that answers.
pub(crate) async fn fetch_versions(
    client: &PeerClient,
    member: &Member,
    timeout: Duration,
) -> Option<Versions> {
    let urls = member.peer_urls.clone().into_iter();
    first(urls.map(|url| versions_at(client, member.id, url, timeout))).await
}

/// Whether a member is known to run Varve, whose own routes accept only POST. etcd responds to them with 404.
pub(crate) async fn runs_varve(client: &PeerClient, member: &Member, timeout: Duration) -> bool {
    for url in &member.peer_urls {
        if let Ok(response) = client.get(url, routes::STATE, timeout).await {
            return response.status == StatusCode::METHOD_NOT_ALLOWED;
        }
    }
    false
}

async fn versions_at(
    client: &PeerClient,
    id: u64,
    url: String,
    timeout: Duration,
) -> Option<Versions> {
    let outcome = match client.get(&url, "/version", timeout).await {
        Ok(answer) => serde_json::from_slice(&answer.body).map_err(|e| PeerError::Unexpected {
            url: url.clone(),
            what: e.to_string(),
        }),
        Err(error) => Err(error),
    };
    if let Err(error) = &outcome {
        tracing::warn!(address = %format_args!("{url}/version"),
            remote_member_id = %format_args!("{id:x}"), %error,
            "failed to get version");
    }
    outcome.ok()
}

/// Whether the cluster is in the middle of a downgrade, as the first member that knows says. A member
/// too old to be asked knows nothing.
pub(crate) async fn downgrade_enabled<'a>(
    client: &PeerClient,
    members: impl IntoIterator<Item = &'a Member>,
    timeout: Duration,
) -> bool {
    let urls = members.into_iter().flat_map(|m| &m.peer_urls);
    let answer =
        first(urls.map(
            async |url| match client.get(url, "/downgrade/enabled", timeout).await {
                Ok(answer) => {
                    let enabled = parse_bool(&answer.text()).ok();
                    if enabled.is_none() {
                        tracing::warn!(
                            url,
                            answer = answer.text(),
                            "failed to convert response for downgrade status"
                        );
                    }
                    enabled
                }
                Err(error) => {
                    tracing::warn!(url, %error, "failed to get downgrade enabled status");
                    None
                }
            },
        ));
    answer.await.unwrap_or_default()
}
