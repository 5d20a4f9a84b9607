//! The time that a client has for the head of a request, from its first byte on.
//!
//! hyper counts from the end of the last answer, and would cut connections that a client keeps for later. It alone
//! knows when it reads a head, so its timer stays, and this one goes on for as long as nothing has come.
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;
use tokio::time::{self, Instant};

/// How long a head may take.
pub(super) const HEAD_LIMIT: Duration = Duration::from_secs(30);

/// When the client began to say something that was not answered yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Begun(Arc<Mutex<Option<Instant>>>);

impl Begun {
    /// The client has said something.
    pub(super) fn heard(&self) {
        self.0.lock().get_or_insert_with(Instant::now);
    }

    /// The server has.
    pub(super) fn answered(&self) {
        *self.0.lock() = None;
    }
}

impl Timer for Begun {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until((Instant::now() + duration).into())
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeaderTimeout {
            begun: self.clone(),
            timer: Box::pin(time::sleep_until(deadline.into())),
        })
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

/// Ends when a head has taken too long.
struct HeaderTimeout {
    begun: Begun,
    timer: Pin<Box<time::Sleep>>,
}

impl Sleep for HeaderTimeout {}

impl Future for HeaderTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let now = Instant::now();
            let end = self.begun.0.lock().unwrap_or(now) + HEAD_LIMIT;
            if end <= now {
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(end);
        }
    }
}
