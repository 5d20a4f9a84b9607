//! Validates a member's settings, which `varve-settings` declares and reads.
//!
//! Called once by `main` before anything is opened; everything else reads the resulting [`Config`].
//!
//! # Invariants
//! 1. Parsing is a function of its arguments and of the files they name: no process state, no clock.
//!    The exceptions: an invalid `--initial-cluster` is accepted if the member already has a WAL, the directory of
//!    `--audit-log` must exist, the default of `--max-in-flight-bytes` follows the cgroup's memory limit, a name
//!    from `--certs-dir` must not hide an existing `default.etcd`, and the data directory can make it a v2 proxy.
//! 2. An unimplemented etcd flag is rejected with an error that names it,
//!    unless its value matches Varve's behavior.
//! 3. A parsed `Config` is validated and has all defaults applied.
//! 4. It enforces every protection that a flag, a variable or a key asks for (`varve_settings::protections` and
//!    `enforcement`).

mod archive;
mod auth;
mod automation;
mod build;
pub(crate) mod cgroup;
mod choices;
mod discovery;
mod enforcement;
mod features;
#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(
    not(feature = "fuzzing"),
    expect(unreachable_pub, reason = "exported only for the fuzz targets")
)]
pub(crate) mod fuzzing;
mod http_proxy;
mod join;
mod limits;
mod passwords;
mod proxy_variables;
pub(crate) mod recover_command;
mod tls;
mod traces;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use varve_diagnosis::advice::Advice;
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_settings::flags::Flags;
use varve_settings::gates::Gates;
use varve_settings::protections::RequiredAuth;
use varve_settings::sources::{self, Request};
use varve_state::directory::{absolute, subject};
use varve_state::layout::DataDir;

pub use archive::ArchiveConfig;
pub(crate) use automation::Automation;
pub use choices::{AutoCompaction, FreelistKind, MetricsLevel};
pub use discovery::Discovery;
pub use features::{CorruptionChecks, LeaseCheckpoints};
pub use http_proxy::HttpProxyConfig;
pub(crate) use join::JoinConfig;
pub(crate) use limits::LimitLists;
pub(crate) use passwords::mask_message;
pub use varve_machine::{AuthConfig, CompatVersion, EngineKind, JwtConfig, TokenKind};
pub(crate) use varve_settings::gates::Gate;
pub(crate) use varve_settings::parse_engine;
pub use varve_settings::{ConfigError, ConsoleMode, Environment, ProxyMode, Warning};
pub use varve_state::InitialCluster;
pub use varve_syntax::{Scheme, Url};
pub use varve_telemetry::logging::{LogFormat, LogLevel, LogOutput, LogRotation};
pub use varve_telemetry::spans::TracingConfig;

