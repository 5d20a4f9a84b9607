//! Commands by which processes take turns.
pub(crate) mod elect;
pub(crate) mod lock;

use tokio::signal::unix::{SignalKind, signal};

/// Default session TTL of etcd's client, in seconds.
const SESSION_TTL: i64 = 60;

/// Waits for SIGINT or SIGTERM.
pub(super) async fn interrupted() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupt = tokio::signal::ctrl_c() => interrupt,
        _ = terminate.recv() => Ok(()),
    }
}
