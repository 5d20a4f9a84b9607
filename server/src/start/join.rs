//! The first start of a member: of a new cluster, or into one that runs.
//!
//! Called by the start-up code on the main thread, before there is a log. Nothing is written here.
//! Source of the checks, their order and texts: etcd `server/etcdserver/bootstrap.go` and
//! `cluster_util.go`.
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_machine::apply::compat::minor;
use varve_raftnode::membership::{Cluster, Member, cluster_id};
use varve_state::StartAdvice as _;
use varve_state::refusal::{Evidence, decide};

use crate::config::{CompatVersion, Config, Scheme, Url};
use crate::member::remote;
use crate::peers::client::PeerClient;
use crate::peers::urls::same_urls;

/// How long a member of a cluster to be made is asked whether it runs already.
const BOOTSTRAPPED_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a member of a running cluster is asked for its members.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);
/// If a join fails sooner, none of its requests has timed out.
const SHORTEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a first start waits for a host name to appear in DNS, as in etcd.
const DNS_TIMEOUT: Duration = Duration::from_secs(30);
const DNS_RETRY: Duration = Duration::from_secs(1);
pub(super) const HAS_RUN: &str =
    "the data directory is empty, but the member at this peer URL has run before";
/// The oldest cluster a member joins.
const MIN_CLUSTER: (u32, u32) = (3, 0);

/// Who a member is when it starts for the first time.
#[derive(Clone, Debug)]
pub(crate) struct FirstStart {
    /// Its own id.
    pub(crate) id: u64,
    pub(crate) cluster_id: u64,
    /// A new cluster: its members, with which the log begins. Joining: nobody; the log comes from the
    /// leader.
    pub(crate) initial: Vec<Member>,
    /// Joining: the members as they answered, whom the joining member must be able to answer to.
    pub(crate) remotes: Vec<Member>,
}

/// What the flags describe, checked against whoever answers.
///
/// # Errors
/// A sentence for the operator.
pub(crate) async fn first_start(
    config: &Config,
    client: &PeerClient,
) -> Result<FirstStart, StartError> {
    // `enroll` supplies the identity of a new member. Any other would vote under its old ID.
    if config.join.is_some() {
        let what = HAS_RUN.to_owned();
        return Err(StartError::unrecovered(None, what, advice::JOIN_LOST));
    }
    if config.initial_cluster_is_new {
        new_cluster(config, client).await
    } else {
        join_with_retries(config, client).await
    }
}

/// etcd asks the peers one after another, so it outlasts a stall of one timeout for each of them.
async fn join_with_retries(config: &Config, client: &PeerClient) -> Result<FirstStart, StartError> {
    let members = u32::try_from(config.initial_cluster.len()).unwrap_or(u32::MAX);
    let (began, limit) = (Instant::now(), MEMBERS_TIMEOUT.saturating_mul(members));
    loop {
        let attempt = Instant::now();
        match join(config, client).await {
            Err(_) if attempt.elapsed() >= SHORTEST_TIMEOUT && began.elapsed() < limit => {
                tracing::warn!("failed to join the cluster, and a peer was slow; retrying");
            }
            result => return result,
        }
    }
}

/// The members that the flags describe, with the ids that follow from them.
fn described(config: &Config) -> Result<Vec<Member>, String> {
    config
        .initial_cluster
        .members(&config.initial_cluster_token)
}

/// URLs of everybody but this member, ascending.
fn others(members: &[Member], own_name: &str) -> Vec<String> {
    let mut urls: Vec<String> = members
        .iter()
        .filter(|m| m.name != own_name)
        .flat_map(|m| m.peer_urls.iter().cloned())
        .collect();
    urls.sort();
    urls
}

