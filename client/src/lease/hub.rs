//! Keeps leases alive: one stream and one task for all leases of a client.
//!
//! Source of the times: etcd `client/v3/lease.go`.
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use varve_proto::etcdserverpb::LeaseKeepAliveResponse;

use super::streams::{Event, Streams};
use crate::error::Error;
use crate::rpc::calls::{Calls, Metadata};
use crate::rpc::status::Status;

/// How often is looked whether a lease is due, and the pause before a new stream.
const TICK: Duration = Duration::from_millis(500);
/// The first response may take this much longer than the dial timeout.
const GRACE: Duration = Duration::from_secs(1);
/// The bounds of the sum. The upper one prevents an overflow.
const SHORTEST_WAIT: Duration = Duration::from_secs(6);
const LONGEST_WAIT: Duration = Duration::from_hours(24);
/// A renewal is repeated on other streams after a tenth of the TTL without any response, within these bounds.
const SHORTEST_SILENCE: Duration = Duration::from_millis(250);
const LONGEST_SILENCE: Duration = Duration::from_secs(2);

/// What is known of a lease.
#[derive(Clone, Debug)]
pub(crate) enum Beat {
    Waiting,
    /// The last answer, and when the lease expires without another one.
    Alive(LeaseKeepAliveResponse, Instant),
    Gone,
}

/// A request to renew a lease while `wanted` exists.
#[derive(Debug)]
pub(crate) struct Keep {
    pub(crate) lease: i64,
    pub(crate) beats: watch::Sender<Beat>,
    pub(crate) wanted: Weak<()>,
}

struct Kept {
    owners: Vec<Keep>,
    /// When the last response arrived.
    last: Option<Instant>,
    /// Earlier requests were for owners that are gone.
    added: Instant,
    /// Whether a request was sent since the last response.
    is_asked: bool,
    /// How long a request waits on a silent stream before it is repeated on others.
    patience: Duration,
    /// When the next request is due.
    due: Instant,
    /// When the lease has expired for all that is known here.
    dead: Instant,
    /// How many streams failed at this lease's request since its last response. Higher counts are sent later.
    failures: u64,
}

/// Keeps leases until the last one who could ask for it is gone.
pub(crate) async fn run(
    calls: Arc<Calls>,
    metadata: Metadata,
    mut commands: mpsc::UnboundedReceiver<Keep>,
) {
    // A member without a leader then ends the stream, in time to renew through another member.
    let metadata = Metadata {
        requires_leader: true,
        ..metadata
    };
    let wait = calls.dial_timeout().saturating_add(GRACE);
    let wait = wait.clamp(SHORTEST_WAIT, LONGEST_WAIT);
    let mut leases = HashMap::new();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while leases.is_empty() {
            match commands.recv().await {
                Some(keep) => add(&mut leases, keep, wait),
                None => return,
            }
        }
        let token = tokio::select! {
            biased;
            token = calls.token(&metadata) => token,
            () = expire(&mut leases, &mut commands, &mut ticks, wait) => continue,
        };
        let status = match &token {
            Ok(token) => {
                let mut streams = Streams::new(&calls, &metadata, token.clone());
                let end = serve(&mut streams, &mut leases, &mut commands, &mut ticks, wait).await;
                postpone_first_pending(&streams, &mut leases);
                end
            }
            Err(failure) => Some(failure.status.clone()),
        };
        let Some(status) = status else {
            continue;
        };
        tracing::debug!(error = %status, "lease keepalive stream failed; reconnecting");
        let token = token.ok().flatten();
        if !calls.renews(&status, token.as_ref(), &metadata) {
            ticks.tick().await;
        }
        bury(&mut leases);
        // What was asked on the old stream has no answer.
        for kept in leases.values_mut() {
            kept.is_asked = false;
            kept.due = Instant::now();
        }
    }
}

/// A server ends the stream at a lease that the user may not renew, and ignores later requests. Sending that lease
/// last on the next stream keeps the others alive.
fn postpone_first_pending(streams: &Streams<'_>, leases: &mut HashMap<i64, Kept>) {
    let order = |(id, sent)| Some((sent, leases.get(&id)?.failures, id));
    let first = streams.pending().filter_map(order).min();
    if let Some(kept) = first.and_then(|(_, _, id)| leases.get_mut(&id)) {
        kept.failures += 1;
    }
}

