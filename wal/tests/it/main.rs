//! Integration tests of the log.
#![expect(clippy::unwrap_used, reason = "tests and their helpers")]

mod append;
mod archive;
mod corruption;
mod crash;
mod faults;
mod golden;
mod life;
mod long;
mod misuse;
mod outline;
mod real;
mod salvage;
mod segments;
mod support;
mod vanishing;
