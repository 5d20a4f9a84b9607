//! Whether the cluster has a leader, for clients that want to know (`hasleader`).
//!
//! A watcher of a key that nobody writes, on a stream that members end when they lose their leader. It runs while somebody
//! asks.
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_client::Client;
use varve_proto::etcdserverpb::WatchCreateRequest;

/// Never written; etcd's name for it.
const KEY: &str = "__lostleader";
/// No store comes that far.
const NEVER: i64 = i64::MAX - 2;
const PAUSE: Duration = Duration::from_millis(100);

/// Starts looking when somebody asks.
#[derive(Debug)]
pub(super) struct Leader {
    client: Client,
    /// Gone when the last one who asked is.
    lost: Mutex<std::sync::Weak<watch::Sender<bool>>>,
}

/// Tells when the leader is lost.
#[derive(Debug)]
pub(super) struct LeaderLost {
    lost: watch::Receiver<bool>,
    /// Keeps the task at work.
    _sender: Arc<watch::Sender<bool>>,
}

impl Leader {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client: client.requiring_leader(),
            lost: Mutex::default(),
        }
    }

    pub(super) fn subscribe(&self) -> LeaderLost {
        let mut lost = self.lost.lock();
        let sender = lost.upgrade().unwrap_or_else(|| {
            let sender = Arc::new(watch::Sender::new(false));
            *lost = Arc::downgrade(&sender);
            drop(tokio::spawn(look(
                self.client.clone(),
                Arc::downgrade(&sender),
            )));
            sender
        });
        LeaderLost {
            lost: sender.subscribe(),
            _sender: sender,
        }
    }
}

impl LeaderLost {
    /// Waits until there is no leader.
    pub(super) async fn wait(&mut self) {
        if self.lost.wait_for(|lost| *lost).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn look(client: Client, lost: std::sync::Weak<watch::Sender<bool>>) {
    while let Some(sender) = lost.upgrade() {
        let request = WatchCreateRequest {
            key: KEY.into(),
            start_revision: NEVER,
            ..WatchCreateRequest::default()
        };
        let watching = async {
            if let Ok(mut watcher) = client.watch(request).await {
                sender.send_replace(false);
                // It ends when the leader is lost, and says nothing before.
                while let Some(Ok(_)) = watcher.next().await {}
            }
        };
        tokio::select! {
            () = watching => {}
            () = sender.closed() => return,
        }
        sender.send_replace(true);
        drop(sender);
        tokio::time::sleep(PAUSE).await;
    }
}