/// A member's configuration. Fields are named after their flags.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The etcd release to emulate. Without `--compat-version`, this is the newest release until startup detects
    /// the version of the data directory or of the cluster being joined.
    pub compat: CompatVersion,
    /// What no flag gave and [`Self::stand_in_for`] may change.
    pub(crate) depends_on_compat: DependsOnCompat,
    /// Whether startup failed to detect that version, so that `compat` may be newer than the cluster.
    pub(crate) is_compat_guessed: bool,
    /// Interval between the leader's checks for a completed downgrade.
    pub downgrade_check: Option<Duration>,
    /// Storage engine (`--backend`). `None` detects it from the data directory.
    pub engine: Option<EngineKind>,
    /// Human-readable name.
    pub name: String,
    /// Directory that holds `member/`.
    pub data_dir: PathBuf,
    /// WAL directory. `None` uses `data_dir/member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// Applied entries between raft snapshots.
    pub snapshot_count: u64,
    /// Number of log entries retained after a snapshot, so that slow followers can catch up.
    pub snapshot_catchup_entries: u64,
    /// Interval between heartbeats, which is also the length of a Raft tick.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for the leader before it starts an election.
    pub election_timeout: Duration,
    /// Whether to shorten the first election timeout after startup.
    pub initial_election_tick_advance: bool,
    /// URLs to listen on for peer traffic.
    pub listen_peer_urls: Vec<Url>,
    /// TLS settings for client connections, or `None` if no certificate is configured.
    pub client_tls: Option<varve_tls::TlsFiles>,
    /// Whether to generate a self-signed certificate for client connections if none is configured.
    pub auto_tls: bool,
    /// TLS settings for peer connections, or `None` if no certificate is configured.
    pub peer_tls: Option<varve_tls::TlsFiles>,
    /// `--peer-trusted-ca-file`, which a v2 proxy needs even without a peer certificate.
    pub(crate) peer_trusted_ca: Option<PathBuf>,
    /// Whether to generate a self-signed certificate for peer connections if none is configured.
    pub peer_auto_tls: bool,
    /// TLS version and cipher suite limits, to be applied to generated certificates.
    pub(crate) tls_limits: varve_tls::TlsFiles,
    /// The settings in effect, as flags for etcd.
    pub(crate) etcd_command_line: varve_settings::for_etcd::CommandLine,
    /// Whether `--certs-dir`, `--join` or `--default-listen-all` stands for some of those flags.
    pub(crate) has_shorthands: bool,
    pub(crate) origin: Origin,
    /// Whether the operator has chosen the advertised peer URLs. A default can follow the host's address, or a free port.
    pub(crate) has_fixed_peer_urls: bool,
    /// Validity period of self-signed certificates, in years.
    pub self_signed_cert_validity: u32,
    /// Read timeout for peer connections.
    pub raft_read_timeout: Duration,
    /// Write timeout for peer connections.
    pub raft_write_timeout: Duration,
    /// URLs to listen on for client traffic.
    pub listen_client_urls: Vec<Url>,
    /// URLs that serve only HTTP. If any are set, `listen_client_urls` serve only gRPC.
    pub listen_client_http_urls: Vec<Url>,
    /// Extra listeners for metrics and health; may be empty.
    pub listen_metrics_urls: Vec<Url>,
    /// Maximum number of WAL files to retain; 0 means unlimited.
    pub max_wals: usize,
    /// Maximum number of snapshot files to retain; 0 means unlimited.
    pub max_snapshots: usize,
    /// Backend quota in bytes. `None` disables the quota.
    pub quota_backend_bytes: Option<i64>,
    /// Freelist type of the btree engine.
    pub backend_freelist: FreelistKind,
    /// Maximum time between backend commits.
    pub backend_batch_interval: Duration,
    /// Maximum number of operations in a backend batch.
    pub backend_batch_limit: usize,
    /// Whether to lock the database in memory with `mlock`.
    pub memory_mlock: bool,
    /// Minimum free space in the database, in bytes, that triggers defragmentation at startup. `None` disables it.
    pub bootstrap_defrag_bytes: Option<u64>,
    /// Archive settings for point-in-time recovery. `None` disables archiving.
    pub archive: Option<ArchiveConfig>,
    /// The age keys that encrypt the archive.
    pub archive_key_file: Option<PathBuf>,
    /// Whether a corrupt database is rebuilt.
    pub auto_repair: bool,
    /// Whether a member that lost its WAL rejoins with a new ID.
    pub auto_rejoin: bool,
    /// The setting that keeps this member from serving keys while authentication is disabled.
    pub required_auth: Option<RequiredAuth>,
    /// Whether this member serves like a follower while it is a learner.
    pub serve_as_learner: bool,
    /// The healthy voter with the highest priority leads. 0 marks an arbiter.
    pub leader_priority: u16,
    pub(crate) automation: Automation,
    /// Whether the data directory was created for this run, so that the member cannot have had a cluster.
    pub(crate) is_temporary: bool,
    /// Bytes per second that the scrub reads; 0 disables it.
    pub scrub_rate: u64,
    /// The pause between two passes of the scrub.
    pub scrub_interval: Duration,
    /// Maximum number of operations in a transaction.
    pub max_txn_ops: usize,
    /// Maximum size of a proposal, in bytes.
    pub max_request_bytes: usize,
    /// Memory limit for partially received requests and unsent responses, across all client connections.
    pub max_in_flight_bytes: usize,
    /// Admission control, limits, the audit log and NOSPACE recovery.
    pub(crate) limits: limits::LimitConfig,
    /// Maximum number of concurrent streams per connection.
    pub max_concurrent_streams: u32,
    /// Minimum interval allowed between a client's keepalive pings.
    pub grpc_keepalive_min_time: Duration,
    /// Idle time before the server sends a keepalive ping. `None` disables pings.
    pub grpc_keepalive_interval: Option<Duration>,
    /// Timeout for a keepalive ping. `None` disables the timeout.
    pub grpc_keepalive_timeout: Option<Duration>,
    /// `SO_REUSEPORT` on listeners.
    pub socket_reuse_port: bool,
    /// `SO_REUSEADDR` on listeners.
    pub socket_reuse_address: bool,
    /// Peer URLs of this member, sorted.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// Client URLs of this member, sorted.
    pub advertise_client_urls: Vec<Url>,
    /// Initial membership for bootstrapping.
    pub initial_cluster: InitialCluster,
    /// Discovery method for bootstrapping. `None` uses `initial_cluster`.
    pub discovery: Option<Discovery>,
    /// How a member without data adds itself to a running cluster.
    pub(crate) join: Option<JoinConfig>,
    /// Settings for running as a v2 proxy instead of a member.
    pub http_proxy: HttpProxyConfig,
    /// Whether the cluster is created (`--initial-cluster-state new`) or joined.
    pub initial_cluster_is_new: bool,
    /// Token used to derive the cluster and member IDs.
    pub initial_cluster_token: String,
    /// Whether to reject membership changes that would cause quorum loss.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners in the cluster.
    pub max_learners: usize,
    /// Whether to force a new single-member cluster from the existing data directory.
    pub force_new_cluster: bool,
    /// What a force that removes other voters adds to the revision. With `None`, the clock decides.
    pub bump_revision: Option<u64>,
    /// Authentication settings.
    pub auth: AuthConfig,
    /// Which features are on.
    pub(crate) gates: Gates,
    /// Corruption check settings.
    pub corruption: CorruptionChecks,
    /// Lease checkpoint settings.
    pub lease_checkpoints: LeaseCheckpoints,
    /// Source address for outgoing peer connections. With `None`, the operating system chooses it.
    pub member_local_address: Option<IpAddr>,
    /// Whether to enable Raft pre-vote.
    pub pre_vote: bool,
    /// Automatic compaction policy.
    pub auto_compaction: AutoCompaction,
    /// Minimum log level.
    pub log_level: LogLevel,
    /// Log destinations; never empty.
    pub log_outputs: Vec<LogOutput>,
    /// Log file rotation settings. `None` disables rotation.
    pub log_rotation: Option<LogRotation>,
    /// Log format.
    pub log_format: LogFormat,
    /// Whether a flag, a variable or the file has a logging setting.
    #[doc(hidden)]
    pub has_log_settings: bool,
    /// Level of detail of `/metrics`.
    pub metrics: MetricsLevel,
    /// Distributed tracing settings for gRPC calls. `None` disables tracing.
    pub tracing: Option<TracingConfig>,
    /// Threshold for logging slow unary requests.
    pub warning_unary_request_duration: Duration,
    /// Threshold for logging and counting slow applies.
    pub warning_apply_duration: Duration,
    /// Interval between progress notifications on idle watches.
    pub watch_progress_notify_interval: Duration,
    /// Maximum number of revisions in a compaction batch.
    pub compaction_batch_limit: usize,
    /// Minimum pause between compaction batches. With zero, compaction adapts to the write load.
    pub compaction_sleep_interval: Duration,
    /// Allowed CORS origins.
    pub cors: Access,
    /// Host names accepted in plain HTTP requests.
    pub host_whitelist: Access,
    /// Whether to enable the JSON gateway for the gRPC services.
    pub enable_grpc_gateway: bool,
    /// Whether to serve the v2 API. Requires `compat` to be 3.4 or 3.5.
    pub enable_v2: bool,
    /// `--v2-deprecation=write-only-skip-check`: v2 keys do not prevent an upgrade to 3.6.
    pub skip_v2_check: bool,
    /// Access mode of the web console.
    pub console: ConsoleMode,
    /// Whether to enable the profiling endpoints.
    pub enable_pprof: bool,
    /// Whether to disable fsync. A power failure or operating system crash can then lose data.
    pub unsafe_no_fsync: bool,
}

