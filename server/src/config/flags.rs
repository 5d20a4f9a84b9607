//! The flags this version honours, as clap reads them.
//!
//! Everything is optional here: whether a flag was given matters for defaults that depend on another
//! flag. Defaults and checks are in `build.rs`. Old names are aliases, so that a flag keeps one field.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser};
use varve_state::CompatVersion;
use varve_syntax::{parse_bool, parse_count, parse_days, parse_duration, parse_int, parse_uint};

use super::choices::{ConsoleMode, cluster_is_new, skips_v2_check};
use super::discovery::DiscoveryFlags;
use super::error::ConfigError;
use super::gates::check_gates;
use super::http_proxy::HttpProxyFlags;
use super::limits::LimitFlags;
use super::size::{parse_bytes, parse_signed_bytes};
use super::url_list::UrlList;

/// Raw values of the command line and the environment.
#[derive(Parser, Debug, Default)]
#[command(
    name = "varve",
    about = "An etcd-compatible replicated key-value store",
    long_about = "An etcd-compatible replicated key-value store.\n\n\
                  Without a command, varve runs a cluster member. The commands are preflight (check an etcd member \
                  before migration), convert (change the storage engine), gateway (TCP proxy) and grpc-proxy. \
                  Run 'varve COMMAND --help' for details.\n\n\
                  Flags can start with one or two dashes. Each flag has an environment variable: for example, \
                  ETCD_DATA_DIR sets --data-dir. As in etcd, setting both an etcd flag and its variable is an error.",
    disable_version_flag = true,
    args_override_self = true,
    max_term_width = 110,
    next_line_help = true
)]
pub(crate) struct Flags {
    /// Print the version and exit
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub version: Option<bool>,

    /// Path to an etcd configuration file (YAML or JSON). If set, etcd's other flags and their environment variables
    /// are ignored. Varve-only flags and their variables still apply
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,

    /// etcd version to report and emulate: 3.4, 3.5, 3.6 or 3.7 (default: the version of the data directory or existing
    /// cluster; for a new cluster, 3.7, or 3.4 with --enable-v2)
    #[arg(long, value_name = "VERSION", value_parser = CompatVersion::from_flag, help_heading = "Member")]
    pub compat_version: Option<CompatVersion>,
    /// Storage engine: btree (etcd's file format) or lsm (for multi-GiB databases) (default: detected from the data
    /// directory; btree for a new one)
    #[arg(long, value_name = "ENGINE", help_heading = "Member")]
    pub backend: Option<String>,

