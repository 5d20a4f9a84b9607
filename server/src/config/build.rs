//! From raw flags to a checked [`Config`]: defaults, etcd's checks, its messages.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_machine::CompatVersion;
use varve_settings::flags::Flags;
use varve_settings::identity::{self, Identity};
use varve_settings::{ConfigError, ProxyMode, Warning, certs_dir, protections};
use varve_state::InitialCluster;
use varve_state::layout::DataDir;
use varve_syntax::Url;
use varve_telemetry::logging::{LogOutput, LogRotation};
use varve_vfs::RealFs;

use super::auth;
use super::cgroup;
use super::choices::{AutoCompaction, FreelistKind, MetricsLevel};
use super::discovery::{self, Discovery};
use super::enforcement;
use super::features;
use super::http_proxy;
use super::join;
use super::limits;
use super::tls;
use super::traces;
use super::{Access, ArchiveConfig, Config, DependsOnCompat};

/// The minimum read and write timeout of peer connections.
const MIN_RAFT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ELECTION_MS: u64 = 50_000;
const DEFAULT_QUOTA_BYTES: i64 = 2 * 1024 * 1024 * 1024;
const WARN_REQUEST_BYTES: usize = 10 * 1024 * 1024;

/// Applies defaults and checks. `default_host` is the address of the host's default route.
pub(crate) fn build(
    mut flags: Flags,
    default_host: Option<IpAddr>,
    warnings: &mut Vec<Warning>,
) -> Result<Config, ConfigError> {
    let mut has_shorthands = certs_dir::expand(&mut flags).map_err(invalid)?;
    has_shorthands |= default_listen_all(&mut flags).map_err(invalid)?;
    protections::check(&flags)?;
    let required_auth = protections::RequiredAuth::of(&flags);
    let features = features::read(&mut flags, warnings)?;
    let tracing = traces::read(&flags)?;
    let limits = limits::read(&flags)?;
    let mut tls = tls::read(&flags, warnings)?;
    let auth = auth::read(&flags, warnings)?;
    let (enable_v2, v2_follows_release) = v2_api(&mut flags, warnings)?;
    let listen_given = flags.listen_client_urls.is_some();
    let advertise_given = flags.advertise_client_urls.is_some();
    unset_empty_values(&mut flags);
    let compat = release(flags.compat_version, enable_v2)?;
    let depends_on_compat = DependsOnCompat {
        compat: flags.compat_version.is_none(),
        snapshot_count: flags.snapshot_count.is_none(),
        enable_v2: v2_follows_release,
    };
    let Identity {
        name,
        data_dir,
        wal_dir,
        peer_urls,
        client_urls,
    } = identity::derive(&mut flags, default_host);
    let given_urls = flags.initial_advertise_peer_urls();
    let has_fixed_peer_urls = given_urls != Flags::default().initial_advertise_peer_urls()
        && given_urls
            .iter()
            .all(|url| url.is_unix() || url.port() != 0);
    let http_proxy = http_proxy::read(&flags);
    let may_be_proxy = http_proxy.mode != ProxyMode::Off
        || flags.discovery_fallback()
            && flags.discovery.as_ref().is_some_and(|url| !url.is_empty());

    let listen_peer_urls = flags.listen_peer_urls();
    let listen_client_urls = flags.listen_client_urls();
    let listen_client_http_urls = flags.listen_client_http_urls.take().unwrap_or_default();
    let listen_metrics_urls = flags.listen_metrics_urls.take().unwrap_or_default();
    let listening = tls::Listening {
        client: &listen_client_urls,
        client_http: &listen_client_http_urls,
        peer: &listen_peer_urls,
        metrics: &listen_metrics_urls,
    };
    for (flag, list) in [
        ("--listen-peer-urls", listening.peer),
        ("--listen-client-urls", listening.client),
        ("--listen-client-http-urls", listening.client_http),
        ("--listen-metrics-urls", listening.metrics),
    ] {
        for url in list {
            url.check_bind()
                .map_err(|e| invalid(format!("{flag}: {e}")))?;
        }
    }
    listening.check(&tls)?;
    let is_proxy = http_proxy.applies(&data_dir, wal_dir.as_deref());
    enforcement::check(
        &flags,
        &listening,
        (&client_urls, &peer_urls),
        is_proxy,
        warnings,
    )?;
    check_advertised("--initial-advertise-peer-urls", &peer_urls)?;
    check_advertised("--advertise-client-urls", &client_urls)?;
    if listen_given && !advertise_given && !may_be_proxy {
        return Err(invalid(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ));
    }

    let static_cluster = flags.initial_cluster.as_ref();
    let static_cluster = static_cluster.is_some_and(|text| !text.is_empty());
    discovery::drop_stale_v2(&mut flags, static_cluster, warnings);
    let discovery = discovery::read(&flags, static_cluster)?;
    if discovery.is_some() && flags.auto_rejoin() {
        return Err(ConfigError::Invalid("--auto-rejoin finds the cluster through --initial-cluster and cannot be used with discovery".to_owned()));
    }
    let join = join::read(&flags, discovery.is_some())?;
    if join.is_some() {
        has_shorthands = true;
        flags
            .set("initial-cluster-state", "existing")
            .map_err(invalid)?;
    }
    if let (Some(Discovery::Srv { domain, .. }), Some(peer)) = (&discovery, &mut tls.peer)
        && peer.trusted_ca.is_none()
    {
        // Members of a domain may show its certificate instead of one of their own.
        peer.server_name = Some(domain.clone());
    }
    // With discovery, an empty --initial-cluster counts as unset.
    let listed = flags
        .initial_cluster
        .as_deref()
        .filter(|text| discovery.is_none() || !text.is_empty());
    let initial_cluster = match listed.map(InitialCluster::parse) {
        Some(Ok(cluster)) => cluster,
        // etcd only parses the flag when it bootstraps a member.
        Some(Err(reason)) if has_wal(&data_dir, wal_dir.as_deref()) => {
            warnings.push(flags.ignore("initial-cluster", &reason));
            InitialCluster::default()
        }
        Some(Err(e)) => return Err(invalid(format!("invalid --initial-cluster: {e}"))),
        None => InitialCluster::single(&name, &peer_urls),
    };

    let heartbeat_ms = flags.heartbeat_interval();
    let election_ms = flags.election_timeout();
    check_timers(heartbeat_ms, election_ms)?;

    let quota = flags.quota_backend_bytes();
    let max_request_bytes = flags.max_request_bytes();
    if max_request_bytes > WARN_REQUEST_BYTES {
        warnings.push(Warning::Unwise(format!(
            "max-request-bytes {max_request_bytes} is above the recommended maximum {WARN_REQUEST_BYTES}"
        )));
    }

    let member_local_address = features::local_address(&features.gates, &peer_urls, warnings);
    let log_outputs = super::choices::parse_log_outputs(&flags.log_outputs())?;
    let log_level = super::choices::log_level(&flags)?;
    let auto_compaction = AutoCompaction::read(&mut flags, warnings)?;
    let log_settings = [
        &flags.log_level,
        &flags.log_format,
        &flags.log_outputs,
        &flags.logger,
    ];
    let has_log_settings = flags.debug.is_some() || log_settings.into_iter().any(Option::is_some);
    check_logger(&mut flags, warnings)?;

    Ok(Config {
        compat,
        depends_on_compat,
        is_compat_guessed: false,
        downgrade_check: Some(flags.downgrade_check_time()).filter(|every| !every.is_zero()),
        engine: flags
            .backend
            .as_deref()
            .map(varve_settings::parse_engine)
            .transpose()?,
        name,
        data_dir,
        wal_dir,
        snapshot_count: flags
            .snapshot_count
            .unwrap_or_else(|| compat.default_snapshot_count()),
        snapshot_catchup_entries: flags.snapshot_catchup_entries(),
        heartbeat_interval: Duration::from_millis(heartbeat_ms),
        election_timeout: Duration::from_millis(election_ms),
        initial_election_tick_advance: flags.initial_election_tick_advance(),
        client_tls: tls.client,
        auto_tls: tls.auto_client,
        peer_tls: tls.peer,
        peer_trusted_ca: flags
            .peer_trusted_ca_file
            .as_deref()
            .filter(|path| !path.is_empty())
            .map(PathBuf::from),
        peer_auto_tls: tls.auto_peer,
        tls_limits: tls.limits,
        etcd_command_line: flags.etcd_command_line(warnings),
        has_shorthands,
        origin: super::Origin {
            file: (flags.config_file.as_ref().filter(|_| flags.from_file)).map(PathBuf::from),
            overrides: flags.overrides.clone(),
            is_forced: flags.force_new_cluster(),
            invocation: super::recover_command::Invocation::default(),
        },
        has_fixed_peer_urls,
        self_signed_cert_validity: flags.self_signed_cert_validity(),
        raft_read_timeout: flags.raft_read_timeout().max(MIN_RAFT_TIMEOUT),
        raft_write_timeout: flags.raft_write_timeout().max(MIN_RAFT_TIMEOUT),
        listen_peer_urls,
        listen_client_urls,
        listen_client_http_urls,
        listen_metrics_urls,
        max_wals: flags.max_wals(),
        max_snapshots: flags.max_snapshots(),
        quota_backend_bytes: match quota {
            0 => Some(DEFAULT_QUOTA_BYTES),
            n if n < 0 => None,
            n => Some(n),
        },
        backend_freelist: FreelistKind::parse(&flags.backend_bbolt_freelist_type(), warnings),
        backend_batch_interval: or_default(flags.backend_batch_interval, 100),
        backend_batch_limit: flags
            .backend_batch_limit
            .filter(|n| *n > 0)
            .unwrap_or(10_000),
        memory_mlock: flags.memory_mlock(),
        bootstrap_defrag_bytes: flags
            .bootstrap_defrag_threshold_megabytes
            .filter(|mebibytes| *mebibytes > 0)
            .map(|mebibytes| mebibytes.saturating_mul(1 << 20)),
        archive: ArchiveConfig::read(&flags)?,
        archive_key_file: flags.archive_key_file.as_ref().map(PathBuf::from),
        auto_repair: flags.auto_repair(),
        auto_rejoin: flags.auto_rejoin(),
        required_auth,
        serve_as_learner: flags.serve_as_learner(),
        leader_priority: flags.leader_priority(),
        is_temporary: false,
        automation: super::Automation::without(
            flags.disable_actions.as_deref().unwrap_or_default(),
        )?,
        scrub_rate: flags.scrub_rate(),
        scrub_interval: flags.scrub_interval().max(Duration::from_secs(1)),
        max_txn_ops: flags.max_txn_ops(),
        max_request_bytes,
        max_in_flight_bytes: limits::in_flight_bytes(
            flags.max_in_flight_bytes,
            cgroup::memory_limit,
        )?,
        limits,
        max_concurrent_streams: flags.max_concurrent_streams(),
        grpc_keepalive_min_time: flags.grpc_keepalive_min_time(),
        grpc_keepalive_interval: nonzero(flags.grpc_keepalive_interval()),
        grpc_keepalive_timeout: nonzero(flags.grpc_keepalive_timeout()),
        socket_reuse_port: flags.socket_reuse_port(),
        socket_reuse_address: flags.socket_reuse_address(),
        initial_advertise_peer_urls: peer_urls,
        advertise_client_urls: client_urls,
        initial_cluster,
        discovery,
        http_proxy,
        initial_cluster_is_new: flags.initial_cluster_state(),
        join,
        initial_cluster_token: flags.initial_cluster_token(),
        strict_reconfig_check: flags.strict_reconfig_check(),
        max_learners: flags.max_learners(),
        force_new_cluster: flags.force_new_cluster(),
        bump_revision: flags.bump_revision,
        auth,
        corruption: features.corruption,
        lease_checkpoints: features.lease_checkpoints,
        member_local_address,
        gates: features.gates,
        pre_vote: flags.pre_vote(),
        auto_compaction,
        log_level,
        log_rotation: match flags.enable_log_rotation {
            Some(true) => Some(rotation(
                &log_outputs,
                flags.log_rotation_config_json.as_deref(),
            )?),
            _ => None,
        },
        log_outputs,
        has_log_settings,
        log_format: super::choices::parse_log_format(&flags.log_format())?,
        metrics: MetricsLevel::parse(&flags.metrics(), warnings),
        tracing,
        warning_unary_request_duration: flags.warning_unary_request_duration(),
        warning_apply_duration: flags.warning_apply_duration(),
        watch_progress_notify_interval: flags
            .watch_progress_notify_interval()
            .max(Duration::from_millis(100)),
        compaction_batch_limit: flags
            .compaction_batch_limit
            .filter(|n| *n > 0)
            .unwrap_or(1000),
        compaction_sleep_interval: or_default(
            flags.compaction_sleep_interval,
            // A batch limit alone sets the rate, as it does in etcd.
            match flags.compaction_batch_limit {
                Some(1..) => 10,
                _ => 0,
            },
        ),
        cors: Access::parse(&flags.cors()),
        host_whitelist: Access::parse(&flags.host_whitelist()).or_any(),
        enable_grpc_gateway: flags.enable_grpc_gateway(),
        enable_v2,
        skip_v2_check: flags.v2_deprecation.unwrap_or(false),
        console: flags.console.unwrap_or_default(),
        enable_pprof: super::choices::serves_profiles(&flags),
        unsafe_no_fsync: flags.unsafe_no_fsync(),
    })
}

