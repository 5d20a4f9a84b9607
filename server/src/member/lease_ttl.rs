//! The shortest TTL that this member grants. It is applied before proposing, so that all members store the same lease.
use crate::config::Config;

/// One and a half election timeouts, rounded up to whole seconds.
pub(crate) fn lease_min_ttl_seconds(config: &Config) -> i64 {
    i64::try_from(
        (config.election_timeout.as_millis() * 3)
            .div_ceil(2)
            .div_ceil(1000),
    )
    .unwrap_or(i64::MAX)
}
