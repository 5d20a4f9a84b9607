//! A single watch on its own stream.
//!
//! The client's `Watcher` resumes after errors and drops duplicates, which would hide the faults that the benchmark
//! checks for.

use varve_client::proto::etcdserverpb::watch_request::RequestUnion;
use varve_client::proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use varve_client::{Client, Error, Exchange, Method};

#[derive(Debug)]
pub(super) struct Watch(Exchange<WatchResponse>);

impl Watch {
    /// Creates a watch that requires a leader, and waits for the confirmation.
    pub(super) async fn open(client: &Client, request: WatchCreateRequest) -> Result<Self, Error> {
        let client = client.clone().requiring_leader();
        let method = Method::once("/etcdserverpb.Watch/Watch");
        let mut watch = Self(Box::pin(client.exchange(method)).await?);
        watch.send(RequestUnion::CreateRequest(request));
        watch.next().await?;
        Ok(watch)
    }

    pub(super) fn request_progress(&mut self) {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }

    fn send(&mut self, request: RequestUnion) {
        let request_union = Some(request);
        self.0.send(&WatchRequest { request_union });
    }

    /// The next response. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<WatchResponse, Error> {
        match self.0.next().await? {
            None => Err(Error::WatchCanceled("the stream was closed".to_owned())),
            Some(response) if response.compact_revision != 0 => Err(Error::Compacted {
                revision: response.compact_revision,
            }),
            Some(response) if response.canceled => {
                Err(Error::WatchCanceled(response.cancel_reason))
            }
            Some(response) => Ok(response),
        }
    }
}
