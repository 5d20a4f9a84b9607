//! The settings of a gRPC proxy.
use std::time::Duration;

use varve_tls::TlsFiles;

/// The settings of a [`Proxy`](super::Proxy). The default enables no optional feature.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The prefix that is added to keys in requests and removed from keys in responses.
    pub namespace: String,
    /// The address returned in member lists. If empty, the cluster's members are returned.
    pub advertise_client_url: String,
    /// The key prefix under which a group of proxies registers.
    pub resolver_prefix: String,
    /// The TTL of that registration, in seconds.
    pub resolver_ttl: i64,
    /// The interval between endpoint updates from the member list, or zero for none.
    pub endpoints_auto_sync_interval: Duration,
    /// Whether serializable reads never return an older revision than a previous read.
    pub serializable_ordering: bool,
    /// The key prefix for leasing metadata. If empty, the proxy owns no keys.
    pub leasing_prefix: String,
    /// Whether every request and response is logged.
    pub grpc_logging: bool,
    /// The TLS settings for fetching a member's metrics.
    pub tls: Option<TlsFiles>,
}