/// Where the settings came from, so that advice can say where to change them.
#[derive(Clone)]
pub(crate) struct Origin {
    file: Option<PathBuf>,
    /// Names of the flags that override the file's keys.
    overrides: Vec<String>,
    /// Whether they have `force-new-cluster`, even if this start ignores it.
    pub(crate) is_forced: bool,
    invocation: recover_command::Invocation,
}

/// Equal settings print the same, whatever their origin.
impl std::fmt::Debug for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Origin").finish_non_exhaustive()
    }
}

/// Which values are defaults that go by what the data directory holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DependsOnCompat {
    pub(crate) compat: bool,
    pub(crate) snapshot_count: bool,
    /// `enable-v2` came from a file or a variable. etcd 3.6 and later ignore both, so the release decides.
    pub(crate) enable_v2: bool,
}

/// An allowlist of origins or host names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Allows any name. Parsed from `*`, or from an empty list of hosts.
    Any,
    /// Allows only these names.
    Only(Vec<String>),
}

impl Access {
    fn parse(text: &str) -> Self {
        let names: Vec<String> = varve_settings::syntax::items(text)
            .map(str::to_owned)
            .collect();
        if names.iter().any(|name| name == "*") {
            Self::Any
        } else {
            Self::Only(names)
        }
    }

