//! The member's metrics, logs, load accounting and audit log.
pub(crate) mod audit;
pub(crate) mod content;
#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(
    not(feature = "fuzzing"),
    expect(unreachable_pub, reason = "exported only for the fuzz targets")
)]
pub(crate) mod fuzzing;
pub(crate) mod load;
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod space;
mod top;
pub(crate) mod watches;
