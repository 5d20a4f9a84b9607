//! What a member is told to be: flags and environment, as etcd's, checked and typed.
//!
//! Called once by `main` before anything is opened; everything else reads the resulting [`Config`].
//!
//! # Invariants
//! 1. Parsing is a function of its arguments and of the files they name: no process state, no clock.
//!    The exceptions: an invalid `--initial-cluster` is accepted if the member already has a WAL, the directory of
//!    `--audit-log` must exist, and the default of `--max-in-flight-bytes` follows the cgroup's memory limit.
//! 2. Nothing accepted is ignored. A flag of etcd without an implementation is refused by name,
//!    unless its value asks for what this version does anyway.
//! 3. A parsed `Config` can be used as it is: defaults filled in, values checked together.

mod archive;
mod argv;
mod auth;
mod automation;
mod build;
mod cgroup;
mod choices;
mod discovery;
mod environment;
mod error;
mod features;
mod file;
mod flags;
#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(
    not(feature = "fuzzing"),
    expect(unreachable_pub, reason = "exported only for the fuzz targets")
)]
pub(crate) mod fuzzing;
mod gates;
mod http_proxy;
mod known;
mod limits;
mod proxy_variables;
mod size;
mod tls;
mod traces;
mod url_list;
mod variables;
mod warning;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::CommandFactory;

pub use archive::ArchiveConfig;
use argv::End;
pub(crate) use automation::Automation;
pub(crate) use choices::parse_engine;
pub use choices::{AutoCompaction, ConsoleMode, FreelistKind, MetricsLevel};
pub use discovery::Discovery;
pub use environment::Environment;
pub use error::ConfigError;
pub use features::{CorruptionChecks, LeaseCheckpoints};
use flags::Flags;
pub(crate) use gates::Gate;
use gates::Gates;
pub use http_proxy::{HttpProxyConfig, ProxyMode};
pub(crate) use limits::LimitLists;
pub use varve_state::{
    AuthConfig, CompatVersion, EngineKind, InitialCluster, JwtConfig, TokenKind,
};
pub use varve_syntax::{Scheme, Url};
pub use varve_telemetry::logging::{LogFormat, LogLevel, LogOutput, LogRotation};
pub use varve_telemetry::spans::TracingConfig;
pub use warning::Warning;

