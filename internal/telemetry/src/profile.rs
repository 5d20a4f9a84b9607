//! Profiles of the running server in pprof's format, for `/debug/pprof`.
//!
//! Called on tokio tasks; what takes long runs on a thread of its own.

pub mod cpu;
mod format;
pub mod heap;
