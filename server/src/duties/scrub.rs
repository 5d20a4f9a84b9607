//! Finds corruption before a client does: reads the database back from the disk, then compares it with Varve peers'.
//!
//! Corruption fails the store, which stops this member and starts its repair. So does a difference from a quorum, if a
//! repair is possible ([`donor`]), and otherwise the member is fenced ([`verdict`]). Neither raises the CORRUPT alarm, because that would stop the whole cluster.
//! A serving learner also compares its keys with etcd voters ([`etcd`]).
mod donor;
mod etcd;
mod results;
mod verdict;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use varve_backend::ScrubPosition;

use super::comparison::{Comparison, Speed, compare, differences, other_voters, paced_duration};
use crate::member::core::Core;
use crate::runtime::{spawn_blocking, unix_ms};
use crate::seeded::RecoveryBug;
use results::{Method, Outcome, Results};
use verdict::Ballot;

const STEP_BYTES: u64 = varve_vfs::IoBudget::STEP_BYTES as u64;
const FIRST_PASS_AFTER: Duration = Duration::from_secs(10);
/// A failed pass or an unsettled comparison is repeated after this pause, which doubles up to `--scrub-interval`.
const FIRST_REPEAT_AFTER: Duration = Duration::from_secs(30);
/// An alert fires if a standby has matched no voter for six hours.
const LEARNER_INTERVAL: Duration = Duration::from_hours(3);
/// A pass is overdue after the time that its rate allows for all members' scans, plus this.
const GRACE: Duration = Duration::from_mins(30);
/// How often a step is tried after I/O errors, which say nothing about the data.
const READ_ATTEMPTS: u32 = 5;
/// The wait before a read or a mismatch is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The wait before a member restarts again for a repair that has failed.
const RETRY_REPAIR_AFTER: Duration = Duration::from_hours(1);

pub(crate) fn run(core: Arc<Core>) -> impl Future<Output = ()> {
    let delay = RETRY_REPAIR_AFTER * u32::from(donor::repair_has_failed(&core));
    let restart_from = Instant::now() + delay;
    async move {
        let results = Results::new(&core);
        let passes = run_passes(&core, &results, restart_from);
        tokio::join!(passes, etcd::run(&core, &results));
    }
}

async fn run_passes(core: &Arc<Core>, results: &Results<'_>, restart_from: Instant) {
    if core.config().scrub_rate == 0 {
        return;
    }
    let interval = core.config().scrub_interval;
    set_deadline(core, FIRST_PASS_AFTER);
    sleep(FIRST_PASS_AFTER).await;
    // A scrub can take hours, and the verdict may no longer hold.
    if core.fence().is_set() {
        check_peers(core, results, restart_from).await;
    }
    let (mut pass_due, mut repeat_after) = (Instant::now(), FIRST_REPEAT_AFTER);
    loop {
        let result = if pass_due <= Instant::now() {
            Some(scrub(core).await)
        } else {
            None
        };
        let peers = peer_ids(core);
        check_peers(core, results, restart_from).await;
        let has_failed = matches!(result, Some(Err(_)));
        match result {
            Some(Ok(())) => {
                core.metrics().faults().scrub_passes.inc();
                set_deadline(core, interval);
                pass_due = Instant::now() + interval;
            }
            Some(Err(error)) => {
                tracing::error!(error, "failed to scrub the database");
                pass_due = Instant::now() + repeat_after.min(interval);
            }
            None => {}
        }
        let is_settled = || results.all_match() && !core.database_is_copy();
        if !has_failed && is_settled() {
            repeat_after = FIRST_REPEAT_AFTER;
        }
        let (compared_at, repeat_due) = (Instant::now(), Instant::now() + repeat_after);
        repeat_after = (2 * repeat_after).min(interval);
        let was_copy = core.database_is_copy();
        while Instant::now() < pass_due {
            // A new member or a received snapshot should not wait hours for its first comparison.
            if peer_ids(core) != peers || (!was_copy && core.database_is_copy()) {
                repeat_after = FIRST_REPEAT_AFTER;
                break;
            }
            let is_stale = core.is_passive_learner() && compared_at.elapsed() >= LEARNER_INTERVAL;
            if is_stale || (repeat_due <= Instant::now() && !is_settled()) {
                break;
            }
            sleep_until(pass_due.min(Instant::now() + FIRST_REPEAT_AFTER)).await;
        }
    }
}

