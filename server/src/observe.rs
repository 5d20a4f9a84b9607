//! The member's metrics and logging setup.
pub(crate) mod logging;
pub(crate) mod metrics;
