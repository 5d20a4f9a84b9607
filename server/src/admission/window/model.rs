//! Several members' real gates and windows in front of a modeled log, in virtual time.
//!
//! A write travels to the leader, queues for the disk, is replicated, and queues for the state machine.
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::WriteTimes;
use crate::admission::Admission;
use crate::admission::cost::Demand;
use crate::admission::gate::{Claim, Permit};
use crate::admission::policy::LogState;
use crate::config::{Config, Environment, Parsed};
use crate::observe::load::{ConnectionId, Principal};

const TICK: Duration = Duration::from_micros(500);
const LIGHT_TICKS: u32 = 100;

#[derive(Clone, Copy)]
struct Write {
    member: usize,
    is_light: bool,
    arrived: Instant,
}

type Proposed = (Write, Permit, Instant, Option<WriteTimes>);
type Waiter = Pin<Box<dyn Future<Output = (Write, Permit)>>>;

pub(super) struct Cluster {
    pub(super) round_trip: Duration,
    pub(super) leader: usize,
    pub(super) megabytes_per_second: u64,
    /// The duration of an fsync in milliseconds. A write waits for the running one, and shares the next.
    pub(super) sync_ms: fn(&mut fastrand::Rng) -> u64,
    /// The start and the end of the latest fsync.
    sync: (Instant, Instant),
    /// What the heavy client sends.
    pub(super) demand: Demand,
    /// The members that get a small write every 50 ms.
    pub(super) light: std::ops::Range<usize>,
    members: Vec<(Admission, [AtomicU64; 2])>,
    now: Instant,
    rng: fastrand::Rng,
    waiting: FuturesUnordered<Waiter>,
    /// By the time of their next step. They have no times until they reach the leader.
    in_flight: BTreeMap<(Instant, u64), Proposed>,
    paused: Vec<(Instant, Permit)>,
    appended_bytes: u64,
    disk_free: Instant,
    apply_free: Instant,
}

/// Latencies in milliseconds, in ascending order.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) heavy: Vec<u128>,
    pub(super) light: Vec<u128>,
}

impl Outcome {
    pub(super) fn light_p99(&self) -> u128 {
        self.light[self.light.len() * 99 / 100]
    }
}

impl Cluster {
    pub(super) fn new(members: usize, round_trip_ms: u64, is_fair: bool) -> Self {
        let args = [format!("--fair-admission={is_fair}")];
        let Ok(Parsed::Run(run)) = Config::parse(&args, &Environment::default()) else {
            panic!("invalid flags");
        };
        let (config, now) = (run.config, Instant::now());
        let member = |_| (Admission::new(&config, now), Default::default());
        Self {
            round_trip: Duration::from_millis(round_trip_ms),
            leader: 0,
            sync_ms: |_| 0,
            sync: (now, now),
            megabytes_per_second: 50,
            demand: Demand::write(100_000),
            light: 0..members,
            members: (0..members).map(member).collect(),
            now,
            rng: fastrand::Rng::with_seed(1),
            waiting: FuturesUnordered::new(),
            in_flight: BTreeMap::new(),
            paused: Vec::new(),
            appended_bytes: 0,
            disk_free: now,
            apply_free: now,
        }
    }

    /// Adds callers of the heavy client. Each sends its next write when the last one ends.
    pub(super) fn flood(&mut self, member: usize, callers: usize) {
        (0..callers).for_each(|_| self.send(member, false));
    }

    pub(super) fn stall_disk(&mut self, time: Duration) {
        self.disk_free = self.disk_free.max(self.now) + time;
    }

