//! Runs a member or a v2 proxy as the main task of a process.
#[cfg(feature = "failpoints")]
pub(crate) mod failpoints;
mod signals;

use std::io::ErrorKind;
use std::sync::atomic::Ordering;
use std::time::Duration;

use varve_machine::StartError;
use varve_state::layout::DataDir;
use varve_telemetry::profile::heap;
use varve_vfs::RealFs;

use crate::config::{Config, Discovery};
use crate::serve::Bound;
use crate::start::Storage;
use crate::start::repair::REJOIN_WAIT;
use crate::v2_proxy;
use signals::Signals;

/// Runs a server or a v2 proxy, as the configuration says, until a signal or a failure ends it.
///
/// # Errors
/// [`StartError`] when it cannot start, or when the member had to stop by itself.
pub fn run(config: Config) -> Result<(), StartError> {
    #[cfg(feature = "failpoints")]
    failpoints::start().map_err(StartError::Other)?;
    crate::launch::descriptors::raise_limit();
    if config.is_proxy() {
        return v2_proxy::run(config);
    }
    let may_fall_back = matches!(
        config.discovery,
        Some(Discovery::Url {
            falls_back_to_proxy: true,
            ..
        })
    );
    let fallback = may_fall_back.then(|| config.clone());
    match (member(config), fallback) {
        (Err(StartError::ClusterFull), Some(config)) => {
            tracing::warn!("discovery cluster is full, falling back to proxy");
            v2_proxy::run(config)
        }
        (outcome, _) => outcome,
    }
}

/// Whether [`run`] has failed because of damage that the next start will try to repair. The `varve` binary then restarts
/// itself.
pub fn repair_is_scheduled() -> bool {
    signals::REPAIR_SCHEDULED.load(Ordering::SeqCst)
}

/// Whether a service manager should start the member again, after [`run`] has failed with `error`.
///
/// Endless restarts on damaged files would create an empty cluster as soon as the operator moves those files aside.
#[doc(hidden)]
pub fn restart_may_help(config: &Config, error: &StartError, uptime: Duration) -> bool {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let is_empty = matches!(dir.snap.try_exists(), Ok(false))
        && matches!(
            varve_raftnode::has_wal(&RealFs::shared(), &dir.wal),
            Ok(false)
        );
    match error {
        // An address can appear late. But waiting for another server's port would take its clients when it restarts.
        StartError::Listen { source, .. } => source.kind() != ErrorKind::AddrInUse,
        StartError::Tls(_) => true,
        // It may be waiting for its archive, its peers or a key.
        _ if is_empty || uptime >= REJOIN_WAIT || config.archive_keys().is_err() => true,
        StartError::Unrecovered { .. } => false,
        _ => signals::WAS_READY.load(Ordering::SeqCst),
    }
}

fn member(mut config: Config) -> Result<(), StartError> {
    if config.enable_pprof {
        heap::watch();
    }
    let signals = Signals::listen().map_err(|error| {
        StartError::Other(format!("failed to install signal handlers: {error}"))
    })?;
    let outcome = Bound::new(&mut config).and_then(|bound| {
        bound
            .with_health_socket()
            .run(&config, &Storage::default(), &signals)
    });
    signals.close();
    outcome
}
