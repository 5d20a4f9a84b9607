//! Decides when a client's request may start: fair queuing, rate limits and prefix quotas.
//!
//! Every decision is local and comes before the proposal, so applying an entry never depends on it. ADR 20 has the
//! design.
//!
//! Writes that were in flight before an election stop counting, because they may have been lost with the old leader.
//!
//! # Thresholds of the memory budget
//!
//! - **At the limit**, messages of 64 KiB or more wait, as do calls on connections that hold over 64 KiB. Other small
//!   requests, leases and peer traffic continue.
//! - **Each HTTP/2 connection buffers 8 MiB of unread requests.** More counts against the limit, and may use a quarter
//!   of it while there is room. Beyond that, large requests that wait for memory fail with
//!   `etcdserver: too many requests` (HTTP 429 for JSON), and a watch or keep-alive stream whose client does not read
//!   stalls its connection.
//! - **Expensive operations are queued** and use at most half of the cores, up to four. These are responses over 8 MiB
//!   (64 KiB at the limit), transactions that may return over 1,000 keys, and hashes. Large ranges are streamed with
//!   about 1 MiB of memory each. One other large response may exceed the limit. Up to eight client snapshots run
//!   concurrently.
mod baseline;
mod contention;
pub(crate) mod cost;
mod fair;
pub(crate) mod gate;
pub(crate) mod policy;
pub(crate) mod prefix_quota;
pub(crate) mod rate;
pub(crate) mod window;

use std::sync::Arc;

use crate::config::Config;
use cost::{EXPRESS_WRITES, READ_SLOT};
use gate::Gate;
use prefix_quota::PrefixQuotas;
use rate::RateLimits;
use tokio::time::Instant;
use window::Window;

/// As many as the memory budget builds at once on the largest host, so that its first-come queue stays short.
const LARGE_RESPONSES: u64 = 4;

/// The concurrent cold reads of each size, which occupy a thread each.
const DISK_READS: u64 = 16;
/// The most rows of each size of cold read. A read keeps its permit to the end, so it queues only behind similar ones.
const DISK_READ_ROWS: [u64; 3] = [8, 128, u64::MAX];

/// One member's queues and limits.
#[derive(Debug)]
pub(crate) struct Admission {
    /// Held from the proposal until the entry is applied or the leader changes.
    pub(crate) writes: Arc<Gate>,
    /// Sizes `writes`, unless fair admission is off.
    pub(crate) window: Option<Window>,
    /// Held while the store is read.
    pub(crate) reads: Arc<Gate>,
    /// Held instead while a read waits for the disk, so that it delays no cached one.
    disk_reads: [Arc<Gate>; DISK_READ_ROWS.len()],
    /// Held while a large response waits for memory and is built. Acquire it before the other gates.
    pub(crate) large_responses: Arc<Gate>,
    pub(crate) rates: RateLimits,
    pub(crate) prefixes: PrefixQuotas,
}

impl Admission {
    pub(crate) fn new(config: &Config, now: Instant) -> Self {
        let cores = crate::runtime::cores() as u64;
        let gate = |capacity, light| {
            let capacity = if config.limits.fair_admission {
                capacity
            } else {
                u64::MAX
            };
            Arc::new(Gate::new(capacity, light, config.max_in_flight_bytes / 2))
        };
        let writes = gate(2 * EXPRESS_WRITES, EXPRESS_WRITES / 32);
        Self {
            window: config
                .limits
                .fair_admission
                .then(|| Window::new(Arc::clone(&writes), now)),
            writes,
            reads: gate(cores * READ_SLOT, READ_SLOT / 4),
            disk_reads: DISK_READ_ROWS.map(|_| gate(DISK_READS, 0)),
            large_responses: gate(LARGE_RESPONSES * READ_SLOT, 0),
            rates: RateLimits::new(&config.limits.user_rate_limits),
            prefixes: PrefixQuotas::new(&config.limits.prefix_quotas),
        }
    }

    /// The gate for a cold read of this many rows.
    pub(crate) fn disk_reads(&self, rows: u64) -> &Arc<Gate> {
        &self.disk_reads[DISK_READ_ROWS.partition_point(|most| *most < rows)]
    }
}
