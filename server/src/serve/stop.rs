//! What runs beside the member's threads, and its end.
//!
//! The order is that of need: clients first, since requests under way need everything else; then duties, then the
//! other members.
use std::pin::pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::duties::Duties;
use crate::start::Running;

/// How long requests may go on once the server stops. Whoever still waits then is told that there will be no
/// answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long that may take to reach them.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// How long connections of clients may go on once the server stops; then they are cut.
pub(super) const DRAIN: Duration = PATIENCE.saturating_add(LAST_WORDS);

/// What runs beside the member's threads.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    pub(super) duties: Duties,
    /// Listeners for clients; they end with `Running::shutdown`.
    pub(super) clients: JoinSet<()>,
    /// Listeners for members; they end with `stop_peers`.
    pub(super) peers: JoinSet<()>,
    pub(super) stop_peers: watch::Sender<bool>,
}

impl Tasks {
    /// Ends all; takes no longer than [`DRAIN`] and a little.
    pub(super) async fn stop(mut self, running: &Running) {
        running.shutdown.send_replace(true);
        let mut served = pin!(async { while self.clients.join_next().await.is_some() {} });
        if tokio::time::timeout(PATIENCE, &mut served).await.is_err() {
            tracing::warn!("drain timeout expired; canceling in-flight requests");
            drop(tokio::time::timeout(LAST_WORDS, running.give_up()).await);
            served.await;
        }
        self.duties.end().await;
        // Ends the streams to and from other members, which have no end of their own.
        running.peers.stop();
        self.stop_peers.send_replace(true);
        while self.peers.join_next().await.is_some() {}
    }
}