fn peer_ids(core: &Core) -> Vec<u64> {
    other_voters(core, None)
        .iter()
        .map(|voter| voter.id)
        .collect()
}

async fn check_peers(core: &Arc<Core>, results: &Results<'_>, restart_from: Instant) {
    if outvoted(core, results, Speed::Paced).await.is_some() {
        sleep(RETRY_AFTER).await;
        stop_if_outvoted(core, results, restart_from).await;
    }
}

async fn stop_if_outvoted(core: &Arc<Core>, results: &Results<'_>, restart_from: Instant) {
    let Some((difference, compared)) = outvoted(core, results, Speed::Full).await else {
        return;
    };
    let donor = if Instant::now() < restart_from {
        Err("the last restart did not repair it")
    } else {
        donor::confirm(core, &compared).await
    };
    match donor {
        Err(reason) if !RecoveryBug::RestartWithoutDonor.is_enabled() => tracing::error!(
            difference,
            reason,
            "this member's data differs from a quorum's and cannot be repaired"
        ),
        _ => {
            core.is_outvoted.store(true, Ordering::SeqCst);
            core.store().backend().report_damage(difference);
        }
    }
}

/// Runs a pass ahead of its time.
#[cfg(feature = "stepped")]
pub(crate) async fn pass_now(core: Arc<Core>) {
    // The store reports corruption itself.
    drop(scrub(&core).await);
    check_peers(&core, &Results::new(&core), Instant::now()).await;
}

/// Compares this member with its peers once, without a timer.
#[cfg(feature = "stepped")]
pub(crate) async fn compare_now(core: Arc<Core>) {
    stop_if_outvoted(&core, &Results::new(&core), Instant::now()).await;
}

fn set_deadline(core: &Core, pause: Duration) {
    let seconds = (pause + GRACE + paced_duration(core)).as_secs();
    let deadline = i64::try_from(unix_ms() / 1000 + seconds).unwrap_or(i64::MAX);
    core.metrics().faults().scrub_deadline.set(deadline);
}

async fn scrub(core: &Core) -> Result<(), String> {
    let bytes = STEP_BYTES.min(core.config().scrub_rate);
    let (mut position, mut failures) = (Some(ScrubPosition::default()), 0);
    while let Some(from) = position {
        let (backend, began) = (core.store().backend().clone(), Instant::now());
        let step = spawn_blocking(move || backend.scrub(from, bytes)).await;
        let next_step = core.scrub_pacer.charge(bytes, began);
        match step.map_err(|error| error.to_string())? {
            Ok(next) => (position, failures) = (next, 0),
            Err(error) if error.is_io() && failures + 1 < READ_ATTEMPTS => {
                tracing::warn!(%error, "failed to read the database for the scrub; retrying");
                failures += 1;
                sleep(RETRY_AFTER).await;
            }
            Err(error) => return Err(error.to_string()),
        }
        sleep_until(next_step).await;
    }
    Ok(())
}

/// Updates the fence, and describes the difference if a quorum of voters agrees on a state other than this member's.
async fn outvoted(
    core: &Arc<Core>,
    results: &Results<'_>,
    speed: Speed,
) -> Option<(String, Comparison)> {
    let compared = compare(core, None, speed).await;
    for voter in other_voters(core, None) {
        let outcome = compared.as_ref().and_then(|compared| {
            let (_, state) = compared.peers.iter().find(|(id, _)| *id == voter.id)?;
            let own = compared.own.digest;
            Some(if (*state)?.digest == own {
                Outcome::Match(own.revision)
            } else {
                Outcome::Mismatch(own.revision)
            })
        });
        results.record(voter.id, Method::Digest, outcome);
    }
    results.publish();
    let compared = compared?;
    let (index, own) = (compared.index, compared.own.digest);
    for (id, digest) in compared.different() {
        tracing::error!(peer_id = %format_args!("{id:x}"), index, differs_in = differences(own, digest), "a peer's data differs from this member's");
    }
    if compared.confirms_copy() {
        core.confirm_database();
    }
    let ballots = compared.peers.iter().filter_map(|(voter, state)| {
        state.map(|state| Ballot {
            voter: *voter,
            hash: state.digest,
            is_copy: state.is_copy,
        })
    });
    verdict::decide(core, own, ballots.collect(), |theirs| {
        theirs.auth != own.auth
    });
    let voters = core.cluster().read().voters().count();
    Some((compared.verdict(voters)?, compared))
}
