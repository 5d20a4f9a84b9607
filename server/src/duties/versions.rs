//! The cluster version: what the oldest member runs, agreed on through the log; and downgrades of the cluster.
//!
//! One task per member; only the leader acts. It lowers the cluster version when a downgrade was asked for,
//! keeps it there while members are restarted as the older release, and ends the downgrade when all of them
//! were. What it decides enters the log in its own term only, and rests on everything that was committed
//! before: a leader that lags or was deposed would raise a cluster that is being downgraded.
//! Source: etcd `server/etcdserver/version/monitor.go`.
//!
//! # Not here
//! The storage version, which each member changes for itself: `varve_machine::apply::stored_versions`.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use varve_machine::apply::compat::{Minor, minor};
use varve_proto::membershippb::DowngradeInfoSetRequest;
use varve_proto::rpc::Status;

use self::decision::{Decision, Servers, decide, has_arrived};
use crate::config::CompatVersion;
use crate::duties::publish;
use crate::member::core::Core;
use crate::member::remote;

pub(crate) mod decision;

/// How often the leader asks the members for their versions.
const INTERVAL: Duration = Duration::from_secs(4);
/// How long clients wait for the first decision.
const PATIENCE: Duration = Duration::from_millis(500);
/// How long one may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Decides the version of a new cluster before its leader serves, so that its first clients are told one. They
/// need not wait long for it: the duty goes on.
pub(crate) async fn settle(core: &Core) {
    if core.cluster_version().is_none()
        && tokio::time::timeout(PATIENCE, watch_version(core))
            .await
            .is_err()
    {
        tracing::info!("serving before the cluster version is decided");
    }
}

/// The duty.
pub(crate) async fn run(core: Arc<Core>) {
    let versions = async {
        let mut leader = core.leader_watch();
        loop {
            watch_version(&core).await;
            tokio::select! {
                biased;
                changed = leader.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
    };
    let downgrades = async {
        // Without an interval nobody ends a downgrade but who began it.
        let Some(every) = core.config().downgrade_check else {
            return;
        };
        loop {
            tokio::time::sleep(every).await;
            watch_downgrade(&core).await;
        }
    };
    tokio::join!(versions, downgrades);
}

/// Changes the cluster version if this member leads and it should change.
async fn watch_version(core: &Core) {
    let status = core.raft_status();
    if status.is_leader
        && let Err(error) = change_version(core, status.term, servers(core).await).await
    {
        tracing::warn!(%error, "failed to update cluster version");
    }
}

async fn change_version(core: &Core, term: u64, servers: Option<Servers>) -> Result<(), Status> {
    let Some(Change { from, to }) = version_change(core, servers).await? else {
        return Ok(());
    };
    let version = text(to);
    tracing::info!(cluster_version = version, "setting the cluster version");
    publish::cluster_version(core, &version, term).await?;
    if let Some((major, minor)) = from.filter(|from| *from > (3, 0) && *from < to) {
        tracing::info!(
            on_terminal = tracing::field::Empty,
            "the cluster was upgraded from {major}.{minor}, and members of that version can no longer start; to \
             roll back, run `etcdctl downgrade enable {major}.{minor}`"
        );
    }
    Ok(())
}

/// Ends the downgrade if this member leads and every server runs its target.
async fn watch_downgrade(core: &Core) {
    let status = core.raft_status();
    if status.is_leader
        && let Err(error) = end_downgrade(core, status.term, servers(core)).await
    {
        tracing::warn!(%error, "failed to cancel downgrade");
    }
}

async fn end_downgrade(
    core: &Core,
    term: u64,
    servers: impl Future<Output = Option<Servers>>,
) -> Result<(), Status> {
    if downgrade_target(core).await?.is_none() {
        return Ok(());
    }
    if !downgrade_is_over(core, servers.await).await? {
        return Ok(());
    }
    let oldest = core.oldest_release_for_downgrade().await?;
    if oldest == CompatVersion::V34 {
        return Ok(());
    }
    tracing::info!(
        cluster_version = core.cluster_version(),
        "the cluster has been downgraded"
    );
    let proposal = core.validate(oldest, &core.itself(), &DowngradeInfoSetRequest::default())?;
    core.replicate(proposal, Some(term)).await.map(drop)
}

fn agreed(core: &Core) -> Option<Minor> {
    core.cluster().read().version().and_then(minor)
}

async fn downgrade_target(core: &Core) -> Result<Option<Minor>, Status> {
    let target = core.downgrade().await?.target().and_then(minor);
    Ok(target.filter(|_| !core.seeded().forgets_downgrades() || target != agreed(core)))
}

/// A cluster version that is to be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Change {
    from: Option<Minor>,
    to: Minor,
}

/// A cluster version as the log has it.
pub(crate) fn text((major, minor): Minor) -> String {
    format!("{major}.{minor}.0")
}

/// The cluster version to set, if it should change.
async fn version_change(core: &Core, servers: Option<Servers>) -> Result<Option<Change>, Status> {
    let decided = || async move {
        let (target, from) = (downgrade_target(core).await?, agreed(core));
        Ok::<_, Status>((from, decide(core.config().compat, from, target, servers)))
    };
    if decided().await?.1 == Decision::Keep {
        return Ok(None);
    }
    // Once more, by everything that is committed.
    core.linearizable_read().await?;
    match decided().await? {
        (_, Decision::Keep) => Ok(None),
        (from, Decision::Set(to)) => Ok(Some(Change { from, to })),
        (from, Decision::CannotDowngrade) => {
            let target = downgrade_target(core).await?;
            tracing::error!(
                cluster_version = from.map(text),
                target = target.map(text),
                "the downgrade target is incompatible with the members' versions; run `etcdctl downgrade cancel`"
            );
            Ok(None)
        }
    }
}

/// Whether a downgrade is under way and every server runs its target.
async fn downgrade_is_over(core: &Core, servers: Option<Servers>) -> Result<bool, Status> {
    let over = || async move {
        let target = downgrade_target(core).await?;
        Ok::<_, Status>(
            target
                .zip(servers)
                .is_some_and(|(to, all)| has_arrived(to, all)),
        )
    };
    if !over().await? {
        return Ok(false);
    }
    core.linearizable_read().await?;
    over().await
}

/// What the members' servers run; `None` unless all of them answer.
async fn servers(core: &Core) -> Option<Servers> {
    let own = core.reported_release()?.server_version();
    let others = core.other_members().into_iter();
    let answers = join_all(others.map(|member| async move {
        let versions = remote::fetch_versions(core.peer_client(), &member, TIMEOUT).await;
        (member, versions)
    }));
    let mut releases: Vec<Minor> = vec![minor(own)?];
    for (member, versions) in answers.await {
        let versions = versions?;
        let theirs = minor(&versions.server)?;
        if theirs > minor(own)? {
            tracing::warn!(
                local_member_version = own,
                remote_member_id = %format_args!("{:x}", member.id),
                remote_member_version = versions.server,
                "leader found higher-versioned member"
            );
        }
        releases.push(theirs);
    }
    Servers::of(releases)
}
