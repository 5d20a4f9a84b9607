//! Properties of the backend as its users see it.
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests outside #[test] functions"
)]
mod commit_limit;
#[cfg(feature = "conformance")]
mod conformance;
mod deferral;
mod failing;
#[cfg(feature = "conformance")]
mod log_engine;
#[cfg(feature = "conformance")]
mod redb_engine;
mod retired;
mod stamps;
mod views;
