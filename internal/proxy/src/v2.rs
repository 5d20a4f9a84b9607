//! The reverse proxy for the v2 API, which behaves like `etcd --proxy on` up to etcd 3.5.
mod handler;
mod members;
mod metrics;

pub use handler::Handler;
pub use members::{ClusterUrls, MemberSource, Members};
