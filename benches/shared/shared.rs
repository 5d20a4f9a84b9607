//! The modules that the `db` and `backends` benchmarks have in common.
#![allow(dead_code, reason = "each benchmark and feature set uses a part")]

pub(crate) mod adapters;
pub(crate) mod database;
pub(crate) mod figures;
pub(crate) mod process;