    fn or_any(self) -> Self {
        match self {
            Self::Only(names) if names.is_empty() => Self::Any,
            access => access,
        }
    }

    /// Whether `name` is allowed.
    pub fn allows(&self, name: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Only(names) => names.iter().any(|allowed| allowed == name),
        }
    }
}

/// The result of parsing a command line.
#[derive(Debug)]
#[non_exhaustive]
pub enum Parsed {
    /// Start a member.
    Run(Box<Run>),
    /// Print this text to standard output and exit with status 0.
    Print(String),
}

/// The configuration and warnings for starting a member.
#[derive(Debug)]
pub struct Run {
    /// The validated configuration.
    pub config: Config,
    /// Warnings to log after logging is initialized.
    pub warnings: Vec<Warning>,
}

impl Config {
    /// Loads `--archive-key-file`.
    pub(crate) fn archive_keys(
        &self,
    ) -> Result<Option<varve_archive::Keys>, varve_archive::ArchiveError> {
        self.archive_key_file
            .as_deref()
            .map(varve_archive::Keys::load)
            .transpose()
    }

    /// Parses the arguments (without the program name) and environment, or the configuration file that they specify.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] if the configuration is invalid. Its `exit_code` is the process's exit status.
    pub fn parse(args: &[String], environment: &Environment) -> Result<Parsed, ConfigError> {
        let (flags, mut warnings) =
            match sources::read(args, environment).map_err(passwords::mask_error)? {
                Request::Run(flags, warnings) => (*flags, warnings),
                Request::Version(compat) => return Ok(Parsed::Print(version_text(compat))),
                Request::Help => {
                    let mut command = Self::command_line().no_binary_name(true);
                    return Ok(Parsed::Print(command.render_long_help().to_string()));
                }
            };
        let mut config = build::build(flags, environment.default_host, &mut warnings)
            .map_err(passwords::mask_error)?;
        config.origin.invocation = recover_command::Invocation::new(args, environment, &warnings);
        warnings.extend(proxy_variables::warning(
            &config.initial_cluster,
            environment,
        ));
        let warnings = warnings.into_iter().map(passwords::mask_warning).collect();
        Ok(Parsed::Run(Box::new(Run { config, warnings })))
    }

    /// Whether this process runs as a v2 proxy instead of a member.
    pub(crate) fn is_proxy(&self) -> bool {
        self.http_proxy
            .applies(&self.data_dir, self.wal_dir.as_deref())
    }

