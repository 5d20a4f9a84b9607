//! The first start of a member whose flags do not say who the others are.
//!
//! Runs before there is a log. A member that has one never comes here. Whatever way is taken, its result is what
//! `--initial-cluster` would have said, and `join` goes on from there.
mod registry;
mod srv;
mod v2;
mod v3;

use varve_machine::StartError;

use super::join::{self, FirstStart};
use crate::config::{Config, Discovery, InitialCluster};
use crate::peers::client::PeerClient;
use v2::V2Error;

/// Finds the other members if need be, then checks the cluster against whoever answers.
pub(crate) async fn first_start(
    config: &Config,
    client: &PeerClient,
) -> Result<FirstStart, StartError> {
    let join = async |config: &Config| join::first_start(config, client).await;
    let Some(discovery) = &config.discovery else {
        return join(config).await;
    };
    if let Discovery::Srv { domain, service } = discovery {
        let cluster = srv::members(config, domain, service).await;
        let found = with(config, cluster.map_err(StartError::Other)?, None);
        return join(&found).await;
    }
    if !config.initial_cluster_is_new {
        let text = "discovery URL should not be set when joining existing initial cluster";
        return Err(StartError::Other(text.to_owned()));
    }
    // The cluster's token is where it was found: it goes into the ids.
    let token = match discovery {
        Discovery::Url { url, .. } => url,
        Discovery::Endpoints { token, .. } => token,
        Discovery::Srv { domain, .. } => domain,
    };
    let alone = with(config, config.initial_cluster.clone(), Some(token));
    let id = join(&alone).await?.id;
    let own = alone.initial_cluster.to_string();
    let failed = |error: &dyn std::fmt::Display| {
        StartError::Other(format!("failed to join discovery cluster ({error})"))
    };
    let text = match discovery {
        Discovery::Url {
            url,
            proxy,
            falls_back_to_proxy,
        } => match v2::join(url, proxy.as_deref(), id, &own).await {
            Err(V2Error::ClusterFull) if *falls_back_to_proxy => {
                return Err(StartError::ClusterFull);
            }
            joined => joined.map_err(|error| failed(&error))?,
        },
        Discovery::Endpoints { client, token } => {
            let joined = v3::join(client, token, id, &own).await;
            joined.map_err(|error| failed(&error))?
        }
        Discovery::Srv { .. } => own,
    };
    let cluster = InitialCluster::parse(&text).map_err(|error| failed(&error))?;
    if cluster.has_duplicate_url() {
        return Err(failed(&format!(
            "discovery cluster {cluster} has duplicate url"
        )));
    }
    tracing::info!(initial_cluster = %cluster, "discovered the initial cluster members");
    let found = with(config, cluster, Some(token));
    join(&found).await
}

/// The cluster at a v2 discovery service, for who only looks.
pub(crate) async fn look_up(url: &str, proxy: Option<&str>) -> Result<InitialCluster, String> {
    let text = v2::look_up(url, proxy).await.map_err(|e| e.to_string())?;
    InitialCluster::parse(&text)
}

/// The cluster that SRV records describe, for who only looks.
pub(crate) async fn look_up_srv(
    config: &Config,
    domain: &str,
    service: &str,
) -> Result<InitialCluster, String> {
    srv::members(config, domain, service).await
}

/// The configuration as if these members had been given.
fn with(config: &Config, cluster: InitialCluster, token: Option<&str>) -> Config {
    let mut config = config.clone();
    config.initial_cluster = cluster;
    if let Some(token) = token {
        token.clone_into(&mut config.initial_cluster_token);
    }
    config
}