/// The configuration of one member. Field names are the flags'.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The etcd release this member declares to be. Where no flag says so this is the newest, until the data
    /// directory or the cluster that is joined has been asked.
    pub compat: CompatVersion,
    /// What no flag gave and [`Self::stand_in_for`] may change.
    pub(crate) depends_on_compat: DependsOnCompat,
    /// How often the leader looks whether a downgrade of the cluster is complete.
    pub downgrade_check: Option<Duration>,
    /// Storage engine (`--backend`); `None`: the one that the data directory has.
    pub engine: Option<EngineKind>,
    /// Human-readable name.
    pub name: String,
    /// Directory that holds `member/`.
    pub data_dir: PathBuf,
    /// Directory of the log where it is not `data_dir/member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// Applied entries between raft snapshots.
    pub snapshot_count: u64,
    /// Log entries kept behind a snapshot.
    pub snapshot_catchup_entries: u64,
    /// One raft tick.
    pub heartbeat_interval: Duration,
    /// Time without a leader until an election.
    pub election_timeout: Duration,
    /// Whether the first election needs no full timeout.
    pub initial_election_tick_advance: bool,
    /// Peer listeners.
    pub listen_peer_urls: Vec<Url>,
    /// Certificates and rules for clients; `None` without a certificate.
    pub client_tls: Option<varve_tls::TlsFiles>,
    /// Make a certificate for them if none is named.
    pub auto_tls: bool,
    /// Certificates and rules for connections between members; `None` without a certificate.
    pub peer_tls: Option<varve_tls::TlsFiles>,
    /// Make a certificate for them if none is named.
    pub peer_auto_tls: bool,
    /// TLS version and cipher suite limits, to be applied to generated certificates.
    pub(crate) tls_limits: varve_tls::TlsFiles,
    /// Years that certificates made at start are valid.
    pub self_signed_cert_validity: u32,
    /// How long a read on a connection between members may wait.
    pub raft_read_timeout: Duration,
    /// The same for a write.
    pub raft_write_timeout: Duration,
    /// Client listeners.
    pub listen_client_urls: Vec<Url>,
    /// Client listeners for HTTP alone; if there are any, the others are for gRPC alone.
    pub listen_client_http_urls: Vec<Url>,
    /// Extra listeners for metrics and health; may be empty.
    pub listen_metrics_urls: Vec<Url>,
    /// WAL files kept; 0 = all.
    pub max_wals: usize,
    /// Snapshot files kept; 0 = all.
    pub max_snapshots: usize,
    /// Backend limit in bytes; `None` = unlimited.
    pub quota_backend_bytes: Option<i64>,
    /// Shape of the btree engine's free list.
    pub backend_freelist: FreelistKind,
    /// Longest time until a backend commit.
    pub backend_batch_interval: Duration,
    /// Operations until a backend commit.
    pub backend_batch_limit: usize,
    /// Whether the database stays in memory.
    pub memory_mlock: bool,
    /// Unused bytes of the database from which on they are given back at start; `None` = never.
    pub bootstrap_defrag_bytes: Option<u64>,
    /// Where everything that is applied is archived.
    pub archive: Option<ArchiveConfig>,
    /// The age keys that encrypt the archive.
    pub archive_key_file: Option<PathBuf>,
    /// Whether a corrupt database is rebuilt.
    pub auto_repair: bool,
    /// Whether a member that lost its WAL rejoins with a new ID.
    pub auto_rejoin: bool,
    /// Whether this member serves like a follower while it is a learner.
    pub serve_as_learner: bool,
    /// The healthy voter with the highest priority leads. 0 marks an arbiter.
    pub leader_priority: u16,
    pub(crate) automation: Automation,
    /// Bytes per second that the scrub reads; 0 disables it.
    pub scrub_rate: u64,
    /// Operations allowed in a transaction.
    pub max_txn_ops: usize,
    /// Largest proposal in bytes.
    pub max_request_bytes: usize,
    /// Memory for requests being read and answers not taken, over all connections of clients.
    pub max_in_flight_bytes: usize,
    /// Admission control, limits, the audit log and NOSPACE recovery.
    pub(crate) limits: limits::LimitConfig,
    /// Concurrent streams per connection.
    pub max_concurrent_streams: u32,
    /// Least time between two pings of a client.
    pub grpc_keepalive_min_time: Duration,
    /// Idle time until a server ping; `None` = never.
    pub grpc_keepalive_interval: Option<Duration>,
    /// Wait for the answer to a ping; `None` = no limit.
    pub grpc_keepalive_timeout: Option<Duration>,
    /// `SO_REUSEPORT` on listeners.
    pub socket_reuse_port: bool,
    /// `SO_REUSEADDR` on listeners.
    pub socket_reuse_address: bool,
    /// Peer URLs of this member, sorted.
    pub initial_advertise_peer_urls: Vec<Url>,
    /// Client URLs of this member, sorted.
    pub advertise_client_urls: Vec<Url>,
    /// Members of a cluster to be created.
    pub initial_cluster: InitialCluster,
    /// How the members find each other instead; `None` where `initial_cluster` says it.
    pub discovery: Option<Discovery>,
    /// Whether and how this process is a proxy instead of a member.
    pub http_proxy: HttpProxyConfig,
    /// Whether the cluster is created (`--initial-cluster-state new`) or joined.
    pub initial_cluster_is_new: bool,
    /// Mixed into ids.
    pub initial_cluster_token: String,
    /// Refuse membership changes that lose quorum.
    pub strict_reconfig_check: bool,
    /// Learners the cluster may have at once.
    pub max_learners: usize,
    /// Make a cluster of this member alone out of its data directory.
    pub force_new_cluster: bool,
    /// How users are told apart.
    pub auth: AuthConfig,
    /// Which features are on.
    pub(crate) gates: Gates,
    /// How the members' contents are compared.
    pub corruption: CorruptionChecks,
    /// Whether remaining times of leases are told to the members.
    pub lease_checkpoints: LeaseCheckpoints,
    /// Where connections to other members come from; `None` leaves it to the system.
    pub member_local_address: Option<IpAddr>,
    /// Raft pre-vote.
    pub pre_vote: bool,
    /// Compaction without a request.
    pub auto_compaction: AutoCompaction,
    /// Least severe level logged.
    pub log_level: LogLevel,
    /// Where log lines go; never empty.
    pub log_outputs: Vec<LogOutput>,
    /// How the file among them is rotated; `None` if it is not.
    pub log_rotation: Option<LogRotation>,
    /// Shape of log lines.
    pub log_format: LogFormat,
    /// How much `/metrics` shows.
    pub metrics: MetricsLevel,
    /// Who is told of gRPC calls; `None` = nobody.
    pub tracing: Option<TracingConfig>,
    /// Unary requests that take longer are logged.
    pub warning_unary_request_duration: Duration,
    /// Applies that take longer are logged and counted.
    pub warning_apply_duration: Duration,
    /// Interval of progress answers on idle watches.
    pub watch_progress_notify_interval: Duration,
    /// Revisions per step of a compaction.
    pub compaction_batch_limit: usize,
    /// Minimum pause between compaction batches. With zero, compaction adapts to the write load.
    pub compaction_sleep_interval: Duration,
    /// Origins browsers may come from.
    pub cors: Access,
    /// Host names accepted in plain HTTP requests.
    pub host_whitelist: Access,
    /// Serve the gRPC services as JSON, too.
    pub enable_grpc_gateway: bool,
    /// Serve the v2 API. The release is one that has it then.
    pub enable_v2: bool,
    /// The console in the browser.
    pub console: ConsoleMode,
    /// Give out profiles of the process.
    pub enable_pprof: bool,
    /// Skip syncs: data is lost with the machine.
    pub unsafe_no_fsync: bool,
}

