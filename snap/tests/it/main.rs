//! Integration tests of the snapshot directory.
#![expect(clippy::unwrap_used, reason = "tests and their helpers")]

mod crash;
mod dir;
mod golden;
mod misuse;
mod receive;
