//! The modules that the `db` and `backends` benchmarks have in common.
#![allow(dead_code, reason = "each benchmark and feature set uses a part")]

pub(crate) mod adapters;
pub(crate) mod database;
mod emulation;
pub(crate) mod engines;
// The path makes its modules files of this directory, as they are for `mvcc/benches`.
#[path = "measure.rs"]
mod measure;

pub(crate) use measure::*;