/// Which values are defaults that go by what the data directory holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DependsOnCompat {
    pub(crate) compat: bool,
    pub(crate) snapshot_count: bool,
    /// `enable-v2` came from a file or a variable. etcd 3.6 and later ignore both, so the release decides.
    pub(crate) enable_v2: bool,
}

/// A list of names, or everybody.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// `*` or an empty list.
    Any,
    /// Exactly these names.
    Only(Vec<String>),
}

impl Access {
    fn parse(text: &str) -> Self {
        let names: Vec<String> = text
            .split(',')
            .map(str::trim)
            .filter(|n| !n.is_empty())
            .map(str::to_owned)
            .collect();
        if names.is_empty() || names.iter().any(|name| name == "*") {
            Self::Any
        } else {
            Self::Only(names)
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

/// What a command line asks for.
#[derive(Debug)]
#[non_exhaustive]
pub enum Parsed {
    /// Start a member.
    Run(Box<Run>),
    /// Print this to standard output and end with status 0.
    Print(String),
}

/// A member to start.
#[derive(Debug)]
pub struct Run {
    /// The checked configuration.
    pub config: Config,
    /// To be logged once logging is up.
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

    /// Reads arguments (without the program's name) and the environment, or the configuration file that they name.
    ///
    /// # Errors
    /// [`ConfigError`]; its `exit_code` is what `main` ends with.
    pub fn parse(args: &[String], environment: &Environment) -> Result<Parsed, ConfigError> {
        let mut typed = argv::typed(args);
        // What was typed is read first, and to its end or its first mistake, as Go does.
        let usage = |e: clap::Error| ConfigError::Usage(e.to_string().trim_end().to_owned());
        let flags = Flags::read(&typed.args).map_err(usage)?;
        match typed.end {
            End::All => {}
            End::Help => {
                let mut command = Self::command_line().no_binary_name(true);
                return Ok(Parsed::Print(command.render_long_help().to_string()));
            }
            End::Wrong(error) => return Err(error),
        }
        if flags.version == Some(true) {
            return Ok(Parsed::Print(version_text(
                flags.compat_version.unwrap_or_default(),
            )));
        }
        if let Some(path) = file::named(&flags, environment) {
            let mut run = file::load(&path, &typed, environment)?;
            run.warnings.extend(proxy_variables::warning(
                &run.config.initial_cluster,
                environment,
            ));
            return Ok(Parsed::Run(Box::new(run)));
        }
        let (mut all, inherited) = variables::read(&environment.variables, &mut typed)?;
        all.append(&mut typed.args);
        let mut flags = Flags::read(&all).map_err(usage)?;
        flags.inherited = inherited;
        flags.unsupported = typed.not_yet;
        let mut warnings = typed.warnings;
        let config = build::build(flags, environment.default_host, &mut warnings)?;
        warnings.extend(proxy_variables::warning(
            &config.initial_cluster,
            environment,
        ));
        Ok(Parsed::Run(Box::new(Run { config, warnings })))
    }

    /// Every flag, and what is other than in etcd.
    pub(crate) fn command_line() -> clap::Command {
        Flags::command().after_long_help(known::differences())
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

    /// Raft ticks of the election timeout.
    pub fn election_ticks(&self) -> usize {
        let ticks = self.election_timeout.as_millis() / self.heartbeat_interval.as_millis().max(1);
        usize::try_from(ticks).unwrap_or(usize::MAX)
    }

    /// How long a proposal or a read index may take: 5 s and two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// The limit set by `--max-concurrent-streams`. As in grpc-go, 0 means no limit.
    pub(crate) fn stream_limit(&self) -> Option<u32> {
        Some(self.max_concurrent_streams).filter(|limit| (1..u32::MAX).contains(limit))
    }

    /// [`Self::quota_backend_bytes`] as a size.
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
