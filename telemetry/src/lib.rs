//! The Prometheus metrics and pprof profiles that Varve's server and proxies share.
#![forbid(unsafe_code)]

mod grpc;
mod process;
pub mod profile;
mod registrar;

pub use grpc::{GrpcMetrics, MethodMetrics};
pub use process::{ProcessMetrics, fd_limit, resident_bytes};
pub use registrar::{Registrar, saturating};