    pub(crate) fn peer_urls(&self) -> Vec<String> {
        let urls = self.initial_advertise_peer_urls.iter();
        urls.map(ToString::to_string).collect()
    }

    /// This member, for the commands in a message.
    pub(crate) fn subject(&self) -> Subject {
        let dir = DataDir::new(&self.data_dir, self.wal_dir.as_deref());
        Subject {
            recover: self.origin.invocation.recover_command(&self.name),
            engine: self.engine.map_or_default(|it| it.to_string()),
            config_file: self.origin.file.as_deref().map(absolute),
            overrides: self.origin.overrides.clone(),
            ..subject(&dir)
        }
    }

    /// The error's advice, with the next command for this member.
    #[doc(hidden)]
    pub fn advise(&self, error: &varve_machine::StartError) -> Option<String> {
        Some(varve_state::StartAdvice::next_step(error)?.for_member(&self.subject()))
    }

    /// The same for programs: the codes of the advice and of its remedy, and that remedy's command or flag.
    #[doc(hidden)]
    pub fn remedy(&self, step: Option<Advice>) -> [Option<String>; 3] {
        [
            step.map(|it| it.code.to_owned()),
            step.and_then(|it| it.remedy).map(Remedy::code),
            step.and_then(|it| it.command(&self.subject())),
        ]
    }

    /// Every flag, and what is other than in etcd.
    pub(crate) fn command_line() -> clap::Command {
        Flags::command()
    }

    /// Whether the operator has set `--initial-cluster-state=existing`. `--join` only keeps a member from creating a
    /// cluster, and does not vouch for the other members' data.
    pub(crate) fn is_declared_existing(&self) -> bool {
        let join = self.join.as_ref();
        !self.initial_cluster_is_new && join.is_none_or(|join| join.is_declared_existing)
    }

    /// The newest release that the flags let this member run as.
    pub(crate) fn newest_compat(&self) -> CompatVersion {
        let [.., newest] = CompatVersion::ALL;
        if !self.depends_on_compat.compat {
            self.compat
        } else if self.enable_v2 && !self.depends_on_compat.enable_v2 {
            CompatVersion::V35
        } else {
            newest
        }
    }

    /// Declares to be this release, with its defaults, unless a flag says which.
    pub(crate) fn stand_in_for(&mut self, release: CompatVersion) {
        if self.depends_on_compat.compat {
            self.compat = release;
            if self.depends_on_compat.enable_v2 {
                self.enable_v2 = release.has_v2_api();
            }
            if self.depends_on_compat.snapshot_count {
                self.snapshot_count = release.default_snapshot_count();
            }
        }
    }

    /// The election timeout in Raft ticks.
    pub fn election_ticks(&self) -> usize {
        let ticks = self.election_timeout.as_millis() / self.heartbeat_interval.as_millis().max(1);
        usize::try_from(ticks).unwrap_or(usize::MAX)
    }

    /// The timeout for a proposal or read index request: 5 seconds plus twice the election timeout.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// The limit set by `--max-concurrent-streams`. As in grpc-go, 0 means no limit.
    pub(crate) fn stream_limit(&self) -> Option<u32> {
        Some(self.max_concurrent_streams).filter(|limit| (1..u32::MAX).contains(limit))
    }

    /// [`Self::quota_backend_bytes`] as an unsigned value.
    pub fn quota_bytes(&self) -> Option<u64> {
        self.quota_backend_bytes
            .and_then(|bytes| u64::try_from(bytes).ok())
    }
}

/// What `--version` prints: etcd's lines, and ours first.
fn version_text(compat: CompatVersion) -> String {
    format!(
        "varve Version: {}\netcd Version: {}\nCluster Version: {}\nOS/Arch: {}/{}\n",
        env!("CARGO_PKG_VERSION"),
        compat.server_version(),
        compat.cluster_version(),
        std::env::consts::OS,
        std::env::consts::ARCH,
    )
}

#[cfg(test)]
mod tests;