/// Accepts and expires leases while there is no stream. Returns when none is left.
async fn expire(
    leases: &mut HashMap<i64, Kept>,
    commands: &mut mpsc::UnboundedReceiver<Keep>,
    ticks: &mut tokio::time::Interval,
    wait: Duration,
) {
    while !leases.is_empty() {
        tokio::select! {
            keep = commands.recv() => match keep {
                Some(keep) => add(leases, keep, wait),
                None => leases.clear(),
            },
            _ = ticks.tick() => bury(leases),
        }
    }
}

/// `None` once there is no lease left, else how the stream ended.
async fn serve(
    streams: &mut Streams<'_>,
    leases: &mut HashMap<i64, Kept>,
    commands: &mut mpsc::UnboundedReceiver<Keep>,
    ticks: &mut tokio::time::Interval,
    wait: Duration,
) -> Option<Status> {
    ask(streams, leases);
    while !leases.is_empty() {
        tokio::select! {
            keep = commands.recv() => match keep {
                Some(keep) => {
                    add(leases, keep, wait);
                    ask(streams, leases);
                }
                None => {
                    // The last owner is gone.
                    leases.clear();
                    return None;
                }
            },
            _ = ticks.tick() => {
                bury(leases);
                ask(streams, leases);
                repeat_overdue(streams, leases);
            }
            event = streams.next() => match event {
                Event::Response { response, sent, has_moved } => {
                    hear(leases, response, sent);
                    if has_moved {
                        for kept in leases.values_mut().filter(|kept| kept.is_asked) {
                            kept.due = Instant::now();
                        }
                        ask(streams, leases);
                    }
                }
                Event::SpareFailed(id) => {
                    if let Some(kept) = leases.get_mut(&id) {
                        kept.failures += 1;
                    }
                }
                Event::Failed(status) => return Some(status),
            },
        }
    }
    None
}

/// `wait` is how long the first response may take.
fn add(leases: &mut HashMap<i64, Kept>, keep: Keep, wait: Duration) {
    let now = Instant::now();
    // Earlier owners see their deadline pass before the next tick does. A new owner must not inherit it.
    if leases.get(&keep.lease).is_some_and(|kept| kept.dead <= now) {
        end(leases.remove(&keep.lease));
    }
    let kept = leases.entry(keep.lease).or_insert_with(|| Kept {
        owners: Vec::new(),
        last: None,
        added: now,
        is_asked: false,
        patience: SHORTEST_SILENCE,
        due: now,
        dead: now + wait,
        failures: 0,
    });
    // A new owner needs a new response, because the lease may have been revoked since the last one. However many
    // owners there are, the server is asked twice a second at most.
    if !kept.is_asked {
        kept.due = kept.due.min(kept.last.map_or(now, |last| last + TICK));
    }
    kept.owners.push(keep);
}

/// Asks for every lease that is due.
fn ask(streams: &mut Streams<'_>, leases: &mut HashMap<i64, Kept>) {
    let now = Instant::now();
    let due = leases.iter_mut().filter(|(_, kept)| kept.due <= now);
    let mut due: Vec<_> = due.collect();
    due.sort_unstable_by_key(|(id, kept)| (kept.failures, **id));
    for (&id, kept) in due {
        streams.send(id, now);
        kept.is_asked = true;
        // The answer says when the next one is; without one it is asked for again.
        kept.due = now + TICK;
    }
}

/// A hung member keeps its connection open for longer than a lease lasts. One renewal finds a member that responds.
fn repeat_overdue(streams: &mut Streams<'_>, leases: &HashMap<i64, Kept>) {
    let overdue = streams.pending().filter_map(|(id, sent)| {
        let kept = leases.get(&id)?;
        let is_overdue = sent.max(streams.quiet_since()).elapsed() >= kept.patience;
        is_overdue.then_some((kept.failures, kept.dead, id))
    });
    if let Some((_, _, id)) = overdue.min() {
        streams.repeat(id);
    }
}