async fn new_cluster(config: &Config, client: &PeerClient) -> Result<FirstStart, StartError> {
    config
        .initial_cluster
        .verify_join(&config.name)
        .map_err(StartError::Other)?;
    let advertised: Vec<String> = config
        .initial_advertise_peer_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    let mine = config
        .initial_cluster
        .urls(&config.name)
        .unwrap_or_default();
    wait_for_dns(mine, &advertised).await;
    if !same_urls(mine, &advertised).await {
        config
            .initial_cluster
            .verify(&config.name, &config.initial_advertise_peer_urls)
            .map_err(StartError::Other)?;
    }
    let members = described(config).map_err(StartError::Other)?;
    let own = own(&members, &config.name).map_err(StartError::Other)?;
    let others = others(&members, &config.name);
    // Nobody knows when the whole cluster starts.
    let asked = others
        .iter()
        .map(|url| remote::fetch_cluster(client, url, BOOTSTRAPPED_TIMEOUT, false));
    if let Some(running) = &remote::first(asked).await {
        decide(Evidence::Bootstrap { id: own, running })?;
    }
    Ok(FirstStart {
        id: own,
        cluster_id: cluster_id(members.iter().map(|m| m.id)),
        initial: members,
        remotes: Vec::new(),
    })
}

async fn join(config: &Config, client: &PeerClient) -> Result<FirstStart, StartError> {
    config
        .initial_cluster
        .verify_join(&config.name)
        .map_err(StartError::Other)?;
    let local = described(config).map_err(StartError::Other)?;
    let (running, local) = running(local, config, client).await?;
    let own = own(&local, &config.name).map_err(StartError::Other)?;
    if !is_compatible(config, client, &running, own, config.request_timeout()).await {
        return Err(StartError::Other(
            "incompatible with current running cluster".to_owned(),
        ));
    }
    decide(Evidence::Learners {
        count: running.members().filter(|m| m.is_learner).count(),
        limit: config.max_learners,
    })?;
    Ok(FirstStart {
        id: own,
        cluster_id: running.cluster_id,
        initial: Vec::new(),
        remotes: running.members().filter(|m| m.id != own).cloned().collect(),
    })
}

/// The running cluster, and the described members with the ids they have there. One that lags may not know of
/// the newest member yet: the first answer that fits is taken.
async fn running(
    local: Vec<Member>,
    config: &Config,
    client: &PeerClient,
) -> Result<(Cluster, Vec<Member>), StartError> {
    let others = others(&local, &config.name);
    let refusal = Mutex::new(StartError::unrecovered(
        None,
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given \
         URLs"
            .to_owned(),
        advice::NO_PEER,
    ));
    let fitting = remote::first(others.iter().map(async |url| {
        let running = remote::fetch_cluster(client, url, MEMBERS_TIMEOUT, true).await?;
        let mut members = local.clone();
        wait_for_dns(&peer_urls(&local), &peer_urls(running.members())).await;
        match assign_ids(&mut members, &running).await {
            Ok(()) => Some((running, members)),
            Err(error) => {
                *refusal.lock() = error;
                None
            }
        }
    }));
    let fitting = fitting.await;
    fitting.ok_or_else(|| refusal.into_inner())
}

fn own(members: &[Member], name: &str) -> Result<u64, String> {
    members
        .iter()
        .find(|m| m.name == name)
        .map(|m| m.id)
        .ok_or_else(|| {
            format!("couldn't find local name {name:?} in the initial cluster configuration")
        })
}

/// Gives the members of the flags the ids of the running members at the same URLs.
pub(crate) async fn assign_ids(local: &mut [Member], running: &Cluster) -> Result<(), StartError> {
    let described = local.len();
    let list = |unmatched| Evidence::MemberList {
        running,
        described,
        unmatched,
    };
    // Comparing URLs can wait for DNS, so the counts come first.
    decide(list(None))?;
    for member in running.members() {
        let same = local
            .iter()
            .map(|candidate| same_urls(&member.peer_urls, &candidate.peer_urls));
        let found = join_all(same).await.into_iter().position(|same| same);
        match found {
            Some(at) => local[at].id = member.id,
            None => decide(list(Some(member)))?,
        }
    }
    Ok(())
}

