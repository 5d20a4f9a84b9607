//! A learner that replaced a lost member, or that added itself with `--join`, requests its own promotion.
use std::sync::Arc;
use std::time::Duration;

use crate::config::Config;
use crate::member::core::Core;
use crate::member::join_record::JoinRecord;
use crate::member::replace::is_replacement;
use crate::observe::metrics::Action;
use crate::peers::routes::{self, MemberRequest};

const RETRY: Duration = Duration::from_millis(200);
/// Failures are logged once per this many attempts.
const LOG_EVERY: u32 = 50;

/// Whether the learner `id` needs no operator for its promotion.
fn promotes_itself(config: &Config, id: u64) -> bool {
    config.auto_rejoin && is_replacement(id)
}

fn is_rejoining(core: &Core) -> bool {
    promotes_itself(core.config(), core.member_id()) && core.raft_status().is_learner
}

/// Waits until [`run`] has made a replacement a voter. Until then, it rejects most requests.
pub(crate) async fn rejoined(core: &Core) {
    while is_rejoining(core) {
        tokio::time::sleep(RETRY).await;
    }
}

pub(crate) async fn run(core: Arc<Core>) {
    if !is_rejoining(&core) {
        return;
    }
    become_voter(&core, || request(&core)).await;
    core.metrics().faults().count(Action::Rejoin);
    tracing::warn!(local_member_id = %format_args!("{:x}", core.member_id()), "rejoined the cluster as a voter");
}

/// Returns once a member that added itself in order to vote is a voter. Call it after the member has caught up.
///
/// The cluster checked its authority when it was added. Any peer can propose a conf change, so this needs no credentials.
pub(crate) async fn complete_join(core: &Core) {
    let (config, id) = (core.config(), core.member_id());
    if config.join.is_none() || config.serve_as_learner || !core.raft_status().is_learner {
        return;
    }
    let (fs, dir) = core.files();
    let record = JoinRecord::read(fs, &dir).unwrap_or_else(|error| {
        tracing::error!(%error, "failed to read the record of the join");
        None
    });
    let own = (core.header().cluster_id, Some(id));
    if record.is_some_and(|record| record.promotes && (record.cluster_id, record.member_id) == own)
    {
        let promote = || async { core.promote_self().await.map_err(|error| error.to_string()) };
        become_voter(core, promote).await;
        tracing::info!(on_terminal = tracing::field::Empty, local_member_id = %format_args!("{id:x}"), "joined the cluster as a voter");
    } else if !promotes_itself(config, id) {
        tracing::info!(
            on_terminal = tracing::field::Empty,
            "this member was added as a learner on purpose, and remains one until `varvectl member promote`"
        );
    }
}

async fn become_voter<F: Future<Output = Result<(), String>>>(
    core: &Core,
    promote: impl Fn() -> F,
) {
    let mut attempts = 0_u32;
    while core.raft_status().is_learner {
        attempts += 1;
        if let Err(error) = promote().await
            && attempts.is_multiple_of(LOG_EVERY)
        {
            tracing::warn!(error, "failed to promote this learner; retrying");
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn request(core: &Core) -> Result<(), String> {
    let id = core.member_id();
    let leader = core
        .wait_leader()
        .await
        .map_err(|error| error.to_string())?;
    let mut request = routes::request(
        routes::PROMOTE,
        core.header().cluster_id,
        &MemberRequest { id },
    );
    let _ticket = core.peer_client().tickets.attach(&mut request);
    match core
        .peer_client()
        .call_member(&leader, request, core.config().request_timeout())
        .await
    {
        Ok(Some(())) => Ok(()),
        // The leader is an etcd member, whose route for this requires a user's token.
        Ok(None) => core.promote_self().await.map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    }
}