/// Takes the response to the request that was sent at `sent`.
fn hear(leases: &mut HashMap<i64, Kept>, answer: LeaseKeepAliveResponse, sent: Instant) {
    let Some(kept) = leases.get_mut(&answer.id).filter(|kept| kept.added <= sent) else {
        return;
    };
    let Ok(ttl @ 1..) = u64::try_from(answer.ttl) else {
        end(leases.remove(&answer.id));
        return;
    };
    let (now, ttl) = (Instant::now(), Duration::from_secs(ttl));
    if kept.dead <= now {
        // Owners may have been told so already, and gone is gone.
        end(leases.remove(&answer.id));
        return;
    }
    kept.last = Some(now);
    (kept.failures, kept.is_asked) = (0, false);
    kept.patience = (ttl / 10).clamp(SHORTEST_SILENCE, LONGEST_SILENCE);
    // The server counts from when it got the request, which is not before it was sent.
    kept.dead = sent + ttl;
    // Requests are sent on ticks, so this selects the nearest one.
    kept.due = sent + (ttl / 3).saturating_sub(TICK / 2);
    for owner in &kept.owners {
        owner.beats.send_replace(Beat::Alive(answer, kept.dead));
    }
}

/// Takes out the leases that nobody wants, and those that have expired.
fn bury(leases: &mut HashMap<i64, Kept>) {
    let now = Instant::now();
    leases.retain(|_, kept| {
        kept.owners.retain(|owner| owner.wanted.strong_count() > 0);
        if kept.dead <= now {
            for owner in &kept.owners {
                owner.beats.send_replace(Beat::Gone);
            }
        }
        now < kept.dead && !kept.owners.is_empty()
    });
}

fn end(kept: Option<Kept>) {
    for owner in kept.into_iter().flat_map(|kept| kept.owners) {
        owner.beats.send_replace(Beat::Gone);
    }
}

impl Beat {
    /// What an owner is told; `None`: nothing yet.
    pub(super) fn told(self) -> Option<Result<LeaseKeepAliveResponse, Error>> {
        match self {
            Self::Waiting => None,
            Self::Alive(answer, _) => Some(Ok(answer)),
            Self::Gone => Some(Err(Error::LeaseGone)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(beats: watch::Sender<Beat>) -> Keep {
        Keep {
            lease: 1,
            beats,
            wanted: Weak::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_owner_does_not_inherit_a_missed_deadline() {
        let mut leases = HashMap::new();
        let (beats, old) = watch::channel(Beat::Waiting);
        add(&mut leases, keep(beats), SHORTEST_WAIT);
        tokio::time::advance(SHORTEST_WAIT).await;
        let (beats, new) = watch::channel(Beat::Waiting);
        add(&mut leases, keep(beats), SHORTEST_WAIT);
        let response = LeaseKeepAliveResponse {
            header: None,
            id: 1,
            ttl: 60,
        };
        hear(&mut leases, response, Instant::now() - TICK);
        assert!(matches!(*new.borrow(), Beat::Waiting));
        hear(&mut leases, response, Instant::now());
        assert!(matches!(*old.borrow(), Beat::Gone));
        assert!(matches!(*new.borrow(), Beat::Alive(..)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_owner_waits_for_a_new_response() {
        let mut leases = HashMap::new();
        for _ in 0..2 {
            let (beats, owner) = watch::channel(Beat::Waiting);
            add(&mut leases, keep(beats), SHORTEST_WAIT);
            assert!(matches!(*owner.borrow(), Beat::Waiting));
            assert!(leases[&1].due <= Instant::now() + TICK);
            let response = LeaseKeepAliveResponse {
                header: None,
                id: 1,
                ttl: 60,
            };
            hear(&mut leases, response, Instant::now());
            assert!(matches!(*owner.borrow(), Beat::Alive(..)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_responses_leave_time_for_the_next_renewal() {
        let (beats, _owner) = watch::channel(Beat::Waiting);
        let mut leases = HashMap::new();
        add(&mut leases, keep(beats), SHORTEST_WAIT);
        let ttl = Duration::from_secs(3);
        let sent = [Instant::now(), Instant::now() + TICK];
        tokio::time::advance(Duration::from_millis(1900)).await;
        for sent in sent {
            let response = LeaseKeepAliveResponse {
                header: None,
                id: 1,
                ttl: 3,
            };
            hear(&mut leases, response, sent);
            assert_eq!(leases[&1].dead, sent + ttl);
            assert!(leases[&1].due <= sent + ttl / 3);
        }
    }
}
