//! The member's metrics, logs, load accounting and audit log.
pub(crate) mod audit;
pub(crate) mod content;
pub(crate) mod load;
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod space;
mod top;
pub(crate) mod watches;