    pub(super) fn run(&mut self, seconds: u64) -> Outcome {
        let (mut outcome, end) = (Outcome::default(), self.now + Duration::from_secs(seconds));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        while self.now < end {
            for member in self.light.clone() {
                if self.rng.u32(..LIGHT_TICKS) == 0 {
                    self.send(member, true);
                }
            }
            while let Some(due) = self
                .in_flight
                .first_entry()
                .filter(|due| due.key().0 <= self.now)
            {
                match due.remove_entry() {
                    ((at, id), (write, permit, proposed, None)) => {
                        let times = self.replicate(write, proposed, at);
                        self.in_flight
                            .insert((times.applied, id), (write, permit, proposed, Some(times)));
                    }
                    (_, (write, permit, _, Some(times))) => {
                        self.end(write, permit, times, &mut outcome);
                    }
                }
            }
            while let std::task::Poll::Ready(Some((write, permit))) =
                self.waiting.poll_next_unpin(&mut context)
            {
                let key = (self.now + self.hop(write), self.rng.u64(..));
                self.in_flight.insert(key, (write, permit, self.now, None));
            }
            self.now += TICK;
            self.paused.retain(|(until, _)| *until > self.now);
        }
        outcome.heavy.sort_unstable();
        outcome.light.sort_unstable();
        outcome
    }

    fn demand(&self, write: Write) -> Demand {
        if write.is_light {
            Demand::write(256)
        } else {
            self.demand
        }
    }

    /// The time between the write's member and the leader.
    fn hop(&self, write: Write) -> Duration {
        self.round_trip / 2 * u32::from(write.member != self.leader)
    }

    fn send(&mut self, member: usize, is_light: bool) {
        let write = Write {
            member,
            is_light,
            arrived: self.now,
        };
        let ((admission, recent), cost) = (&self.members[member], self.demand(write).cost());
        if let Some(window) = &admission.window {
            window.arrived(self.now, &recent[usize::from(is_light)], cost);
        }
        let gate = std::sync::Arc::clone(&admission.writes);
        self.waiting.push(Box::pin(async move {
            if let Some(permit) = gate.try_acquire(cost) {
                return (write, permit);
            }
            let claim = Claim {
                weight: cost,
                cost,
                bytes: 0,
            };
            let connection = ConnectionId::Local(is_light.into());
            (
                write,
                gate.acquire(&Principal::User("user".into()), connection, claim)
                    .await
                    .unwrap(),
            )
        }));
    }

    fn replicate(&mut self, write: Write, proposed: Instant, at: Instant) -> WriteTimes {
        let demand = self.demand(write);
        self.appended_bytes += demand.written_bytes;
        let transfer = demand.written_bytes * self.rng.u64(500..1500) / self.megabytes_per_second;
        self.disk_free = self.disk_free.max(at) + Duration::from_nanos(transfer);
        if self.disk_free > self.sync.0 {
            let start = self.sync.1.max(self.disk_free);
            self.sync = (
                start,
                start + Duration::from_millis((self.sync_ms)(&mut self.rng)),
            );
        }
        let committed = self.sync.1 + TICK + self.round_trip;
        self.apply_free = self.apply_free.max(committed) + run_time(demand);
        WriteTimes {
            proposed,
            committed: committed + self.hop(write),
            applied: self.apply_free + self.hop(write),
        }
    }

    fn end(&mut self, write: Write, permit: Permit, times: WriteTimes, outcome: &mut Outcome) {
        if let Some(window) = &self.members[write.member].0.window {
            window.ended(times, || LogState {
                leader: self.leader as u64 + 1,
                members: self.members.len().try_into().unwrap(),
                appended_bytes: self.appended_bytes,
            });
            let ran = run_time(self.demand(write));
            if let Some(pause) = window.pause(times.applied - (times.committed + ran), ran) {
                self.paused.push((self.now + pause, permit));
            }
        }
        let latency = (self.now - write.arrived).as_millis();
        if write.is_light {
            outcome.light.push(latency);
        } else {
            outcome.heavy.push(latency);
            self.send(write.member, false);
        }
    }
}

/// A busy machine needs several times the estimate.
fn run_time(mut demand: Demand) -> Duration {
    demand.written_bytes = 0;
    Duration::from_nanos(4 * demand.cost())
}
