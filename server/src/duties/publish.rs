//! What a member tells the cluster of itself through the log: its attributes and the cluster version.
//!
//! etcd 3.5 writes both as v2 requests, which 3.4 members understand; 3.6 as requests 1301 and 1300.
//! Source: etcd `server/etcdserver/server.go` (publishV3, updateClusterVersion).
use std::time::Duration;

use varve_machine::StartError;
use varve_machine::apply::compat::publishes_through_v2;
use varve_machine::auth::Identity;
use varve_machine::propose::{Context, Proposal};
use varve_proto::membershippb::{
    Attributes as ProtoAttributes, ClusterMemberAttrSetRequest, ClusterVersionSetRequest,
};
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::Attributes;
use varve_wal::outline::FIRST_TERM;

use crate::config::{CompatVersion, Config};
use crate::member::core::Core;

/// How long the first attempt to tell the cluster of this member may take, before there is another.
const PUBLISH_PATIENCE: Duration = Duration::from_millis(500);
/// Between two attempts that were refused.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);
const POLL: Duration = Duration::from_millis(10);

/// Waits for a leader, then tells the cluster of this member, until it has heard.
pub(crate) async fn join(core: &Core) -> Result<(), StartError> {
    let stopped = || StartError::Other("the member stopped before a leader was elected".to_owned());
    let mut patience = PUBLISH_PATIENCE;
    loop {
        core.wait_leader().await.map_err(|_| stopped())?;
        leave_restore(core).await;
        match tokio::time::timeout(patience, attributes(core)).await {
            Ok(Ok(())) => break,
            // Lost on its way to a leader that was just elected, or everything is slow.
            Err(_) => patience *= 2,
            Ok(Err(error)) if error.message() == RpcError::Stopped.text() => return Err(stopped()),
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to publish local member to cluster through raft");
                // A refusal comes at once; a time-out has waited long enough.
                tokio::time::sleep(PUBLISH_PAUSE).await;
            }
        }
    }
    tracing::info!(
        local_member_id = %format_args!("{:x}", core.member_id()),
        "published local member to cluster through raft"
    );
    Ok(())
}

/// Waits until the WAL of a member that was just restored has an entry or a snapshot from a leader.
///
/// Without one, its next start would take the peers that list it as having run for the cluster from before the restore.
async fn leave_restore(core: &Core) {
    let lineage = *core.lineage.lock();
    if !lineage.is_some_and(|(lineage, had_run)| lineage.is_restored && !had_run) {
        return;
    }
    let published = core.node().published();
    while published.applied_term() <= FIRST_TERM {
        tokio::time::sleep(POLL).await;
    }
    let applied = published.applied().get();
    while published.durable().get() < applied {
        tokio::time::sleep(POLL).await;
    }
}

/// Publishes this member's name and client URLs.
async fn attributes(core: &Core) -> Result<(), Status> {
    let context = core.proposal_context(oldest(core).await?);
    let proposal = attributes_entry(
        core.next_request_id(),
        core.member_id(),
        core.config(),
        &context,
    )?;
    core.replicate(proposal, None).await.map(drop)
}

/// The oldest release that must understand this member's metadata.
async fn oldest(core: &Core) -> Result<CompatVersion, Status> {
    if publishes_through_v2(core.config().compat) {
        return Ok(CompatVersion::V34);
    }
    core.oldest_release().await
}

/// The entry that publishes a member's name and client URLs.
fn attributes_entry(
    id: u64,
    member: u64,
    config: &Config,
    context: &Context<'_>,
) -> Result<Proposal, Status> {
    let name = config.name.clone();
    let client_urls: Vec<String> = config
        .advertise_client_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    if publishes_through_v2(config.compat) || context.oldest == CompatVersion::V34 {
        return Ok(Proposal::v2_attributes(
            id,
            member,
            &Attributes { name, client_urls },
        ));
    }
    let request = ClusterMemberAttrSetRequest {
        member_id: member,
        member_attributes: Some(ProtoAttributes { name, client_urls }),
    };
    Ok(Proposal::new(id, &Identity::default(), &request, context)?)
}

/// Sets the cluster version. Only the leader of this term decides it: nothing happens once there is another.
pub(crate) async fn cluster_version(core: &Core, version: &str, term: u64) -> Result<(), Status> {
    let context = core.proposal_context(oldest(core).await?);
    let proposal = version_entry(core.next_request_id(), version, &context)?;
    core.replicate(proposal, Some(term)).await.map(drop)
}

/// The entry that sets the cluster version.
fn version_entry(id: u64, version: &str, context: &Context<'_>) -> Result<Proposal, Status> {
    if context.oldest == CompatVersion::V34 {
        return Ok(Proposal::v2_cluster_version(id, version));
    }
    let request = ClusterVersionSetRequest {
        ver: version.to_owned(),
    };
    Ok(Proposal::new(
        id,
        &context.auth.own_identity(),
        &request,
        context,
    )?)
}
