//! Decides when a client's request may start: fair queuing, rate limits and prefix quotas.
//!
//! Every decision is local and comes before the proposal, so applying an entry never depends on it. ADR 20 has the
//! design.
pub(crate) mod cost;
mod fair;
pub(crate) mod gate;
pub(crate) mod prefix_quota;
pub(crate) mod rate;

use std::sync::Arc;
use std::thread::available_parallelism;

use crate::config::Config;
use cost::{READ_SLOT, WRITE_WINDOW};
use gate::Gate;
use prefix_quota::PrefixQuotas;
use rate::RateLimits;

/// As many as the memory budget builds at once on the largest host, so that its first-come queue stays short.
const LARGE_RESPONSES: u64 = 4;

/// One member's queues and limits.
#[derive(Debug)]
pub(crate) struct Admission {
    /// Held from the proposal until the entry is applied.
    pub(crate) writes: Arc<Gate>,
    /// Held while the store is read.
    pub(crate) reads: Arc<Gate>,
    /// Held while a large response waits for memory and is built. Acquire it before the other gates.
    pub(crate) large_responses: Arc<Gate>,
    pub(crate) rates: RateLimits,
    pub(crate) prefixes: PrefixQuotas,
}

impl Admission {
    pub(crate) fn new(config: &Config) -> Self {
        let cores = available_parallelism().map_or(1, |cores| cores.get() as u64);
        let gate = |capacity, light| {
            let capacity = if config.fair_admission {
                capacity
            } else {
                u64::MAX
            };
            Arc::new(Gate::new(capacity, light, config.max_in_flight_bytes / 2))
        };
        Self {
            writes: gate(WRITE_WINDOW, WRITE_WINDOW / 64),
            reads: gate(cores * READ_SLOT, READ_SLOT / 4),
            large_responses: gate(LARGE_RESPONSES * READ_SLOT, 0),
            rates: RateLimits::new(&config.user_rate_limits),
            prefixes: PrefixQuotas::new(&config.prefix_quotas),
        }
    }
}
