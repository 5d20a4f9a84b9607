//! The member list, as the URLs in `--join` report it.
use futures_util::future::join_all;
use varve_machine::StartError;
use varve_proto::etcdserverpb::{
    self, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    StatusRequest, StatusResponse,
};
use varve_proto::prost::Message;
use varve_proto::rpc::Method;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartAdvice as _;

use crate::config::{Config, EngineKind, InitialCluster, Url};
use crate::member::remote;
use crate::peers::client::PeerClient;
use crate::peers::cluster_api::{CallError, ClusterApi};
use crate::start::advice;

/// Why a round of requests made no progress.
#[derive(Debug)]
pub(crate) enum Setback {
    Wait(String),
    /// Quorums respond with different member lists. A change in progress ends that.
    Disagreement(String),
    Stop(StartError),
}

impl From<StartError> for Setback {
    fn from(error: StartError) -> Self {
        Self::Stop(error)
    }
}

impl Setback {
    pub(super) fn stop(what: &str, advice: advice::Advice) -> Self {
        let what = format!("failed to join the cluster: {what}");
        Self::Stop(StartError::unrecovered(None, what, advice))
    }

    pub(super) fn of_call(url: &str, error: &CallError) -> Self {
        let what = format!("{url}: {error}");
        match error {
            CallError::Denied(_) => Self::stop(&what, advice::JOIN_CREDENTIALS),
            CallError::Failed(_) => Self::Wait(what),
        }
    }
}

pub(crate) struct Roster {
    pub(crate) cluster: Cluster,
    /// The client URLs that have responded. After [`Self::fetch`], there is at least one.
    pub(super) urls: Vec<String>,
}

async fn call<T: Message + Default>(
    api: &dyn ClusterApi,
    url: &str,
    method: Method,
    request: impl Message,
) -> Result<T, CallError> {
    let response = api.unary(url, method, request.encode_to_vec()).await?;
    T::decode(response).map_err(|error| CallError::Failed(error.to_string()))
}

fn cluster(id: u64, members: Vec<etcdserverpb::Member>) -> Cluster {
    let mut cluster = Cluster::new(id, 0);
    for member in members {
        cluster.restore_member(Member {
            id: member.id,
            peer_urls: member.peer_urls,
            is_learner: member.is_learner,
            name: member.name,
            client_urls: member.client_urls,
        });
    }
    cluster
}

impl Roster {
    /// The list of a peer in `--initial-cluster`. It may be outdated, but needs neither a quorum nor credentials.
    pub(super) async fn recall(config: &Config, client: &PeerClient) -> Option<Self> {
        let described = config.initial_cluster.members("").ok()?;
        let others = described.iter().filter(|member| member.name != config.name);
        let urls = others.flat_map(|member| &member.peer_urls);
        let ask =
            urls.map(|url| remote::fetch_cluster(client, url, config.request_timeout(), false));
        let cluster = remote::first(ask).await?;
        let urls = Vec::new();
        Some(Self { cluster, urls })
    }

    /// The current list, which needs a quorum. Asks every URL, and those that respond must agree.
    pub(crate) async fn fetch(config: &Config, api: &dyn ClusterApi) -> Result<Self, Setback> {
        let urls = config.join.iter().flat_map(|join| &join.urls);
        // All members can have the same list.
        let urls = urls.filter(|url| !config.advertise_client_urls.contains(url));
        let urls: Vec<_> = urls.map(Url::to_string).collect();
        if urls.is_empty() {
            return Err(Setback::stop(
                "--join lists only this member",
                advice::JOIN_URLS,
            ));
        }
        let request = MemberListRequest { linearizable: true };
        let ask = |url| call::<MemberListResponse>(api, url, Method::MemberList, request);
        let responses = join_all(urls.iter().map(String::as_str).map(ask)).await;
        let (mut lists, mut failures, mut denial) = (Vec::new(), Vec::new(), None);
        for (url, response) in urls.into_iter().zip(responses) {
            match response {
                Ok(MemberListResponse { header, members }) => {
                    lists.push((url, cluster(header.unwrap_or_default().cluster_id, members)));
                }
                Err(error) => match Setback::of_call(&url, &error) {
                    Setback::Wait(failure) | Setback::Disagreement(failure) => {
                        failures.push(failure);
                    }
                    // Without --join, members that the cluster does not list would create a second one.
                    Setback::Stop(_) if config.auto_rejoin => {
                        let hint = "a member that the cluster still lists needs no credentials: keep --join, and put the \
                                    members' peer URLs in --initial-cluster";
                        denial = Some(Setback::stop(
                            &format!("{url}: {error} ({hint})"),
                            advice::JOIN_CREDENTIALS,
                        ));
                    }
                    stop @ Setback::Stop(_) => denial = Some(stop),
                },
            }
        }
        // It may come from another cluster, so it counts even if other URLs respond.
        denial.map_or(Ok(()), Err)?;
        let Some((first_url, first)) = lists.pop() else {
            return Err(Setback::Wait(failures.join("; ")));
        };
        let ids = |cluster: &Cluster| cluster.members().map(|m| m.id).collect::<Vec<_>>();
        for (url, other) in &lists {
            if other.cluster_id != first.cluster_id {
                let what = format!("{url} and {first_url} belong to different clusters");
                return Err(Setback::stop(&what, advice::JOIN_URLS));
            }
            // This lasts if one is a clone or a restore, which has the same cluster ID.
            if ids(other) != ids(&first) {
                let what = format!("{url} and {first_url} list different members");
                return Err(Setback::Disagreement(what));
            }
        }
        Ok(Self {
            cluster: first,
            urls: (lists.into_iter().map(|(url, _)| url).chain([first_url])).collect(),
        })
    }

