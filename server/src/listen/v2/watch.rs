//! Waiting clients: a body that gives events as they happen.
//!
//! A client that waits costs its connection's task and this body. hyper notices when it goes away, and drops both.
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::BodyExt as _;
use varve_rpc::HttpBody;
use varve_v2store::{KEYS, Watcher};

use crate::member::core::Core;

struct Events {
    watcher: Watcher,
    /// Completes when the server begins to stop, or is fenced.
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
}

/// The events of a watcher, each a line of JSON.
pub(super) fn events(core: &Arc<Core>, watcher: Watcher) -> HttpBody {
    let core = Arc::clone(core);
    let events = Events {
        watcher,
        stop: Box::pin(async move {
            tokio::select! {
                biased;
                () = core.shutdown_signal() => {}
                () = core.fence().wait() => {}
            }
        }),
    };
    events.map_err(|never| match never {}).boxed_unsync()
}

impl Body for Events {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        let event = ready!(self.watcher.poll_next(cx));
        Poll::Ready(event.map(|event| {
            let mut json = event.to_json(KEYS);
            json.push(b'\n');
            Ok(Frame::data(json.into()))
        }))
    }
}
