//! The tools that read a member's files: `varveutl` and the dump tools. They never talk to a cluster.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! The binaries are in `varve-tools`.
//!
//! # Invariants
//!
//! 1. The dump tools never modify a data directory.
//! 2. `varveutl` modifies only the data directories of stopped members.
//! 3. The dump tools also build for Windows.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]
#![cfg_attr(
    not(unix),
    allow(
        dead_code,
        unused_imports,
        reason = "only the dump tools are built, and they use part of the shared code"
    )
)]

pub mod console;
pub mod dump_db;
pub mod dump_snap;
pub mod dump_wal;
pub mod flags;
pub mod go_text;
pub mod id;
pub mod json_text;
mod objects;
pub mod table;
#[cfg(unix)]
pub mod utl;
pub mod wal_reader;