fn peer_urls<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<String> {
    let urls = members.into_iter().flat_map(|member| &member.peer_urls);
    urls.cloned().collect()
}

/// Waits for the host names that must be resolved to compare two lists. The DNS record of a new host, such as a pod, often
/// appears after its process has started.
async fn wait_for_dns(a: &[String], b: &[String]) {
    if a.len() != b.len() {
        return;
    }
    let only_in = |these: &[String], those: &[String]| -> Vec<Url> {
        let urls = these.iter().filter(|url| !those.contains(url));
        urls.filter_map(|url| Url::parse(url).ok()).collect()
    };
    let (a, b) = (only_in(a, b), only_in(b, a));
    // No address makes URLs with different schemes or ports equal.
    let can_match = |url: &Url, others: &[Url]| {
        matches!(url.scheme(), Scheme::Http | Scheme::Https)
            && others
                .iter()
                .any(|other| (other.scheme(), other.port()) == (url.scheme(), url.port()))
    };
    let of_a = a.iter().filter(|url| can_match(url, &b));
    let of_b = b.iter().filter(|url| can_match(url, &a));
    let lookups = of_a.chain(of_b).map(async |url| {
        while let Err(error) = varve_rpc::resolve(url.host(), url.port()).await {
            tracing::warn!(%url, retry_interval = ?DNS_RETRY, %error, "failed to resolve URL Host");
            tokio::time::sleep(DNS_RETRY).await;
        }
    });
    // After a timeout, the comparison reports the mismatch.
    drop(tokio::time::timeout(DNS_TIMEOUT, join_all(lookups)).await);
}

/// Whether this release may join: somebody's cluster version is within what it supports, and nobody's
/// is not. Members that do not answer are passed over: one may be down while another joins.
pub(super) async fn is_compatible(
    config: &Config,
    client: &PeerClient,
    running: &Cluster,
    own: u64,
    timeout: Duration,
) -> bool {
    let version_of = |compat: CompatVersion| minor(compat.cluster_version()).unwrap_or(MIN_CLUSTER);
    let others = || running.members().filter(|m| m.id != own);
    let (is_downgrading, answers) = tokio::join!(
        remote::downgrade_enabled(client, others(), timeout),
        join_all(others().map(|member| remote::fetch_versions(client, member, timeout))),
    );
    // A downgrade to 3.4 stays pending while a member runs etcd 3.4, which joins regardless of it.
    let mut reported = answers.iter().flatten();
    let is_at_34 = reported.any(|v| minor(&v.cluster) == Some(version_of(CompatVersion::V34)));
    let (low, high) = if is_downgrading && !is_at_34 {
        let target = version_of(config.compat);
        let above = (target.0, target.1 + 1);
        (above, above)
    } else {
        (MIN_CLUSTER, version_of(config.newest_compat()))
    };
    let mut found = false;
    for (member, answer) in others().zip(answers) {
        let Some(versions) = answer else {
            continue;
        };
        let id = format_args!("{:x}", member.id).to_string();
        let version = versions.cluster;
        match minor(&version) {
            None => {
                tracing::warn!(
                    remote_member_id = id,
                    remote_member_cluster_version = version,
                    "failed to parse cluster version of remote member"
                );
            }
            Some(agreed) if agreed < low => {
                tracing::warn!(
                    remote_member_id = id,
                    remote_member_cluster_version = version,
                    "cluster version of remote member is not compatible; too low"
                );
                return false;
            }
            Some(agreed) if agreed > high => {
                tracing::warn!(
                    remote_member_id = id,
                    remote_member_cluster_version = version,
                    "cluster version of remote member is not compatible; too high"
                );
                return false;
            }
            Some(_) => found = true,
        }
    }
    found
}

#[cfg(test)]
mod tests;
