//! Black-box tests of the server: the real binary, real sockets, real files.
//!
//! Tests that need an external program or fixture are ignored by default; CONTRIBUTING.md explains how to run them.
//! To validate a test itself, set `VARVE_TEST_BINARY` to etcd 3.5.1. Tests that call `require_varve` then fail.
#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "tests and their helpers"
)]

// Almost every test starts members on separate loopback addresses.
#[cfg(not(target_os = "linux"))]
#[macro_use]
extern crate varve_needs_linux;

mod across_tools;
mod admission;
mod agreement;
mod alerts;
mod anonymous;
mod archive;
mod auth;
mod bad_input;
mod certificate_matrix;
mod certificates;
mod client;
mod cluster;
mod commands;
mod concurrency;
mod crash;
mod damage;
mod derived_files;
mod diagnosis;
mod embedded;
mod engines;
mod etcdctl;
mod flags;
mod frames;
mod gateway;
mod golden;
mod grpc_libraries;
mod harness;
mod hash_exchange;
mod hostile;
mod isolation;
mod limits;
mod listen;
mod log_exchange;
mod log_messages;
mod metrics;
mod nesting;
mod net_http;
mod nospace;
mod opens;
mod overload;
mod preflight;
mod profiles;
mod prometheus;
mod proposals;
mod protections;
mod range_stream;
mod raw;
mod resources;
mod restore;
mod services;
mod side_files;
mod slips;
mod stale_config;
mod stop;
mod strangers;
mod system_calls;
mod tls;
mod tls_policy;
mod traces;
mod uncompressed;
mod unix;
mod user_limits;
mod v2;
mod v2_rollback;
mod wal_bounds;
mod watch;
mod web_pages;
mod wire;
mod without_snap_files;
