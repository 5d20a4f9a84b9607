//! Commands by which processes take turns.
mod descendants;
pub(crate) mod elect;
pub(crate) mod guard;
pub(crate) mod lock;

use tokio::signal::unix::{SignalKind, signal};
use varve_client::{Error, Session};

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

/// Waits for a request that releases a lock, a leadership or the session itself. Gives up when the session ends,
/// because no server may be reachable and the lease's expiry releases them anyway.
async fn release(
    session: &Session,
    request: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    tokio::select! {
        outcome = request => outcome,
        () = session.ended() => Ok(()),
    }
}

async fn close(session: &Session) {
    drop(release(session, session.clone().close()).await);
}
