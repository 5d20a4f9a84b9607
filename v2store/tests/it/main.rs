//! Integration tests of the v2 store.
#![expect(clippy::unwrap_used, reason = "tests and their helpers")]

mod answers;
mod etcd;
mod golden;
mod model;
mod ours;
mod script;
