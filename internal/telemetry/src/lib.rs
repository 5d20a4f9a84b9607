//! The logs, shared metrics, traces and profiles of Varve's server and proxies.
//!
//! **This crate is internal to Varve.** It can change in any release.
#![forbid(unsafe_code)]

mod grpc;
pub mod logging;
mod process;
pub mod profile;
mod registrar;
pub mod spans;

pub use grpc::{GrpcMetrics, MethodMetrics};
pub use process::{ProcessMetrics, fd_limit, resident_bytes};
pub use registrar::{Registrar, saturating};
