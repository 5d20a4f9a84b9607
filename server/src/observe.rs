//! What an operator sees of a running member: logs, metrics, spans and profiles.
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod spans;
