//! Integration tests of the file-system seam.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod differential;
mod durable;
mod hint;
mod missing_features;
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
mod range_locks;
mod windows;
