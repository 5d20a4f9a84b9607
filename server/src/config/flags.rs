//! The flags this version honours, as clap reads them.
//!
//! Everything is optional here: whether a flag was given matters for defaults that depend on another
//! flag. Defaults and checks are in `build.rs`. Old names are aliases, so that a flag keeps one field.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser};

use super::choices::{ConsoleMode, cluster_is_new};
use super::compat::CompatVersion;
use super::discovery::DiscoveryFlags;
use super::error::ConfigError;
use super::gates::check_gates;
use super::http_proxy::HttpProxyFlags;
use super::url::UrlList;
use super::values::{parse_bool, parse_count, parse_duration, parse_int, parse_uint};

/// Raw values of the command line and the environment.
#[derive(Parser, Debug, Default)]
#[command(
    name = "varve",
    about = "An etcd-compatible replicated key-value store",
    long_about = "An etcd-compatible replicated key-value store.\n\nEvery flag is also read from the \
                  environment: ETCD_ and its name in upper case, dashes as underscores (ETCD_DATA_DIR). \
                  Giving a flag while its variable is present is an error, as in etcd. \
                  Flags may start with one dash or two.",
    disable_version_flag = true,
    args_override_self = true,
    max_term_width = 110,
    next_line_help = true
)]
pub(crate) struct Flags {
    /// Print the version and exit
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub version: Option<bool>,

    /// Configuration file (YAML or JSON, etcd's keys); flags and variables then have no effect
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<String>,

    /// Declare to be this etcd release: 3.4, 3.5, 3.6 or 3.7 (default: that of the data directory or of the cluster
    /// joined; 3.7 for a new cluster, 3.4 with --enable-v2)
    #[arg(long, value_name = "VERSION", value_parser = CompatVersion::from_flag, help_heading = "Member")]
    pub compat_version: Option<CompatVersion>,
    /// Storage engine: btree (etcd's own file format) or lsm (for many gibibytes); the default is what the data
    /// directory has, btree for a new one
    #[arg(long, value_name = "ENGINE", help_heading = "Member")]
    pub backend: Option<String>,

