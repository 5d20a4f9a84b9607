//! The declaration of every setting, in the order of the help. See `declare.rs` for the syntax.

use std::time::Duration;

use varve_client::Secret;
use varve_machine::CompatVersion;
use varve_syntax::Url;

use crate::choices::{ConsoleMode, ProxyMode, cluster_is_new, parse_fallback, skips_v2_check};
use crate::declare::{Declaration, settings};
use crate::gates::check_gates;
use crate::pairs::Pairs;
use crate::size::{parse_bytes, parse_signed_bytes, parse_size};
use crate::syntax::{
    BOOL, CONSOLE_MODE, COUNT, DAYS, DURATION, FILE_COUNT, INT, MIN_AGE, QUOTAS, RATES, URLS,
    comma_separated, list, parsed, size, text, uint,
};

settings! {
    "" {
        /// Print the version and exit
        version: bool, BOOL, no_key();
        /// Path to an etcd configuration file (YAML or JSON). If set, etcd's other flags and their environment
        /// variables are ignored, and one that asks for a protection that the file lacks is an error. Varve-only flags
        /// and their variables still apply
        config_file: String, text("FILE"), no_key();
    }

    "Member" {
        /// etcd version to report and emulate: 3.4, 3.5, 3.6 or 3.7 (default: the version of the data directory or
        /// existing cluster; for a new cluster, 3.7, or 3.4 with --enable-v2)
        compat_version: CompatVersion, parsed("VERSION", CompatVersion::from_flag), varve_only();
        /// Storage engine: btree (etcd's file format) or lsm (compresses large values, and writes less to the disk)
        /// (default: detected from the data directory; btree for a new one)
        backend: String, text("ENGINE"), varve_only();
        /// Human-readable name of this member (default "default")
        name: String = "default", text("NAME"), empty_is_a_value();
        /// Data directory (default ${name}.etcd)
        data_dir: String, text("DIR");
        /// Dedicated directory for the write-ahead log (WAL) (default: inside the data directory)
        wal_dir: String, text("DIR");
        /// Number of applied entries that triggers a Raft snapshot (default 10000; 100000 with --compat-version 3.4 or
        /// 3.5). 120 MiB of entries also trigger one
        snapshot_count: u64, uint("N");
        /// Number of Raft entries retained after a snapshot so that slow followers can catch up, within the WAL's
        /// size limit
        snapshot_catchup_entries: u64 = "5000", uint("N"),
            was_experimental(), alias_key(Some("experimental-snapshot-catch-up-entries"));
        /// Heartbeat interval in milliseconds
        heartbeat_interval: u64 = "100", uint("MS");
        /// Election timeout in milliseconds
        election_timeout: u64 = "1000", uint("MS");
        /// Shorten the first election timeout after startup
        initial_election_tick_advance: bool = "true", BOOL;
        /// Comma-separated URLs to listen on for peer traffic
        listen_peer_urls: Vec<Url> = "http://localhost:2380", URLS;
        /// Comma-separated URLs to listen on for client traffic
        listen_client_urls: Vec<Url> = "http://localhost:2379", URLS;
        /// Listen for clients on port 2379 of all addresses, with https if any client TLS flag is set. It has no effect with
        /// --listen-client-urls or --certs-dir, or as a flag beside --config-file. This is the container image's default command
        default_listen_all: bool = "false", BOOL, varve_only();
        /// Comma-separated URLs to listen on for HTTP client traffic. If set, --listen-client-urls serves only gRPC and
        /// the /varve/ reports
        listen_client_http_urls: Vec<Url>, URLS;
        /// Read timeout for peer connections, at least 5s
        raft_read_timeout: Duration = "5s", DURATION, no_key(), applies_with_file();
        /// Write timeout for peer connections, at least 5s
        raft_write_timeout: Duration = "5s", DURATION, no_key(), applies_with_file();
        /// Maximum number of WAL files to retain; 0 = unlimited
        max_wals: usize = "5", uint("N");
        /// Maximum number of snapshot files to retain; 0 = unlimited
        max_snapshots: usize = "5", uint("N");
        /// Database size that raises the NOSPACE alarm and blocks writes, in bytes or with a unit (8GiB); 0 = 2 GiB,
        /// negative = unlimited
        quota_backend_bytes: i64 = "0", size(parse_signed_bytes);
        /// Freelist type of the btree engine: map or array
        backend_bbolt_freelist_type: String = "map", text("TYPE"), was_experimental();
        /// Maximum delay before a backend commit; 0 = 100ms
        backend_batch_interval: Duration = "0", DURATION;
        /// Maximum number of operations before a backend commit; 0 = 10000
        backend_batch_limit: usize = "0", COUNT;
        /// Lock the database in memory so that reads never wait for the disk
        memory_mlock: bool = "false", BOOL, was_experimental();
        /// Defragment at startup if that would reclaim at least this many MiB; 0 = disabled
        bootstrap_defrag_threshold_megabytes: u64 = "0", uint("MIB"), was_experimental();
        /// Continuously archive writes for point-in-time recovery with varve recover. Use an existing directory
        /// (file:///DIR) or a bucket (s3://BUCKET/PREFIX, gs://... or az://...; credentials come from AWS_*, GOOGLE_*
        /// or AZURE_* variables). A single-member cluster that has lost its data directory restores from the archive at
        /// startup
        archive: String, text("URL"), varve_only();
        /// Maximum delay before a write is archived, which is the recovery point objective
        archive_lag: Duration = "5s", DURATION, varve_only();
        /// Retention period for point-in-time recovery, such as 36h or 30d; older archive files are deleted
        archive_keep: Duration = "7d", DAYS, varve_only();
        /// Archive size above which the oldest files are deleted early. The newest base snapshot is always kept; 0 =
        /// unlimited
        archive_max_bytes: u64 = "0", size(parse_bytes), varve_only();
        /// Encrypt the archive with the first age secret key in this file (see varveutl archive keygen). Without it,
        /// the archive contains all keys, values and password hashes in plain text, and the member does not write to an
        /// archive that is already encrypted
        archive_key_file: String, text("FILE"), varve_only();
        /// Rebuild a corrupt database from a Varve peer, the WAL or the archive
        auto_repair: bool = "true", BOOL, varve_only();
        /// After losing the WAL or the data directory, replace this member with a learner that has a new ID, and
        /// promote it. A new cluster then starts only once all its members are up
        auto_rejoin: bool = "false", BOOL, varve_only();
        /// While this member is a learner, serve like a follower: linearizable reads, watches, keep-alives and
        /// forwarded writes
        serve_as_learner: bool = "false", BOOL, varve_only();
        /// Leadership moves to the healthy voter with the highest priority, from 0 to 65535. A voter with 0 is an
        /// arbiter, which leads only when no other can
        leader_priority: u16 = "1", uint("N"), varve_only();
        /// Automatic responses to faults to turn off, separated by commas: archive_restore, client_shedding,
        /// early_election, leadership_transfer, lease_handover, proposal_retry, restore_check (default: none)
        disable_actions: String, list("ACTION,..."), varve_only();
        /// Bytes per second at which the database is read back and verified in the background. 0 disables this and the
        /// hash comparison with peers
        scrub_rate: u64 = "4194304", size(parse_bytes), varve_only();
        /// Pause between two passes of the scrub, at least 1s. The first pass follows the start
        scrub_interval: Duration = "8h", DURATION, varve_only();
        /// Maximum number of operations in a transaction
        max_txn_ops: usize = "128", uint("N");
        /// Maximum client request size
        max_request_bytes: usize = "1572864", size(parse_bytes);
        /// Memory limit for in-flight requests and unsent responses across all client connections. Above it, requests
        /// wait (default: a quarter of the cgroup's memory limit, at most 536870912)
        max_in_flight_bytes: usize, size(parse_bytes), varve_only();
        /// Maximum number of concurrent streams per client connection; 0 or 4294967295 = 131072
        max_concurrent_streams: u32 = "4294967295", uint("N"), was_experimental(), alias_key(None);
        /// Minimum interval between client keepalive pings. Clients without TLS that ping more often are disconnected
        grpc_keepalive_min_time: Duration = "5s", DURATION;
        /// Idle time before a keepalive ping is sent to a client; 0 = disabled
        grpc_keepalive_interval: Duration = "2h", DURATION;
        /// Timeout for a client's response to a keepalive ping; 0 = none
        grpc_keepalive_timeout: Duration = "20s", DURATION;
        /// Set SO_REUSEPORT on listeners
        socket_reuse_port: bool = "false", BOOL, key("socket-options.reuse-port");
        /// Set SO_REUSEADDR on listeners
        socket_reuse_address: bool = "false", BOOL, key("socket-options.reuse-address");
    }

    "Clustering" {
        /// DNS name or IP address of this member, for use with --certs-dir. It sets the default listen and advertise
        /// URLs: https on PORT (2379) for clients, and on the next port for peers. With a DNS name, the member listens
        /// on all addresses
        advertise_host: String, text("HOST[:PORT]"), varve_only();
        /// Comma-separated peer URLs to advertise to the cluster
        initial_advertise_peer_urls: Vec<Url> = "http://localhost:2380", URLS;
        /// Initial cluster membership for bootstrapping: name=url,name=url2,... (default
        /// ${name}=${initial-advertise-peer-urls})
        initial_cluster: String, text("MEMBERS");
        /// Whether to bootstrap a cluster or join one: new or existing
        initial_cluster_state: bool = "new", parsed("STATE", cluster_is_new), empty_key_is_default();
        /// Token that makes a new cluster's ID and member IDs unique
        initial_cluster_token: String = "etcd-cluster", text("TOKEN"), empty_is_a_value();
        /// Comma-separated client URLs of a running cluster. A member without data adds itself to it as a learner, and
        /// becomes a voter once it has caught up, unless --serve-as-learner is set. It never creates a cluster
        join: Vec<Url>, URLS, varve_only();
        /// Client certificate (PEM) for --join, of a user with the root role (default: root.crt in --certs-dir, or else
        /// --cert-file)
        join_cert_file: String, text("FILE"), varve_only();
        /// Private key (PEM) for --join-cert-file
        join_key_file: String, text("FILE"), varve_only();
        /// File with the root user's password, for --join
        join_password_file: String, text("FILE"), varve_only();
        /// CA bundle (PEM) that verifies the URLs in --join (default: --trusted-ca-file)
        join_trusted_ca_file: String, text("FILE"), varve_only();
        /// Comma-separated client URLs to advertise to clients and peers
        advertise_client_urls: Vec<Url> = "http://localhost:2379", URLS;
        /// Reject membership changes that would cause quorum loss
        strict_reconfig_check: bool = "true", BOOL;
        /// Enable Raft pre-vote, which keeps a rejoining member from disrupting the leader
        pre_vote: bool = "true", BOOL;
        /// Maximum number of learners in the cluster
        max_learners: usize = "1", COUNT, was_experimental(), alias_key(None);
        /// Unit of --auto-compaction-retention: periodic (time) or revision
        auto_compaction_mode: String = "periodic", text("MODE");
        /// History retained by auto-compaction: a duration (hours if no unit is given) or a number of revisions; 0 =
        /// disabled
        auto_compaction_retention: String = "0", text("HISTORY");
    }

    "Security" {
        /// Directory from varveutl certs create, which enables mTLS for clients and peers. The member uses ca.crt and
        /// the certificate that matches its name or else its host, and accepts only members' certificates from peers.
        /// --name defaults to the certificate's name. etcd's TLS flags override it
        certs_dir: String, text("DIR"), varve_only();
        /// TLS server certificate (PEM) for client connections
        cert_file: String, text("FILE"), key("client-transport-security.cert-file");
        /// Private key (PEM) for --cert-file
        key_file: String, text("FILE"), key("client-transport-security.key-file");
        /// Client certificate (PEM) that etcd uses to connect to itself. Accepted for compatibility
        client_cert_file: String, text("FILE"), key("client-transport-security.client-cert-file");
        /// Private key (PEM) for --client-cert-file
        client_key_file: String, text("FILE"), key("client-transport-security.client-key-file");
        /// Require client certificates (mTLS) and use their common name (CN) as the user name. Needs --trusted-ca-file
        client_cert_auth: bool = "false", BOOL, key("client-transport-security.client-cert-auth");
        /// CA bundle (PEM) for verifying client certificates
        trusted_ca_file: String, text("FILE"), key("client-transport-security.trusted-ca-file");
        /// Certificate revocation list (PEM or DER) for client certificates
        client_crl_file: String, text("FILE"), no_key();
        /// Comma-separated host names, one of which a client certificate must match
        client_cert_allowed_hostname: String, list("NAMES"), key("client-transport-security.allowed-hostname");
        /// Common names (CN) allowed in client certificates
        client_cert_allowed_cn: String, list("NAMES"), key("client-transport-security.allowed-cn"), no_flag();
        /// Skip checking a client's source address against its certificate's subject alternative names
        client_skip_client_san_verification: bool = "false", BOOL,
            key("client-transport-security.skip-client-san-verification"), no_flag();
        /// Use a generated self-signed certificate for client connections
        auto_tls: bool = "false", BOOL, key("client-transport-security.auto-tls");
        /// TLS certificate (PEM) for peer connections
        peer_cert_file: String, text("FILE"), key("peer-transport-security.cert-file");
        /// Private key (PEM) for --peer-cert-file
        peer_key_file: String, text("FILE"), key("peer-transport-security.key-file");
        /// TLS certificate (PEM) for outgoing peer connections (default: --peer-cert-file)
        peer_client_cert_file: String, text("FILE"), key("peer-transport-security.client-cert-file");
        /// Private key (PEM) for --peer-client-cert-file
        peer_client_key_file: String, text("FILE"), key("peer-transport-security.client-key-file");
        /// Require client certificates (mTLS) on incoming peer connections. Needs --peer-trusted-ca-file
        peer_client_cert_auth: bool = "false", BOOL, key("peer-transport-security.client-cert-auth");
        /// CA bundle (PEM) for verifying peer certificates
        peer_trusted_ca_file: String, text("FILE"), key("peer-transport-security.trusted-ca-file");
        /// Certificate revocation list (PEM or DER) for peer certificates
        peer_crl_file: String, text("FILE"), no_key();
        /// Comma-separated common names (CN) allowed in peer certificates
        peer_cert_allowed_cn: String, list("NAMES"), key("peer-transport-security.allowed-cn");
        /// Comma-separated host names, one of which a peer certificate must match
        peer_cert_allowed_hostname: String, list("NAMES"), key("peer-transport-security.allowed-hostname");
        /// Skip checking a peer's source address against its certificate's subject alternative names
        peer_skip_client_san_verification: bool = "false", BOOL,
            key("peer-transport-security.skip-client-san-verification"), was_experimental();
        /// Serve no keys until authentication is enabled with the root password in this file (default: the value of ETCD_ROOT_PASSWORD, if set)
        root_password_file: String, text("FILE"), varve_only();
        /// Auth token type: simple, or jwt,sign-method=..,pub-key=..,priv-key=..,ttl=..
        auth_token: String = "simple", text("KIND"), empty_is_a_value();
        /// Seconds of inactivity before a simple auth token expires
        auth_token_ttl: u64 = "300", uint("SECONDS");
        /// bcrypt cost factor for password hashing, from 4 to 31
        bcrypt_cost: u32 = "10", uint("COST");
        /// Use a generated self-signed certificate for peer connections
        peer_auto_tls: bool = "false", BOOL, key("peer-transport-security.auto-tls");
        /// Minimum TLS version: TLS1.2 or TLS1.3 (default TLS1.2)
        tls_min_version: String, text("VERSION");
        /// Maximum TLS version: TLS1.2 or TLS1.3 (default TLS1.3)
        tls_max_version: String, text("VERSION");
        /// Comma-separated TLS 1.2 cipher suites, using Go's names (default: AEAD suites with forward secrecy)
        cipher_suites: String, list("SUITES");
        /// Validity period of generated self-signed certificates, in years
        self_signed_cert_validity: u32 = "1", uint("YEARS"), empty_key_is_default();
    }

    "Logging and metrics" {
        /// Log level: debug, info, warn, error, panic or fatal
        log_level: String = "info", text("LEVEL");
        /// Comma-separated log destinations: default, stderr, stdout, systemd/journal or file paths (default: stderr)
        log_outputs: String = "default", list("OUTPUTS"), alias("log-output"), empty_key_is_default();
        /// Rotate the log file specified in --log-outputs
        enable_log_rotation: bool = "false", BOOL;
        /// Log rotation settings as JSON: maxsize (MiB), maxage (days), maxbackups, localtime, compress
        log_rotation_config_json: String, text("JSON");
        /// Enable debug logging
        debug: bool, BOOL, hidden();
        /// Log format: json or console (default: json; on a terminal and without logging flags, a summary in plain text)
        log_format: String = "json", text("FORMAT");
        /// Logger name, accepted for compatibility. Logs always use zap's format
        logger: String, text("LOGGER");
        /// Metrics detail: basic, or extensive to add per-RPC latency histograms
        metrics: String = "basic", text("SET");
        /// Additional URLs that serve only /metrics and the health endpoints
        listen_metrics_urls: Vec<Url>, URLS;
        /// Export traces of gRPC requests to an OpenTelemetry collector
        enable_distributed_tracing: bool = "false", BOOL, was_experimental();
        /// OTLP/gRPC address of the trace collector
        distributed_tracing_address: String = "localhost:4317", text("HOST:PORT"), was_experimental(),
            empty_is_a_value();
        /// Service name reported in traces
        distributed_tracing_service_name: String = "etcd", text("NAME"), was_experimental(), empty_is_a_value();
        /// Instance ID reported in traces; must be unique per member (default: none)
        distributed_tracing_instance_id: String, text("ID"), was_experimental();
        /// Requests sampled per million, in addition to those the client already traces
        distributed_tracing_sampling_rate: i64 = "0", INT, was_experimental();
        /// Log a warning for unary requests slower than this
        warning_unary_request_duration: Duration = "300ms", DURATION, was_experimental(), empty_key_is_default();
        /// Log and count requests that take longer than this to apply
        warning_apply_duration: Duration = "100ms", DURATION, was_experimental();
    }

    "Features" {
        /// Interval between progress notifications on idle watches
        watch_progress_notify_interval: Duration = "10m", DURATION, was_experimental();
        /// Maximum number of revisions deleted per compaction batch; 0 = 1000
        compaction_batch_limit: usize = "0", COUNT, was_experimental();
        /// Minimum pause between compaction batches; 0 = adapt to the write load, or 10ms if --compaction-batch-limit
        /// is set
        compaction_sleep_interval: Duration = "0", DURATION, was_experimental();
        /// Comma-separated etcd 3.6 and 3.7 feature gates: Name=true,Name=false
        feature_gates: String, parsed("GATES", check_gates);
        /// Check for corruption by comparing hashes with peers before serving clients
        experimental_initial_corrupt_check: bool = "false", BOOL;
        /// Interval between the leader's checks for a completed cluster downgrade; 0 = disabled
        downgrade_check_time: Duration = "5s", DURATION, was_experimental();
        /// Interval between the leader's cluster-wide corruption checks; 0 = disabled
        corrupt_check_time: Duration = "0", DURATION, was_experimental();
        /// Have the leader check for corruption by comparing the members' compaction hashes
        experimental_compact_hash_check_enabled: bool = "false", BOOL;
        /// Interval between compaction hash checks
        compact_hash_check_time: Duration = "1m", DURATION, was_experimental();
        /// Replicate remaining lease TTLs so that leader changes do not reset them
        experimental_enable_lease_checkpoint: bool = "false", BOOL;
        /// Persist lease checkpoints across restarts
        experimental_enable_lease_checkpoint_persist: bool = "false", BOOL;
        /// Report NOT_SERVING from the gRPC health service during defragmentation
        experimental_stop_grpc_service_on_defrag: bool = "false", BOOL;
        /// Accepted for compatibility; has no effect
        experimental_txn_mode_write_with_shared_buffer: bool, BOOL, hidden();
        /// Comma-separated origins of the web pages that may send requests; * = any
        cors: String = "", comma_separated("ORIGINS");
        /// Comma-separated Host header values allowed in plaintext HTTP requests; * = any
        host_whitelist: String = "*", comma_separated("HOSTS");
        /// Enable the JSON gateway to the gRPC API under /v3/
        enable_grpc_gateway: bool = "true", BOOL;
        /// Enable the v2 API of etcd 3.5 and earlier
        enable_v2: bool = "false", BOOL;
        /// write-only-skip-check allows an upgrade to 3.6 although v2 keys exist. etcd's other stages have no effect
        v2_deprecation: bool, parsed("STAGE", skips_v2_check);
        /// Web console under /console: true (read-only), write (read-write) or false (default: read-only, on loopback
        /// listeners only)
        console: ConsoleMode, CONSOLE_MODE, varve_only();
        /// Serve CPU and heap profiles under /debug/pprof/. Implied by --log-level=debug
        enable_pprof: bool = "false", BOOL;
    }

    "Unsafe" {
        /// Remove all other members and start a single-member cluster from this data directory, to recover from quorum
        /// loss. Refused while the others have a quorum, and if repeated after members have joined
        force_new_cluster: bool = "false", BOOL;
        /// If --force-new-cluster removes other voters, add this to the revision and compact all earlier ones; 0 = keep
        /// the revision and the history, as etcd does (default: continue at a revision that the clock gives)
        bump_revision: u64, uint("N"), varve_only();
        /// Disable fsync. A power failure or OS crash can lose data
        unsafe_no_fsync: bool = "false", BOOL;
    }

    "Limits and auditing" {
        /// Queue expensive requests fairly, by user and then by connection, so that one client cannot starve the others
        fair_admission: bool = "true", BOOL, varve_only();
        /// Maximum requests per second that this member accepts from a user, such as ci=100,*=1000. The name * applies
        /// to each user that is not listed. Can be repeated (default: unlimited)
        user_rate_limit: Pairs<u32>, RATES, varve_only();
        /// Maximum size of the live keys and values under a key prefix, such as /logs/=100MiB. This member rejects
        /// writes that would exceed it. Can be repeated (default: unlimited)
        prefix_quota: Pairs<u64>, QUOTAS, varve_only();
        /// YAML file with the keys user-rate-limit and prefix-quota, used instead of those flags. Changes to the file
        /// take effect without a restart
        limits_file: String, text("PATH"), varve_only();
        /// Write an audit log to this file, as JSON lines without values or secrets. Its directory must exist (default:
        /// disabled)
        audit_log: String, text("PATH"), varve_only();
        /// Size at which the audit log is rotated, in bytes or with a unit
        audit_log_max_bytes: u64 = "100MiB", size(parse_size), varve_only();
        /// Number of rotated audit log files to keep
        audit_log_max_files: usize = "5", FILE_COUNT, varve_only();
        /// When the database is nearly full, compact history older than this age, such as 10m or 1d, reclaim the space
        /// and clear this member's NOSPACE alarm (default: disabled)
        nospace_auto_compact: Duration, MIN_AGE, varve_only();
    }

    "Discovery" {
        /// v2 discovery URL for bootstrapping, such as <http://host:2379/v2/keys/discovery/TOKEN>
        discovery: String, text("URL");
        /// HTTP proxy for requests to the v2 discovery service
        discovery_proxy: String, text("URL");
        /// Action if the discovered cluster is full: exit, or proxy to run as a v2 proxy
        discovery_fallback: bool = "exit", parsed("ACTION", parse_fallback), empty_key_is_default();
        /// DNS domain whose SRV records list the cluster members
        discovery_srv: String, text("DOMAIN");
        /// Service name suffix for DNS SRV discovery
        discovery_srv_name: String, text("NAME");
        /// Comma-separated endpoints of the v3 discovery service
        discovery_endpoints: String, list("ENDPOINTS"), key("discovery-config.client.endpoints");
        /// Token that identifies the new cluster in the v3 discovery service
        discovery_token: String, text("TOKEN"), key("discovery-config.token");
        /// Dial timeout for the v3 discovery service
        discovery_dial_timeout: Duration = "2s", DURATION, key("discovery-config.client.dial-timeout");
        /// Request timeout for the v3 discovery service
        discovery_request_timeout: Duration = "5s", DURATION, key("discovery-config.client.request-timeout");
        /// Keepalive ping interval for the v3 discovery service; values below 10s are raised to 10s
        discovery_keepalive_time: Duration = "2s", DURATION, key("discovery-config.client.keepalive-time");
        /// Keepalive ping timeout for the v3 discovery service
        discovery_keepalive_timeout: Duration = "6s", DURATION, key("discovery-config.client.keepalive-timeout");
        /// Use plaintext for discovery endpoints without a scheme, unless a certificate is set
        discovery_insecure_transport: bool = "true", BOOL, key("discovery-config.client.secure.insecure-transport");
        /// Skip verification of the discovery service's certificate
        discovery_insecure_skip_tls_verify: bool = "false", BOOL,
            key("discovery-config.client.secure.insecure-skip-tls-verify");
        /// Client certificate (PEM) for the discovery service
        discovery_cert: String, text("FILE"), key("discovery-config.client.secure.cert");
        /// Private key (PEM) for --discovery-cert
        discovery_key: String, text("FILE"), key("discovery-config.client.secure.key");
        /// CA bundle (PEM) for verifying the discovery service
        discovery_cacert: String, text("FILE"), key("discovery-config.client.secure.cacert");
        /// User for the discovery service, as name or name:password
        discovery_user: Secret<String>, text("USER"), key("discovery-config.client.auth.username");
        /// Password for --discovery-user
        discovery_password: Secret<String>, text("PASSWORD"), key("discovery-config.client.auth.password");
    }

    "v2 proxy" {
        /// Run as a v2 API proxy instead of a member: off, on, or readonly to forward only GET requests
        proxy: ProxyMode = "off", parsed("MODE", ProxyMode::from_flag), empty_key_is_default();
        /// Delay before the proxy retries a failed endpoint, in milliseconds
        proxy_failure_wait: u64 = "5000", uint("MS");
        /// Interval between the proxy's member list refreshes, in milliseconds
        proxy_refresh_interval: u64 = "30000", uint("MS");
        /// Proxy dial timeout in milliseconds
        proxy_dial_timeout: u64 = "1000", uint("MS");
        /// Proxy write timeout in milliseconds
        proxy_write_timeout: u64 = "5000", uint("MS");
        /// Proxy read timeout in milliseconds; 0 = none, which watches require
        proxy_read_timeout: u64 = "0", uint("MS");
    }
}

/// Returns the setting whose current name is `name`.
pub fn declaration(name: &str) -> Option<&'static Declaration> {
    DECLARATIONS.iter().find(|setting| setting.name == name)
}

#[cfg(test)]
mod tests;
