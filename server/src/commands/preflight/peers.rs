//! Connects to the cluster's peer URLs with this member's credentials. Only sends GET requests.
use std::os::unix::fs::MetadataExt as _;

use futures_util::future::join_all;
use varve_machine::apply::compat::minor;
use varve_raftnode::membership::{Cluster, Member};

use super::connect::{self, TIMEOUT, fetch};
use super::report::Report;
use super::{releases, settings};
use crate::config::{Config, EngineKind};
use crate::member::remote::fetch_versions;
use crate::peers::client::PeerClient;
use crate::start::dry_run::DryRun;

/// The peer URLs in effect. Stored membership overrides the `--initial-*` flags.
pub(super) struct Topology {
    pub(super) own_urls: Vec<String>,
    pub(super) others: Vec<Member>,
}

impl Topology {
    pub(super) fn new(config: &Config, stored: Option<&Cluster>) -> Self {
        if let Some(cluster) = stored
            && let Some(own) = cluster.member(cluster.local_id)
        {
            return Self {
                own_urls: own.peer_urls.clone(),
                others: cluster
                    .members()
                    .filter(|member| member.id != own.id)
                    .cloned()
                    .collect(),
            };
        }
        let others = config
            .initial_cluster
            .iter()
            .filter(|(name, _)| **name != config.name);
        let others = others.map(|(name, urls)| Member {
            name: name.clone(),
            peer_urls: urls.clone(),
            ..Member::default()
        });
        Self {
            own_urls: config
                .initial_advertise_peer_urls
                .iter()
                .map(ToString::to_string)
                .collect(),
            others: others.collect(),
        }
    }
}

pub(super) async fn check(
    config: &Config,
    topology: &Topology,
    stored: Option<&DryRun>,
    report: &mut Report,
) {
    let (Some(stored), Some(client)) = (stored, connect::as_peer(config)) else {
        report.note("not checked because of the errors above");
        return;
    };
    let local = &stored.cluster;

    // The URLs at which `members::determine` looked for the running member.
    let own_urls = Topology::new(config, Some(local)).own_urls;
    match fetch(&client, &own_urls).await {
        Ok(live) => {
            if let Err(cause) = belongs(local, &live) {
                report.error(format!("the process at this member's peer URL {cause}"));
                return;
            }
            if is_locked(stored) == Some(false) {
                report.warning(
                    "the member is running, but no visible process has locked this database; \
                     make sure that --data-dir is not a stale copy",
                );
            }
            let own = live.member(local.local_id).cloned();
            releases::check_members(&client, own.as_slice(), report).await;
        }
        Err(cause) => report.note(format!("this member {cause}")),
    }
    let others = &topology.others;
    let outcomes = join_all(others.iter().map(|member| probe(&client, member, local))).await;
    for (member, outcome) in others.iter().zip(outcomes) {
        match outcome {
            Ok(version) => report.ok(format!(
                "member {} (etcd {version}) accepts this member's connections",
                label(member)
            )),
            Err(cause) => report.error(format!("member {} {cause}", label(member))),
        }
    }
    releases::check_members(&client, others, report).await;
    let is_learner = local
        .member(local.local_id)
        .is_some_and(|own| own.is_learner);
    if config.serve_as_learner && !is_learner {
        report.warning("--serve-as-learner has no effect, because the data directory belongs to a voter; a trial needs an empty one");
    }
    if !is_learner && others.iter().filter(|member| !member.is_learner).count() < 2 {
        report.note(
            "with fewer than three voters, the cluster has no quorum while this member restarts",
        );
    }
    if is_learner && config.serve_as_learner {
        settings::check(config, others, report.section("settings")).await;
    }
}

/// The quoted name, or the ID if the member has not published one.
fn label(member: &Member) -> String {
    if member.name.is_empty() {
        format!("{:x}", member.id)
    } else {
        format!("{:?}", member.name)
    }
}

/// Returns the member's version.
async fn probe(client: &PeerClient, member: &Member, local: &Cluster) -> Result<String, String> {
    belongs(local, &fetch(client, &member.peer_urls).await?)?;
    let version = fetch_versions(client, member, TIMEOUT)
        .await
        .ok_or("did not report its version")?
        .server;
    if minor(&version) < Some((3, 4)) {
        return Err(format!(
            "runs etcd {version}; upgrade the cluster to 3.4 or later first"
        ));
    }
    Ok(version)
}

pub(super) fn belongs(local: &Cluster, live: &Cluster) -> Result<(), String> {
    if live.cluster_id != local.cluster_id {
        return Err(format!(
            "belongs to cluster {:x}, but the data directory to {:x}",
            live.cluster_id, local.cluster_id
        ));
    }
    if live.member(local.local_id).is_none() {
        return Err(format!(
            "does not list member {:x}; the data directory belongs to a removed member",
            local.local_id
        ));
    }
    Ok(())
}

/// Looks the lock up instead of testing it, which could disturb a member that is starting.
fn is_locked(stored: &DryRun) -> Option<bool> {
    if stored.database.kind != EngineKind::Btree {
        return None;
    }
    let inode = stored.database.path().metadata().ok()?.ino();
    let locks = std::fs::read_to_string("/proc/locks").ok()?;
    Some(locks.contains(&format!(":{inode} ")))
}