/// Applies `--default-listen-all`. Incomplete TLS settings select https too, so that they fail instead of serving plaintext.
/// Returns whether it has set any flags.
fn default_listen_all(flags: &mut Flags) -> Result<bool, String> {
    // The image passes the flag, and must not expose a member whose file relies on etcd's default.
    let is_beside_file = flags
        .overrides
        .iter()
        .any(|flag| flag == "default-listen-all");
    if !flags.default_listen_all() || is_beside_file || flags.listen_client_urls.is_some() {
        return Ok(false);
    }
    let files = [
        &flags.cert_file,
        &flags.key_file,
        &flags.trusted_ca_file,
        &flags.client_cert_file,
        &flags.client_key_file,
        &flags.client_crl_file,
    ];
    let has_tls =
        flags.auto_tls() || flags.client_cert_auth() || files.into_iter().any(Option::is_some);
    let scheme = if has_tls { "https" } else { "http" };
    let mut implied = vec![("listen-client-urls", format!("{scheme}://0.0.0.0:2379"))];
    if flags
        .advertise_client_urls
        .as_ref()
        .is_none_or(Vec::is_empty)
    {
        implied.push((
            "advertise-client-urls",
            format!("{scheme}://localhost:2379"),
        ));
    }
    certs_dir::apply(flags, &implied)?;
    Ok(true)
}