    /// Whether `id` is one of exactly two voters.
    pub(super) fn is_one_of_two(&self, id: Option<u64>) -> bool {
        let voters = || self.cluster.voters();
        voters().count() == 2 && voters().any(|voter| Some(voter.id) == id)
    }

    /// A member whose database exceeds its quota raises NOSPACE for the whole cluster.
    pub(super) async fn check_quota(
        &self,
        config: &Config,
        api: &dyn ClusterApi,
        url: &str,
    ) -> Result<(), Setback> {
        let Some(quota) = config.quota_bytes() else {
            return Ok(());
        };
        let status = call::<StatusResponse>(api, url, Method::Status, StatusRequest {}).await;
        let status = match status {
            // A member that an operator has added needs no root credentials, and any other is about to be denied.
            Err(CallError::Denied(error)) => {
                tracing::warn!(
                    error,
                    "failed to compare this member's quota with the cluster's"
                );
                return Ok(());
            }
            status => status.map_err(|error| Setback::of_call(url, &error))?,
        };
        // A snapshot can include the free pages, which only `lsm` leaves out.
        let size = match config.engine {
            Some(EngineKind::Lsm) => status.db_size_in_use,
            _ => status.db_size,
        };
        let exceeds_quota = |bytes: i64| u64::try_from(bytes).is_ok_and(|bytes| bytes > quota);
        // With the same quota, this member is no worse off than the others. etcd reports it since 3.6.
        let is_lower = exceeds_quota(status.db_size_quota);
        // The same data can take more space here, especially with another engine.
        if is_lower && exceeds_quota(size.saturating_add(size / 2))
            || status.db_size_quota <= 0 && exceeds_quota(size)
        {
            let what = format!(
                "the database of {url} has {size} bytes, and this member's quota is {quota}, which leaves too little room"
            );
            return Err(Setback::stop(&what, advice::JOIN_QUOTA));
        }
        if is_lower {
            tracing::warn!(
                quota_bytes = quota,
                cluster_quota_bytes = status.db_size_quota,
                advice = advice::JOIN_QUOTA.text,
                "this member's quota is lower than its peer's, and will limit the whole cluster"
            );
        }
        Ok(())
    }

    /// Adds a learner through `url`, and returns its ID.
    pub(super) async fn add_learner(
        &mut self,
        api: &dyn ClusterApi,
        url: &str,
        peer_urls: Vec<String>,
    ) -> Result<u64, CallError> {
        let request = MemberAddRequest {
            peer_urls,
            is_learner: true,
        };
        let response: MemberAddResponse = call(api, url, Method::MemberAdd, request).await?;
        let invalid = || CallError::Failed("the response has no member".to_owned());
        let id = response.member.ok_or_else(invalid)?.id;
        self.cluster = cluster(self.cluster.cluster_id, response.members);
        Ok(id)
    }

    /// The members other than `own`, in the syntax of `--initial-cluster`. Names can be empty or equal, so it has the IDs.
    pub(crate) fn peers(&self, own: Option<u64>) -> String {
        let others = self.cluster.members().filter(|m| Some(m.id) != own);
        let entries = others.flat_map(|member| {
            let urls = member.peer_urls.iter();
            urls.map(|url| format!("{:x}={url}", member.id))
        });
        entries.collect::<Vec<_>>().join(",")
    }
}

/// The flags, as if `--initial-cluster` listed `peers` and this member.
pub(crate) fn with_peers(config: &Config, peers: &str) -> Config {
    let own = InitialCluster::single(&config.name, &config.initial_advertise_peer_urls);
    let mut config = config.clone();
    match InitialCluster::parse(&format!("{own},{peers}")) {
        Ok(cluster) => config.initial_cluster = cluster,
        Err(error) => tracing::warn!(error, "ignoring the cluster's peer URLs"),
    }
    config
}
