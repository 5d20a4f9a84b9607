//! What a connection is told from outside, beside its bytes.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use varve_wire::Reason;

use super::{End, FAREWELL, Http2, SIGNAL};
use crate::memory::Account;
use crate::port::stopped;

/// How long open calls may continue on a connection that is shed. Watches never end by themselves.
const SHED_GRACE: Duration = Duration::from_secs(2);

/// What comes from outside.
#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    Stop,
    /// The client should move to another server.
    Shed,
    /// The calls that were open then have had their time.
    Evict,
    /// Some time has passed since the stop.
    Late,
    Cut,
}

pub(super) type Signals = Pin<Box<dyn Future<Output = Signal> + Send>>;

/// The next signal: the account's, or the one that `other` ends with.
pub(super) fn signals(
    account: &Arc<Account>,
    other: impl Future<Output = Signal> + Send + 'static,
) -> Signals {
    let account = Arc::clone(account);
    Box::pin(async move {
        tokio::select! {
            () = account.is_cut() => Signal::Cut,
            signal = other => signal,
        }
    })
}

pub(super) async fn stop_or_shed(
    stop: watch::Receiver<bool>,
    shed: Option<watch::Receiver<bool>>,
) -> Signal {
    let shed = async { shed?.wait_for(|shed| *shed).await.ok().map(drop) };
    tokio::select! {
        () = stopped(stop) => Signal::Stop,
        Some(()) = shed => Signal::Shed,
    }
}

impl<S, C, F> Http2<S, C, F> {
    pub(super) fn signal(&mut self) -> Option<End> {
        loop {
            let cx = &mut Context::from_waker(&self.own[SIGNAL].waker);
            let Poll::Ready(signal) = self.signals.as_mut().poll(cx) else {
                return None;
            };
            match signal {
                Signal::Cut => return Some(End::Cut),
                Signal::Stop => {
                    self.was_idle = self.wire.streams() == 0;
                    self.wire.stop();
                    self.signals = signals(&self.site.account, async {
                        sleep(FAREWELL).await;
                        Signal::Late
                    });
                }
                Signal::Shed => {
                    self.wire.stop();
                    self.signals = signals(&self.site.account, async {
                        sleep(SHED_GRACE).await;
                        Signal::Evict
                    });
                }
                Signal::Evict => {
                    // Renewals do not use this member's disk, and the client may know no other member.
                    if !self
                        .places
                        .iter()
                        .any(|slot| slot.stream.is_some() && slot.keeps_leases)
                    {
                        return Some(End::Cut);
                    }
                    for slot in self.places.iter_mut().filter(|slot| !slot.keeps_leases) {
                        if let Some(stream) = slot.stream {
                            // etcd's client resumes a watch after this code, and does not repeat a write.
                            self.wire.reset(stream, Reason::INTERNAL_ERROR);
                            slot.clear();
                        }
                    }
                    self.signals = signals(&self.site.account, std::future::pending());
                }
                // The client is gone, or stands still.
                Signal::Late if self.was_idle && self.wire.streams() == 0 => {
                    return Some(End::Cut);
                }
                Signal::Late => {
                    self.signals = signals(&self.site.account, std::future::pending());
                }
            }
        }
    }
}