fn invalid(text: impl Into<String>) -> ConfigError {
    ConfigError::Invalid(text.into())
}

fn has_wal(data_dir: &Path, wal_dir: Option<&Path>) -> bool {
    let dir = DataDir::new(data_dir, wal_dir).wal;
    varve_raftnode::has_wal(&RealFs::shared(), &dir).unwrap_or(false)
}

/// Returns whether a new cluster serves the v2 API, and whether the version of an existing cluster overrides that.
fn v2_api(flags: &mut Flags, warnings: &mut Vec<Warning>) -> Result<(bool, bool), ConfigError> {
    let decision = match flags.compat_version {
        _ if flags.enable_v2 != Some(true) => (false, false),
        _ if !flags.inherited.contains("enable-v2") => (true, false),
        Some(release) if release.has_v2_api() => (true, false),
        Some(_) => {
            flags.unset("enable-v2");
            warnings.push(Warning::Missing("enable-v2".to_owned()));
            (false, false)
        }
        // etcd's sample file sets the key, so a file alone must not pin a new cluster to 3.4.
        None => (!flags.from_file, true),
    };
    if let Some(error) = &flags.unsupported {
        if decision != (false, false) {
            return Err(error.clone());
        }
        warnings.push(Warning::Unwise(format!(
            "{error}; ignoring it because the v2 API is disabled"
        )));
    }
    Ok(decision)
}