    /// Human-readable name of this member (default "default")
    #[arg(long, help_heading = "Member")]
    pub name: Option<String>,
    /// Data directory (default ${name}.etcd)
    #[arg(long, value_name = "DIR", help_heading = "Member")]
    pub data_dir: Option<String>,
    /// Dedicated directory for the write-ahead log (WAL) (default: inside the data directory)
    #[arg(long, value_name = "DIR", help_heading = "Member")]
    pub wal_dir: Option<String>,
    /// Number of applied entries that triggers a Raft snapshot (default 10000; 100000 with --compat-version 3.4 or 3.5)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "N", help_heading = "Member")]
    pub snapshot_count: Option<u64>,
    /// Number of Raft entries retained after a snapshot so that slow followers can catch up (default 5000)
    #[arg(
        long,
        value_parser = parse_uint::<u64>,
        value_name = "N",
        alias = "experimental-snapshot-catchup-entries",
        help_heading = "Member"
    )]
    pub snapshot_catchup_entries: Option<u64>,
    /// Heartbeat interval in milliseconds (default 100)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "MS", help_heading = "Member")]
    pub heartbeat_interval: Option<u64>,
    /// Election timeout in milliseconds (default 1000)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "MS", help_heading = "Member")]
    pub election_timeout: Option<u64>,
    /// Shorten the first election timeout after startup (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub initial_election_tick_advance: Option<bool>,
    /// Comma-separated URLs to listen on for peer traffic (default http://localhost:2380)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_peer_urls: Option<UrlList>,
    /// Comma-separated URLs to listen on for client traffic (default http://localhost:2379)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_client_urls: Option<UrlList>,
    /// Comma-separated URLs to listen on for HTTP client traffic. If set, --listen-client-urls serves only gRPC and the /varve/ reports
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_client_http_urls: Option<UrlList>,
    /// Read timeout for peer connections, at least 5s (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub raft_read_timeout: Option<Duration>,
    /// Write timeout for peer connections, at least 5s (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub raft_write_timeout: Option<Duration>,
    /// Maximum number of WAL files to retain; 0 = unlimited (default 5)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_wals: Option<usize>,
    /// Maximum number of snapshot files to retain; 0 = unlimited (default 5)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_snapshots: Option<usize>,
    /// Database size that raises the NOSPACE alarm and blocks writes, in bytes or with a unit (8GiB); 0 = 2 GiB,
    /// negative = unlimited (default 0)
    #[arg(long, value_parser = parse_signed_bytes, value_name = "SIZE", help_heading = "Member")]
    pub quota_backend_bytes: Option<i64>,
    /// Freelist type of the btree engine: map or array (default map)
    #[arg(
        long,
        value_name = "TYPE",
        alias = "experimental-backend-bbolt-freelist-type",
        help_heading = "Member"
    )]
    pub backend_bbolt_freelist_type: Option<String>,
    /// Maximum delay before a backend commit; 0 = 100ms (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub backend_batch_interval: Option<Duration>,
    /// Maximum number of operations before a backend commit; 0 = 10000 (default 0)
    #[arg(long, value_parser = parse_count, value_name = "N", help_heading = "Member")]
    pub backend_batch_limit: Option<usize>,
    /// Lock the database in memory so that reads never wait for the disk (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", alias = "experimental-memory-mlock", help_heading = "Member")]
    pub memory_mlock: Option<bool>,
    /// Defragment at startup if that would reclaim at least this many MiB; 0 = disabled (default 0)
    #[arg(
        long,
        value_parser = parse_uint::<u64>,
        value_name = "MIB",
        alias = "experimental-bootstrap-defrag-threshold-megabytes",
        help_heading = "Member"
    )]
    pub bootstrap_defrag_threshold_megabytes: Option<u64>,
    /// Continuously archive writes for point-in-time recovery with varveutl restore. Use an existing directory
    /// (file:///DIR) or a bucket (s3://BUCKET/PREFIX, gs://... or az://...; credentials come from AWS_*, GOOGLE_* or
    /// AZURE_* variables). A single-member cluster that has lost its data directory restores from the archive at
    /// startup
    #[arg(long, value_name = "URL", help_heading = "Member")]
    pub archive: Option<String>,
    /// Maximum delay before a write is archived, which is the recovery point objective (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub archive_lag: Option<Duration>,
    /// Retention period for point-in-time recovery, such as 36h or 30d; older archive files are deleted (default 7d)
    #[arg(long, value_name = "DURATION", value_parser = parse_days, help_heading = "Member")]
    pub archive_keep: Option<Duration>,
    /// Archive size above which the oldest files are deleted early. The newest base snapshot is always kept; 0 =
    /// unlimited (default 0)
    #[arg(long, value_parser = parse_bytes::<u64>, value_name = "SIZE", help_heading = "Member")]
    pub archive_max_bytes: Option<u64>,
    /// Encrypt the archive with the first age secret key in this file (see varveutl archive keygen). Without it, the
    /// archive contains all keys, values and auth tokens in plain text
    #[arg(long, value_name = "FILE", help_heading = "Member")]
    pub archive_key_file: Option<String>,
    /// Rebuild a corrupt database from a Varve peer, the WAL or the archive (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub auto_repair: Option<bool>,
    /// After losing the WAL or the data directory, replace this member with a learner that has a new ID, and promote it.
    /// A new cluster then starts only once all its members are up (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub auto_rejoin: Option<bool>,
    /// While this member is a learner, serve like a follower: linearizable reads, watches, keep-alives and forwarded
    /// writes (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub serve_as_learner: Option<bool>,
    /// Leadership moves to the healthy voter with the highest priority, from 0 to 65535. A voter with 0 is an arbiter,
    /// which leads only when no other can (default 1)
    #[arg(long, value_parser = parse_uint::<u16>, value_name = "N", help_heading = "Member")]
    pub leader_priority: Option<u16>,
    /// Automatic responses to faults to turn off, separated by commas: client_shedding, early_election,
    /// leadership_transfer, lease_handover, proposal_retry (default: none)
    #[arg(long, value_name = "ACTION,...", help_heading = "Member")]
    pub disable_actions: Option<String>,
    /// Bytes per second at which the database is read back and verified in the background. 0 disables this and the hash
    /// comparison with peers (default 4194304)
    #[arg(long, value_parser = parse_bytes::<u64>, value_name = "SIZE", help_heading = "Member")]
    pub scrub_rate: Option<u64>,
    /// Maximum number of operations in a transaction (default 128)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_txn_ops: Option<usize>,
    /// Maximum client request size (default 1572864)
    #[arg(long, value_parser = parse_bytes::<usize>, value_name = "SIZE", help_heading = "Member")]
    pub max_request_bytes: Option<usize>,
    /// Memory limit for in-flight requests and unsent responses across all client connections. Above it, requests wait
    /// (default: a quarter of the cgroup's memory limit, at most 536870912)
    #[arg(long, value_parser = parse_bytes::<usize>, value_name = "SIZE", help_heading = "Member")]
    pub max_in_flight_bytes: Option<usize>,
    /// Maximum number of concurrent streams per client connection (default 4294967295)
    #[arg(
        long,
        value_parser = parse_uint::<u32>,
        value_name = "N",
        alias = "experimental-max-concurrent-streams",
        help_heading = "Member"
    )]
    pub max_concurrent_streams: Option<u32>,
    /// Minimum interval between client keepalive pings. Clients that ping more often are disconnected (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_min_time: Option<Duration>,
    /// Idle time before a keepalive ping is sent to a client; 0 = disabled (default 2h)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_interval: Option<Duration>,
    /// Timeout for a client's response to a keepalive ping; 0 = none (default 20s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_timeout: Option<Duration>,
    /// Set SO_REUSEPORT on listeners (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub socket_reuse_port: Option<bool>,
    /// Set SO_REUSEADDR on listeners (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub socket_reuse_address: Option<bool>,

    /// Comma-separated peer URLs to advertise to the cluster (default http://localhost:2380)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Clustering")]
    pub initial_advertise_peer_urls: Option<UrlList>,
    /// Initial cluster membership for bootstrapping: name=url,name=url2,... (default
    /// ${name}=${initial-advertise-peer-urls})
    #[arg(long, value_name = "MEMBERS", help_heading = "Clustering")]
    pub initial_cluster: Option<String>,
    /// Whether to bootstrap a cluster or join one: new or existing (default new)
    #[arg(long, value_parser = cluster_is_new, value_name = "STATE", help_heading = "Clustering")]
    pub initial_cluster_state: Option<bool>,
    /// Token that makes a new cluster's ID and member IDs unique (default etcd-cluster)
    #[arg(long, value_name = "TOKEN", help_heading = "Clustering")]
    pub initial_cluster_token: Option<String>,
    /// Comma-separated client URLs to advertise to clients and peers (default http://localhost:2379)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Clustering")]
    pub advertise_client_urls: Option<UrlList>,
    /// Reject membership changes that would cause quorum loss (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Clustering")]
    pub strict_reconfig_check: Option<bool>,
    /// Enable Raft pre-vote, which keeps a rejoining member from disrupting the leader (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Clustering")]
    pub pre_vote: Option<bool>,
    /// Maximum number of learners in the cluster (default 1)
    #[arg(
        long,
        value_parser = parse_count,
        value_name = "N",
        alias = "experimental-max-learners",
        help_heading = "Clustering"
    )]
    pub max_learners: Option<usize>,
    /// Unit of --auto-compaction-retention: periodic (time) or revision (default periodic)
    #[arg(long, value_name = "MODE", help_heading = "Clustering")]
    pub auto_compaction_mode: Option<String>,
    /// History retained by auto-compaction: a duration (hours if no unit is given) or a number of revisions; 0 =
    /// disabled (default 0)
    #[arg(long, value_name = "HISTORY", help_heading = "Clustering")]
    pub auto_compaction_retention: Option<String>,

    /// TLS server certificate (PEM) for client connections
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub cert_file: Option<String>,
    /// Private key (PEM) for --cert-file
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub key_file: Option<String>,
    /// Client certificate (PEM) that etcd uses to connect to itself. Accepted for compatibility
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_cert_file: Option<String>,
    /// Private key (PEM) for --client-cert-file
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_key_file: Option<String>,
    /// Require client certificates (mTLS) and use their common name (CN) as the user name (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub client_cert_auth: Option<bool>,
    /// CA bundle (PEM) for verifying client certificates
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub trusted_ca_file: Option<String>,
    /// Certificate revocation list (PEM or DER) for client certificates
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_crl_file: Option<String>,
    /// Comma-separated host names, one of which a client certificate must match
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub client_cert_allowed_hostname: Option<String>,
    /// Use a generated self-signed certificate for client connections (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub auto_tls: Option<bool>,
    /// TLS certificate (PEM) for peer connections
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_cert_file: Option<String>,
    /// Private key (PEM) for --peer-cert-file
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_key_file: Option<String>,
    /// TLS certificate (PEM) for outgoing peer connections (default: --peer-cert-file)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_client_cert_file: Option<String>,
    /// Private key (PEM) for --peer-client-cert-file
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_client_key_file: Option<String>,
    /// Require client certificates (mTLS) on incoming peer connections (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_client_cert_auth: Option<bool>,
    /// CA bundle (PEM) for verifying peer certificates
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_trusted_ca_file: Option<String>,
    /// Certificate revocation list (PEM or DER) for peer certificates
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_crl_file: Option<String>,
    /// Comma-separated common names (CN) allowed in peer certificates
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub peer_cert_allowed_cn: Option<String>,
    /// Comma-separated host names, one of which a peer certificate must match
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub peer_cert_allowed_hostname: Option<String>,
    /// Skip checking a peer's source address against its certificate's subject alternative names (default false)
    #[arg(long, value_name = "BOOL", alias = "experimental-peer-skip-client-san-verification", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_skip_client_san_verification: Option<bool>,
    /// Auth token type: simple, or jwt,sign-method=..,pub-key=..,priv-key=..,ttl=.. (default simple)
    #[arg(long, value_name = "KIND", help_heading = "Security")]
    pub auth_token: Option<String>,
    /// Seconds of inactivity before a simple auth token expires (default 300)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "SECONDS", help_heading = "Security")]
    pub auth_token_ttl: Option<u64>,
    /// bcrypt cost factor for password hashing, from 4 to 31 (default 10)
    #[arg(long, value_parser = parse_uint::<u32>, value_name = "COST", help_heading = "Security")]
    pub bcrypt_cost: Option<u32>,
    /// Use a generated self-signed certificate for peer connections (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_auto_tls: Option<bool>,
    /// Minimum TLS version: TLS1.2 or TLS1.3 (default TLS1.2)
    #[arg(long, value_name = "VERSION", help_heading = "Security")]
    pub tls_min_version: Option<String>,
    /// Maximum TLS version: TLS1.2 or TLS1.3 (default TLS1.3)
    #[arg(long, value_name = "VERSION", help_heading = "Security")]
    pub tls_max_version: Option<String>,
    /// Comma-separated TLS 1.2 cipher suites, using Go's names (default: AEAD suites with forward secrecy)
    #[arg(long, value_name = "SUITES", help_heading = "Security")]
    pub cipher_suites: Option<String>,
    /// Validity period of generated self-signed certificates, in years (default 1)
    #[arg(long, value_parser = parse_uint::<u32>, value_name = "YEARS", help_heading = "Security")]
    pub self_signed_cert_validity: Option<u32>,

    /// Log level: debug, info, warn, error, panic or fatal (default info)
    #[arg(long, value_name = "LEVEL", help_heading = "Logging and metrics")]
    pub log_level: Option<String>,
    /// Comma-separated log destinations: default, stderr, stdout, systemd/journal or file paths (default: stderr)
    #[arg(
        long,
        value_name = "OUTPUTS",
        alias = "log-output",
        help_heading = "Logging and metrics"
    )]
    pub log_outputs: Option<String>,
    /// Rotate the log file specified in --log-outputs (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Logging and metrics")]
    pub enable_log_rotation: Option<bool>,
    /// Log rotation settings as JSON: maxsize (MiB), maxage (days), maxbackups, localtime, compress
    #[arg(long, value_name = "JSON", help_heading = "Logging and metrics")]
    pub log_rotation_config_json: Option<String>,
    /// Enable debug logging
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true, help_heading = "Logging and metrics")]
    pub debug: Option<bool>,
    /// Log format: json or console (default json)
    #[arg(long, value_name = "FORMAT", help_heading = "Logging and metrics")]
    pub log_format: Option<String>,
    /// Logger name, accepted for compatibility. Logs always use zap's format
    #[arg(long, value_name = "LOGGER", help_heading = "Logging and metrics")]
    pub logger: Option<String>,
    /// Metrics detail: basic, or extensive to add per-RPC latency histograms (default basic)
    #[arg(long, value_name = "SET", help_heading = "Logging and metrics")]
    pub metrics: Option<String>,
    /// Additional URLs that serve only /metrics and the health endpoints
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Logging and metrics")]
    pub listen_metrics_urls: Option<UrlList>,
    /// Export traces of gRPC requests to an OpenTelemetry collector (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", alias = "experimental-enable-distributed-tracing", help_heading = "Logging and metrics")]
    pub enable_distributed_tracing: Option<bool>,
    /// OTLP/gRPC address of the trace collector (default localhost:4317)
    #[arg(
        long,
        value_name = "HOST:PORT",
        alias = "experimental-distributed-tracing-address",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_address: Option<String>,
    /// Service name reported in traces (default etcd)
    #[arg(
        long,
        value_name = "NAME",
        alias = "experimental-distributed-tracing-service-name",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_service_name: Option<String>,
    /// Instance ID reported in traces; must be unique per member (default: none)
    #[arg(
        long,
        value_name = "ID",
        alias = "experimental-distributed-tracing-instance-id",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_instance_id: Option<String>,
    /// Requests sampled per million, in addition to those the client already traces (default 0)
    #[arg(long, value_name = "N", value_parser = parse_int, alias = "experimental-distributed-tracing-sampling-rate", help_heading = "Logging and metrics")]
    pub distributed_tracing_sampling_rate: Option<i64>,
    /// Log a warning for unary requests slower than this (default 300ms)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-warning-unary-request-duration", help_heading = "Logging and metrics")]
    pub warning_unary_request_duration: Option<Duration>,
    /// Log and count requests that take longer than this to apply (default 100ms)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-warning-apply-duration", help_heading = "Logging and metrics")]
    pub warning_apply_duration: Option<Duration>,

    /// Interval between progress notifications on idle watches (default 10m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-watch-progress-notify-interval", help_heading = "Features")]
    pub watch_progress_notify_interval: Option<Duration>,
    /// Maximum number of revisions deleted per compaction batch; 0 = 1000 (default 0)
    #[arg(
        long,
        value_parser = parse_count,
        value_name = "N",
        alias = "experimental-compaction-batch-limit",
        help_heading = "Features"
    )]
    pub compaction_batch_limit: Option<usize>,
    /// Minimum pause between compaction batches; 0 = adapt to the write load, or 10ms if --compaction-batch-limit is set (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-compaction-sleep-interval", help_heading = "Features")]
    pub compaction_sleep_interval: Option<Duration>,
    /// Comma-separated etcd 3.6 and 3.7 feature gates: Name=true,Name=false
    #[arg(long, value_parser = check_gates, value_name = "GATES", help_heading = "Features")]
    pub feature_gates: Option<String>,
    /// Check for corruption by comparing hashes with peers before serving clients (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub experimental_initial_corrupt_check: Option<bool>,
    /// Interval between the leader's checks for a completed cluster downgrade; 0 = disabled (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-downgrade-check-time", help_heading = "Features")]
    pub downgrade_check_time: Option<Duration>,
    /// Interval between the leader's cluster-wide corruption checks; 0 = disabled (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-corrupt-check-time", help_heading = "Features")]
    pub corrupt_check_time: Option<Duration>,
    /// Have the leader check for corruption by comparing the members' compaction hashes (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub experimental_compact_hash_check_enabled: Option<bool>,
    /// Interval between compaction hash checks (default 1m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-compact-hash-check-time", help_heading = "Features")]
    pub compact_hash_check_time: Option<Duration>,
    /// Replicate remaining lease TTLs so that leader changes do not reset them (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub experimental_enable_lease_checkpoint: Option<bool>,
    /// Persist lease checkpoints across restarts (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub experimental_enable_lease_checkpoint_persist: Option<bool>,
    /// Report NOT_SERVING from the gRPC health service during defragmentation (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub experimental_stop_grpc_service_on_defrag: Option<bool>,
    /// Accepted for compatibility; has no effect
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true, help_heading = "Features")]
    pub experimental_txn_mode_write_with_shared_buffer: Option<bool>,
    /// Comma-separated origins allowed by CORS; * = any (default *)
    #[arg(long, value_name = "ORIGINS", help_heading = "Features")]
    pub cors: Option<String>,
    /// Comma-separated Host header values allowed in plaintext HTTP requests; * = any (default *)
    #[arg(long, value_name = "HOSTS", help_heading = "Features")]
    pub host_whitelist: Option<String>,
    /// Enable the JSON gateway to the gRPC API under /v3/ (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub enable_grpc_gateway: Option<bool>,
    /// Enable the v2 API of etcd 3.5 and earlier (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub enable_v2: Option<bool>,
    /// write-only-skip-check allows an upgrade to 3.6 although v2 keys exist. etcd's other stages have no effect
    #[arg(long, value_name = "STAGE", value_parser = skips_v2_check, help_heading = "Features")]
    pub v2_deprecation: Option<bool>,
    /// Web console under /console: true (read-only), write (read-write) or false (default: read-only, on loopback
    /// listeners only)
    #[arg(long, value_name = "MODE", value_parser = ConsoleMode::from_flag, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub console: Option<ConsoleMode>,
    /// Serve CPU and heap profiles under /debug/pprof/. Implied by --log-level=debug (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Features")]
    pub enable_pprof: Option<bool>,
    /// Remove all other members and start a single-member cluster from this data directory, to recover from quorum loss
    /// (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Unsafe")]
    pub force_new_cluster: Option<bool>,
    /// Disable fsync. A power failure or OS crash can lose data (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Unsafe")]
    pub unsafe_no_fsync: Option<bool>,

    /// Limits on clients, and the audit log.
    #[command(flatten)]
    pub limits: LimitFlags,
    /// How members of a new cluster find each other.
    #[command(flatten)]
    pub discovery: DiscoveryFlags,
    /// The process as a proxy.
    #[command(flatten)]
    pub http_proxy: HttpProxyFlags,

    /// Common names that clients' certificates may have: a key of the configuration file without a flag.
    #[arg(skip)]
    pub client_cert_allowed_cn: Option<String>,
    /// Do not compare the addresses in a client's certificate with where it connects from: the same.
    #[arg(skip)]
    pub client_skip_client_san_verification: Option<bool>,
    /// Names of the settings that came from a variable or a file. Unlike flags, these can outlive the etcd release
    /// that read them, because etcd ignores unknown variables and keys.
    #[arg(skip)]
    pub inherited: BTreeSet<String>,
    /// Whether the settings came from a configuration file.
    #[arg(skip)]
    pub from_file: bool,
    /// The error for an unsupported v2 option. It only applies if the v2 API is enabled.
    #[arg(skip)]
    pub unsupported: Option<ConfigError>,
}

impl Flags {
    /// Reads `--name=value` and the like.
    pub(crate) fn read(args: &[String]) -> Result<Self, clap::Error> {
        let matches = Self::command()
            .no_binary_name(true)
            .try_get_matches_from(args)?;
        Self::from_arg_matches(&matches)
    }
}