    /// Human-readable name of this member (default "default")
    #[arg(long, help_heading = "Member")]
    pub name: Option<String>,
    /// Data directory (default ${name}.etcd)
    #[arg(long, value_name = "DIR", help_heading = "Member")]
    pub data_dir: Option<String>,
    /// Separate directory for the write-ahead log (default: inside the data directory)
    #[arg(long, value_name = "DIR", help_heading = "Member")]
    pub wal_dir: Option<String>,
    /// Applied entries between raft snapshots (default 10000; 100000 with --compat-version 3.4 or 3.5)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "N", help_heading = "Member")]
    pub snapshot_count: Option<u64>,
    /// Entries kept in the log for slow followers after a snapshot (default 5000)
    #[arg(
        long,
        value_parser = parse_uint::<u64>,
        value_name = "N",
        alias = "experimental-snapshot-catchup-entries",
        help_heading = "Member"
    )]
    pub snapshot_catchup_entries: Option<u64>,
    /// Milliseconds between two heartbeats (default 100)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "MS", help_heading = "Member")]
    pub heartbeat_interval: Option<u64>,
    /// Milliseconds without a heartbeat until an election (default 1000)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "MS", help_heading = "Member")]
    pub election_timeout: Option<u64>,
    /// Advance the first election's ticks at start (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub initial_election_tick_advance: Option<bool>,
    /// URLs to listen on for peers (default http://localhost:2380)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_peer_urls: Option<UrlList>,
    /// URLs to listen on for clients (default http://localhost:2379)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_client_urls: Option<UrlList>,
    /// URLs to serve clients' HTTP on; the others then serve gRPC alone
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Member")]
    pub listen_client_http_urls: Option<UrlList>,
    /// Time that a read on a connection between members may wait, at least 5s (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub raft_read_timeout: Option<Duration>,
    /// The same for a write (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub raft_write_timeout: Option<Duration>,
    /// WAL files kept, 0 = all (default 5)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_wals: Option<usize>,
    /// Snapshot files kept, 0 = all (default 5)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_snapshots: Option<usize>,
    /// Bytes the backend may take before writes are refused; 0 = 2 GiB, negative = no limit (default 0)
    #[arg(long, value_parser = parse_int, value_name = "BYTES", help_heading = "Member")]
    pub quota_backend_bytes: Option<i64>,
    /// In-memory shape of the btree engine's free page list: map or array (default map)
    #[arg(
        long,
        value_name = "TYPE",
        alias = "experimental-backend-bbolt-freelist-type",
        help_heading = "Member"
    )]
    pub backend_bbolt_freelist_type: Option<String>,
    /// Longest time until a backend commit; 0 = 100ms (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub backend_batch_interval: Option<Duration>,
    /// Operations until a backend commit; 0 = 10000 (default 0)
    #[arg(long, value_parser = parse_count, value_name = "N", help_heading = "Member")]
    pub backend_batch_limit: Option<usize>,
    /// Keep the database in memory, so that no read waits for the disk (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", alias = "experimental-memory-mlock", help_heading = "Member")]
    pub memory_mlock: Option<bool>,
    /// Give unused space of the database back at start if it is this many MiB, 0 = never (default 0)
    #[arg(
        long,
        value_parser = parse_uint::<u64>,
        value_name = "MIB",
        alias = "experimental-bootstrap-defrag-threshold-megabytes",
        help_heading = "Member"
    )]
    pub bootstrap_defrag_threshold_megabytes: Option<u64>,
    /// Archive everything that this member applies, so that varveutl restore brings back any moment: in a directory that
    /// exists, file:///DIR, or a bucket, s3://BUCKET/PREFIX, gs://... or az://... (access: variables AWS_*, GOOGLE_*,
    /// AZURE_*). A cluster of one whose data directory is gone begins with what is there
    #[arg(long, value_name = "URL", help_heading = "Member")]
    pub archive: Option<String>,
    /// How much the loss of this member's disk may cost (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub archive_lag: Option<Duration>,
    /// How far back every moment can be restored; older files are removed (default 168h)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub archive_keep: Option<Duration>,
    /// Size beyond which the archive's oldest files are removed earlier; the newest database stays (default 0 = none)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "BYTES", help_heading = "Member")]
    pub archive_max_bytes: Option<u64>,
    /// Operations allowed in a transaction (default 128)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "N", help_heading = "Member")]
    pub max_txn_ops: Option<usize>,
    /// Largest client request (default 1572864)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "BYTES", help_heading = "Member")]
    pub max_request_bytes: Option<usize>,
    /// Memory for requests being read and answers that clients have not taken, over all connections; beyond it
    /// calls wait (default 536870912)
    #[arg(long, value_parser = parse_uint::<usize>, value_name = "BYTES", help_heading = "Member")]
    pub max_in_flight_bytes: Option<usize>,
    /// Streams a client may open at once on a connection (default 4294967295)
    #[arg(
        long,
        value_parser = parse_uint::<u32>,
        value_name = "N",
        alias = "experimental-max-concurrent-streams",
        help_heading = "Member"
    )]
    pub max_concurrent_streams: Option<u32>,
    /// Least time between two pings of a client; one that pings more often is cut off (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_min_time: Option<Duration>,
    /// Idle time until the server pings a client, 0 = never (default 2h)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_interval: Option<Duration>,
    /// Time to wait for the answer to such a ping, 0 = no limit (default 20s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = "Member")]
    pub grpc_keepalive_timeout: Option<Duration>,
    /// Set SO_REUSEPORT on listeners (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub socket_reuse_port: Option<bool>,
    /// Set SO_REUSEADDR on listeners (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Member")]
    pub socket_reuse_address: Option<bool>,

    /// Peer URLs told to the other members (default http://localhost:2380)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Clustering")]
    pub initial_advertise_peer_urls: Option<UrlList>,
    /// Members of a new cluster: name=url,name=url2,... (default ${name}=${initial-advertise-peer-urls})
    #[arg(long, value_name = "MEMBERS", help_heading = "Clustering")]
    pub initial_cluster: Option<String>,
    /// new or existing (default new)
    #[arg(long, value_parser = cluster_is_new, value_name = "STATE", help_heading = "Clustering")]
    pub initial_cluster_state: Option<bool>,
    /// Mixed into the ids of a new cluster and its members (default etcd-cluster)
    #[arg(long, value_name = "TOKEN", help_heading = "Clustering")]
    pub initial_cluster_token: Option<String>,
    /// Client URLs told to clients and members (default http://localhost:2379)
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Clustering")]
    pub advertise_client_urls: Option<UrlList>,
    /// Refuse membership changes that would lose quorum (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Clustering")]
    pub strict_reconfig_check: Option<bool>,
    /// Ask for votes before an election (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Clustering")]
    pub pre_vote: Option<bool>,
    /// Learners the cluster may have (default 1)
    #[arg(
        long,
        value_parser = parse_count,
        value_name = "N",
        alias = "experimental-max-learners",
        help_heading = "Clustering"
    )]
    pub max_learners: Option<usize>,
    /// periodic or revision (default periodic)
    #[arg(long, value_name = "MODE", help_heading = "Clustering")]
    pub auto_compaction_mode: Option<String>,
    /// History kept by automatic compaction: a duration (hours without a unit) or a number of revisions; 0 = off (default 0)
    #[arg(long, value_name = "HISTORY", help_heading = "Clustering")]
    pub auto_compaction_retention: Option<String>,

    /// Certificate (PEM) shown to clients
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub cert_file: Option<String>,
    /// Its key (PEM)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub key_file: Option<String>,
    /// Certificate (PEM) for calls of this member to itself; checked, and not needed here
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_cert_file: Option<String>,
    /// Its key (PEM)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_key_file: Option<String>,
    /// Demand a certificate of clients, and know them by its common name (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub client_cert_auth: Option<bool>,
    /// Authorities (PEM) that clients' certificates must come from
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub trusted_ca_file: Option<String>,
    /// Revoked certificates of clients (PEM or DER)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub client_crl_file: Option<String>,
    /// Host names of which clients' certificates must have one
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub client_cert_allowed_hostname: Option<String>,
    /// Speak TLS to clients with a certificate made at start (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub auto_tls: Option<bool>,
    /// Certificate (PEM) shown to other members
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_cert_file: Option<String>,
    /// Its key (PEM)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_key_file: Option<String>,
    /// Certificate (PEM) to dial other members with, if it is another
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_client_cert_file: Option<String>,
    /// Its key (PEM)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_client_key_file: Option<String>,
    /// Demand a certificate of members that connect (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_client_cert_auth: Option<bool>,
    /// Authorities (PEM) that members' certificates must come from
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_trusted_ca_file: Option<String>,
    /// Revoked certificates of members (PEM or DER)
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    pub peer_crl_file: Option<String>,
    /// Common names that members' certificates may have
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub peer_cert_allowed_cn: Option<String>,
    /// Host names of which members' certificates must have one
    #[arg(long, value_name = "NAMES", help_heading = "Security")]
    pub peer_cert_allowed_hostname: Option<String>,
    /// Do not compare the addresses in a member's certificate with where it connects from (default false)
    #[arg(long, value_name = "BOOL", alias = "experimental-peer-skip-client-san-verification", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_skip_client_san_verification: Option<bool>,
    /// What users get for name and password: simple, or jwt,sign-method=..,pub-key=..,priv-key=..,ttl=.. (default simple)
    #[arg(long, value_name = "KIND", help_heading = "Security")]
    pub auth_token: Option<String>,
    /// Seconds a simple token lives after its last use (default 300)
    #[arg(long, value_parser = parse_uint::<u64>, value_name = "SECONDS", help_heading = "Security")]
    pub auth_token_ttl: Option<u64>,
    /// Work that a password's hash is, 4 to 31 (default 10)
    #[arg(long, value_parser = parse_uint::<u32>, value_name = "COST", help_heading = "Security")]
    pub bcrypt_cost: Option<u32>,
    /// Speak TLS to other members with a certificate made at start (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Security")]
    pub peer_auto_tls: Option<bool>,
    /// Least TLS version: TLS1.2 or TLS1.3 (default TLS1.2)
    #[arg(long, value_name = "VERSION", help_heading = "Security")]
    pub tls_min_version: Option<String>,
    /// Greatest TLS version (default TLS1.3)
    #[arg(long, value_name = "VERSION", help_heading = "Security")]
    pub tls_max_version: Option<String>,
    /// What TLS 1.2 may use, by Go's names (default: what has forward secrecy and authenticated encryption)
    #[arg(long, value_name = "SUITES", help_heading = "Security")]
    pub cipher_suites: Option<String>,
    /// Years that certificates made at start are valid (default 1)
    #[arg(long, value_parser = parse_uint::<u32>, value_name = "YEARS", help_heading = "Security")]
    pub self_signed_cert_validity: Option<u32>,

    /// debug, info, warn, error, panic or fatal (default info)
    #[arg(long, value_name = "LEVEL", help_heading = "Logging and metrics")]
    pub log_level: Option<String>,
    /// default, stderr, stdout, systemd/journal or files, separated by commas (default: stderr)
    #[arg(
        long,
        value_name = "OUTPUTS",
        alias = "log-output",
        help_heading = "Logging and metrics"
    )]
    pub log_outputs: Option<String>,
    /// Begin a new log file when one is full (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Logging and metrics")]
    pub enable_log_rotation: Option<bool>,
    /// When, and what becomes of the old ones, as JSON: maxsize (MiB), maxage (days), maxbackups, localtime, compress
    #[arg(long, value_name = "JSON", help_heading = "Logging and metrics")]
    pub log_rotation_config_json: Option<String>,
    /// The same as --log-level=debug
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true, help_heading = "Logging and metrics")]
    pub debug: Option<bool>,
    /// json or console (default json)
    #[arg(long, value_name = "FORMAT", help_heading = "Logging and metrics")]
    pub log_format: Option<String>,
    /// zap: the shape of log lines (the only one)
    #[arg(long, value_name = "LOGGER", help_heading = "Logging and metrics")]
    pub logger: Option<String>,
    /// basic, or extensive to add latency histograms per RPC (default basic)
    #[arg(long, value_name = "SET", help_heading = "Logging and metrics")]
    pub metrics: Option<String>,
    /// Further URLs that serve /metrics and the health checks only
    #[arg(long, value_parser = UrlList::from_flag, value_name = "URLS", help_heading = "Logging and metrics")]
    pub listen_metrics_urls: Option<UrlList>,
    /// Tell an OpenTelemetry collector of every gRPC call (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", alias = "experimental-enable-distributed-tracing", help_heading = "Logging and metrics")]
    pub enable_distributed_tracing: Option<bool>,
    /// Where the collector takes OTLP over gRPC (default localhost:4317)
    #[arg(
        long,
        value_name = "HOST:PORT",
        alias = "experimental-distributed-tracing-address",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_address: Option<String>,
    /// Name of the service there (default etcd)
    #[arg(
        long,
        value_name = "NAME",
        alias = "experimental-distributed-tracing-service-name",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_service_name: Option<String>,
    /// Name of this member there; must be unique (default: none)
    #[arg(
        long,
        value_name = "ID",
        alias = "experimental-distributed-tracing-instance-id",
        help_heading = "Logging and metrics"
    )]
    pub distributed_tracing_instance_id: Option<String>,
    /// Calls told of in a million, beside those whose client is traced (default 0)
    #[arg(long, value_name = "N", value_parser = parse_int, alias = "experimental-distributed-tracing-sampling-rate", help_heading = "Logging and metrics")]
    pub distributed_tracing_sampling_rate: Option<i64>,
    /// Unary requests that take longer are logged (default 300ms)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-warning-unary-request-duration", help_heading = "Logging and metrics")]
    pub warning_unary_request_duration: Option<Duration>,
    /// Applies that take longer are logged and counted (default 100ms)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-warning-apply-duration", help_heading = "Logging and metrics")]
    pub warning_apply_duration: Option<Duration>,

    /// Interval of progress answers on idle watches (default 10m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-watch-progress-notify-interval", help_heading = "Behaviour")]
    pub watch_progress_notify_interval: Option<Duration>,
    /// Revisions removed per step of a compaction; 0 = 1000 (default 0)
    #[arg(
        long,
        value_parser = parse_count,
        value_name = "N",
        alias = "experimental-compaction-batch-limit",
        help_heading = "Behaviour"
    )]
    pub compaction_batch_limit: Option<usize>,
    /// Pause between two steps of a compaction; 0 = 10ms (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-compaction-sleep-interval", help_heading = "Behaviour")]
    pub compaction_sleep_interval: Option<Duration>,
    /// Features to switch, as Name=true,Name=false: those of etcd 3.6 and 3.7
    #[arg(long, value_parser = check_gates, value_name = "GATES", help_heading = "Behaviour")]
    pub feature_gates: Option<String>,
    /// Compare this member's content with its peers' before serving (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub experimental_initial_corrupt_check: Option<bool>,
    /// Interval at which the leader looks whether a downgrade of the cluster is complete; 0 = never (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-downgrade-check-time", help_heading = "Behaviour")]
    pub downgrade_check_time: Option<Duration>,
    /// Interval at which the leader compares the members' contents; 0 = never (default 0)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-corrupt-check-time", help_heading = "Behaviour")]
    pub corrupt_check_time: Option<Duration>,
    /// Let the leader compare the hashes that compactions leave (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub experimental_compact_hash_check_enabled: Option<bool>,
    /// Interval of that comparison (default 1m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, alias = "experimental-compact-hash-check-time", help_heading = "Behaviour")]
    pub compact_hash_check_time: Option<Duration>,
    /// Let the leader tell the members how long leases have left (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub experimental_enable_lease_checkpoint: Option<bool>,
    /// Keep what it told across restarts (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub experimental_enable_lease_checkpoint_persist: Option<bool>,
    /// Say by gRPC's health service that the member does not serve while it defragments (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub experimental_stop_grpc_service_on_defrag: Option<bool>,
    /// Concerns etcd's own program
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true, help_heading = "Behaviour")]
    pub experimental_txn_mode_write_with_shared_buffer: Option<bool>,
    /// Origins allowed to read answers in a browser, * = any (default *)
    #[arg(long, value_name = "ORIGINS", help_heading = "Behaviour")]
    pub cors: Option<String>,
    /// Host names accepted in plain HTTP requests, * = any (default *)
    #[arg(long, value_name = "HOSTS", help_heading = "Behaviour")]
    pub host_whitelist: Option<String>,
    /// Serve the gRPC services as JSON under /v3/, too (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub enable_grpc_gateway: Option<bool>,
    /// Serve the v2 API, too, which etcd had up to 3.5 (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub enable_v2: Option<bool>,
    /// Serve a console for browsers under /console: true shows things, write lets it change them, false is off
    /// (default: true for connections to loopback listeners)
    #[arg(long, value_name = "MODE", value_parser = ConsoleMode::from_flag, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub console: Option<ConsoleMode>,
    /// Give out profiles under /debug/pprof/, as --log-level=debug does, too (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Behaviour")]
    pub enable_pprof: Option<bool>,
    /// Make a cluster of this member alone out of its data directory (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Unsafe")]
    pub force_new_cluster: Option<bool>,
    /// Do not sync writes to disk. Data is lost when the machine stops (default false)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Unsafe")]
    pub unsafe_no_fsync: Option<bool>,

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