/// The release that a member of a new cluster declares to be.
fn release(asked: Option<CompatVersion>, enable_v2: bool) -> Result<CompatVersion, ConfigError> {
    match asked {
        Some(release) if enable_v2 && !release.has_v2_api() => Err(invalid(format!(
            "--enable-v2 needs --compat-version 3.4 or 3.5: etcd {release} has no v2 API and exits if the \
             Raft log contains a v2 request"
        ))),
        Some(release) => Ok(release),
        None if enable_v2 => Ok(CompatVersion::V34),
        None => Ok(CompatVersion::default()),
    }
}

fn check_advertised(flag: &str, list: &[Url]) -> Result<(), ConfigError> {
    for url in list {
        if url.host().is_empty() {
            return Err(invalid(format!("{flag}: unexpected empty host ({url})")));
        }
    }
    Ok(())
}

fn check_timers(heartbeat_ms: u64, election_ms: u64) -> Result<(), ConfigError> {
    if heartbeat_ms == 0 {
        return Err(invalid("--heartbeat-interval must be >0 (set to 0ms)"));
    }
    if election_ms == 0 {
        return Err(invalid("--election-timeout must be >0 (set to 0ms)"));
    }
    if heartbeat_ms.saturating_mul(5) > election_ms {
        return Err(invalid(format!(
            "--election-timeout[{election_ms}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat_ms}ms]"
        )));
    }
    if election_ms > MAX_ELECTION_MS {
        return Err(invalid(format!(
            "--election-timeout[{election_ms}ms] is too long, and should be set less than \
             {MAX_ELECTION_MS}ms"
        )));
    }
    Ok(())
}

