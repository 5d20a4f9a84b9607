//! Finds corruption before a client does: reads the database back from the disk, then compares hashes with Varve peers.
//!
//! Either finding fails the store, which stops this member and starts its repair. It never raises the CORRUPT alarm,
//! because that would stop the whole cluster.
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use varve_backend::ScrubPosition;

use super::corruption::{HashAnswer, HashRequest, hash};
use crate::member::core::Core;
use crate::peers::routes;

const STEP_BYTES: u64 = 1 << 20;
const FIRST_PASS_AFTER: Duration = Duration::from_secs(10);
/// A pass is followed by a pause of this many times its duration, and of at least `MIN_PAUSE`.
const PAUSE_FACTOR: u32 = 10;
const MIN_PAUSE: Duration = Duration::from_secs(30);
/// The wait before a mismatch is checked again.
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// A peer has to read its whole database to respond.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) async fn run(core: Arc<Core>) {
    if core.config().scrub_rate == 0 {
        return;
    }
    sleep(FIRST_PASS_AFTER).await;
    loop {
        let began = Instant::now();
        match scrub(&core).await {
            Ok(()) => core.metrics().faults().scrub_passes.inc(),
            Err(error) => tracing::error!(error, "failed to scrub the database"),
        }
        if outvoted(&core).await.is_some() {
            sleep(RECHECK_AFTER).await;
            if let Some(difference) = outvoted(&core).await {
                core.store().backend().report_damage(difference);
            }
        }
        sleep((began.elapsed() * PAUSE_FACTOR).max(MIN_PAUSE)).await;
    }
}

async fn scrub(core: &Core) -> Result<(), String> {
    let rate = core.config().scrub_rate;
    let bytes = STEP_BYTES.min(rate);
    let mut position = Some(ScrubPosition::default());
    while let Some(from) = position {
        let backend = core.store().backend().clone();
        let step = tokio::task::spawn_blocking(move || backend.scrub(from, bytes)).await;
        position = step
            .map_err(|error| error.to_string())?
            .map_err(|error| error.to_string())?;
        sleep(Duration::from_micros(bytes * 1_000_000 / rate)).await;
    }
    Ok(())
}

/// Describes the difference if a quorum of voters agrees on a hash other than this member's.
async fn outvoted(core: &Arc<Core>) -> Option<String> {
    let mut voters = core.other_members();
    voters.retain(|member| !member.is_learner);
    if voters.is_empty() {
        return None;
    }
    let own = hash(core, 0).await.ok()?;
    let request = routes::request(
        routes::HASH,
        core.header().cluster_id,
        &HashRequest {
            revision: own.hash_revision,
        },
    );
    let responses = join_all(voters.iter().map(|voter| {
        core.peer_client()
            .call_member::<HashAnswer>(voter, request.clone(), HASH_TIMEOUT)
    }))
    .await;
    let different: Vec<(u64, u32)> = voters
        .iter()
        .zip(responses)
        .filter_map(|(voter, response)| Some((voter.id, response.ok()??)))
        .filter(|(_, theirs)| {
            theirs.compact_revision == own.compact_revision && theirs.hash != own.hash
        })
        .map(|(id, theirs)| (id, theirs.hash))
        .collect();
    core.metrics()
        .faults()
        .hash_mismatch
        .set(i64::from(!different.is_empty()));
    for (id, hash) in &different {
        tracing::error!(peer_id = %format_args!("{id:x}"), peer_hash = hash, local_hash = own.hash, revision = own.hash_revision, "a peer's data differs from this member's");
    }
    let quorum = core.cluster().read().voters().count() / 2 + 1;
    let (_, agreed) = different
        .iter()
        .find(|(_, hash)| different.iter().filter(|(_, other)| other == hash).count() >= quorum)?;
    Some(format!(
        "the hash at revision {} is {}, but a quorum has {agreed}",
        own.hash_revision, own.hash
    ))
}
