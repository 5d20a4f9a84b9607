//! Decides when a client's request may start: fair queuing, rate limits and prefix quotas.
//!
//! Every decision is local and comes before the proposal, so applying an entry never depends on it. ADR 20 has the
//! design.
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
