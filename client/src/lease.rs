//! Leases, and what keeps them alive.
mod hub;
mod streams;

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use varve_proto::etcdserverpb::LeaseKeepAliveResponse;

use crate::error::Error;
pub(crate) use hub::{Beat, Keep, run};

/// Renews a lease until dropped. Returned by [`Client::keep_alive`](crate::Client::keep_alive).
///
/// The lease then expires after its TTL, unless [`Client::lease_revoke`](crate::Client::lease_revoke) ends it
/// earlier.
#[derive(Debug)]
pub struct KeepAlive {
    beats: watch::Receiver<Beat>,
    /// Keep-alives are sent while this reference exists. Other receivers of `beats` do not keep the lease alive.
    _wanted: Arc<()>,
    /// The task that keeps leases ends with the last of these.
    _hub: mpsc::UnboundedSender<Keep>,
}

impl KeepAlive {
    pub(crate) fn new(lease: i64, hub: mpsc::UnboundedSender<Keep>) -> Self {
        let (sender, beats) = watch::channel(Beat::Waiting);
        let wanted = Arc::new(());
        let keep = Keep {
            lease,
            beats: sender,
            wanted: Arc::downgrade(&wanted),
        };
        // The task lives while there is a sender.
        drop(hub.send(keep));
        Self {
            beats,
            _wanted: wanted,
            _hub: hub,
        }
    }

    /// Waits for the next keep-alive response, which arrives three times per TTL. The lease is renewed even if this
    /// is never called.
    ///
    /// # Errors
    /// [`Error::LeaseGone`] if the lease has expired or was revoked, or if no server was reachable for its TTL.
    /// The first response must arrive within the dial timeout plus 1 s, or within 6 s if that is longer.
    pub async fn next(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        loop {
            self.beats.changed().await.map_err(|_| Error::LeaseGone)?;
            let beat = self.beats.borrow_and_update().clone();
            if let Some(told) = beat.told() {
                return told;
            }
        }
    }

    /// Waits until the lease is revoked, has expired or may have expired.
    pub async fn ended(&self) {
        self.end().await;
    }

    /// Like [`Self::ended`], but the future does not keep the lease alive.
    pub(crate) fn end(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut beats = self.beats.clone();
        async move {
            loop {
                let beat = beats.borrow_and_update().clone();
                let changed = beats.changed();
                let is_open = match beat {
                    Beat::Gone => return,
                    Beat::Waiting => changed.await.is_ok(),
                    Beat::Alive(_, until) => {
                        matches!(tokio::time::timeout_at(until, changed).await, Ok(Ok(())))
                    }
                };
                if !is_open {
                    return;
                }
            }
        }
    }

    /// Waits until a response shows that the lease lasts beyond `time`, and returns its new expiry. The future does not
    /// keep the lease alive, and never completes if the lease ends first.
    pub(crate) fn renewal(&self, time: Instant) -> impl Future<Output = Instant> + Send + use<> {
        let mut beats = self.beats.clone();
        async move {
            loop {
                if let Beat::Alive(_, until) = *beats.borrow_and_update()
                    && until > time
                {
                    return until;
                }
                if beats.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        }
    }

    /// Whether [`Self::ended`] would return at once.
    pub fn is_ended(&self) -> bool {
        match *self.beats.borrow() {
            Beat::Gone => true,
            Beat::Waiting => self.beats.has_changed().is_err(),
            Beat::Alive(_, until) => until <= Instant::now(),
        }
    }
}