fn check_logger(flags: &mut Flags, warnings: &mut Vec<Warning>) -> Result<(), ConfigError> {
    match flags.logger.as_deref() {
        None | Some("zap") => Ok(()),
        // The default in etcd 3.4.
        Some("capnslog") => {
            warnings.push(flags.ignore("logger", "logs are always written in zap's format"));
            Ok(())
        }
        Some(other) => Err(invalid(format!("unknown logger option {other:?}"))),
    }
}

/// Rotation is for the one file that is written to.
fn rotation(outputs: &[LogOutput], json: Option<&str>) -> Result<LogRotation, ConfigError> {
    let is_file = |output: &&LogOutput| matches!(output, LogOutput::File(_));
    if outputs.iter().filter(is_file).count() != 1 {
        return Err(invalid(
            "--enable-log-rotation requires exactly one file in --log-outputs",
        ));
    }
    json.map_or(Ok(LogRotation::default()), LogRotation::parse)
        .map_err(|e| invalid(format!("invalid --log-rotation-config-json: {e}")))
}

/// Zero asks for the default.
fn or_default(given: Option<Duration>, default_ms: u64) -> Duration {
    given
        .filter(|d| !d.is_zero())
        .unwrap_or(Duration::from_millis(default_ms))
}

/// Zero disables the timer.
fn nonzero(duration: Duration) -> Option<Duration> {
    Some(duration).filter(|d| !d.is_zero())
}

/// As in etcd, a zero selects the default of these settings.
fn unset_empty_values(flags: &mut Flags) {
    for count in [
        &mut flags.snapshot_count,
        &mut flags.snapshot_catchup_entries,
    ] {
        count.take_if(|count| *count == 0);
    }
    for duration in [
        &mut flags.warning_unary_request_duration,
        &mut flags.watch_progress_notify_interval,
    ] {
        duration.take_if(|duration| duration.is_zero());
    }
}
