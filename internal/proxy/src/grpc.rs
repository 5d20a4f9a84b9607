//! The gRPC proxy, which behaves like `etcd grpc-proxy`.
//!
//! Watchers of the same range share one upstream watcher, lease renewals are forwarded at most twice a second, and
//! serializable reads are cached until a write passes through. Other calls are forwarded unchanged, with the client's
//! token.
mod cache;
mod fanout;
mod http;
mod kv;
mod leader;
mod lease;
mod leasing;
mod members;
mod metrics;
mod namespace;
mod options;
mod ordering;
mod services;
mod upstream;
mod watch;

pub use self::http::ProxyHttp;
pub use options::Options;
pub use services::Proxy;
