//! Requests to one server, and the causes of their failures.
use std::error::Error as StdError;
use std::io;
use std::time::Duration;

use varve_client::proto::etcdserverpb::watch_request::RequestUnion;
use varve_client::proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, StatusRequest, StatusResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use varve_client::{Client, Code, Error, Method, tls};
use varve_diagnosis::failure::{Cause, Failure, Refusal};

#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For the first response of an endpoint.
    pub dial: Duration,
    /// For connecting and logging in.
    pub connect: Duration,
    /// For a status request.
    pub status: Duration,
}

impl Timeouts {
    pub const fn all(timeout: Duration) -> Self {
        Self {
            dial: timeout,
            connect: timeout,
            status: timeout,
        }
    }
}

/// Connects and logs in. A request would time out before its dial does, and lose the cause.
pub(crate) async fn connect(client: &Client, timeout: Duration) -> Result<(), Failure> {
    let connected = tokio::time::timeout(timeout, Box::pin(client.connect())).await;
    connected
        .map_err(|_| Failure::new(Cause::TimedOut, "timed out while connecting"))?
        .map_err(|error| failure(client, error))
}

/// Gets the status at the client's only endpoint.
pub(crate) async fn status(client: &Client, timeouts: Timeouts) -> Result<StatusResponse, Failure> {
    connect(client, timeouts.connect).await?;
    let client = client.clone().with_timeout(timeouts.status);
    let response = Box::pin(client.status(StatusRequest {})).await;
    response.map_err(|error| failure(&client, client.unreachable().map_or(error, Error::from)))
}

/// The IDs that the server at `url` reveals to a client without credentials. Fails if there is no connection.
pub(crate) async fn sender(
    anonymous: &Client,
    url: &str,
    timeouts: Timeouts,
) -> Result<Option<ResponseHeader>, Failure> {
    let client = anonymous.at(url).map_err(|it| request_failure(&it))?;
    connect(&client, timeouts.connect).await?;
    match status(&client, timeouts).await {
        Ok(status) => Ok(status.header),
        Err(why) if why.cause.is_down() => Err(why),
        Err(_) => {
            let header = tokio::time::timeout(timeouts.status, Box::pin(watch_header(&client)));
            Ok(header.await.ok().flatten())
        }
    }
}

/// With authentication, a status needs a user, but the response that rejects a watch still has a header.
async fn watch_header(client: &Client) -> Option<ResponseHeader> {
    let method = Method::once("/etcdserverpb.Watch/Watch");
    let mut stream = client.exchange::<WatchResponse>(method).await.ok()?;
    let request = WatchCreateRequest {
        key: "health".into(),
        ..WatchCreateRequest::default()
    };
    stream.send(&WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(request)),
    });
    stream.next().await.ok()??.header
}

fn failure(client: &Client, error: Error) -> Failure {
    let dials = client.dial_errors().unwrap_or_default();
    let causes = dials.iter().map(|error| transport_cause(&**error));
    // An endpoint that is down must not hide that another one rejects a certificate.
    match causes.min_by_key(|cause| cause.is_down()) {
        Some(cause) => Failure::new(cause, error),
        None => request_failure(&error),
    }
}

/// Classifies an error that is not a dial's.
pub(crate) fn request_failure(error: &Error) -> Failure {
    let cause = match error.status() {
        Some(status) if status.code == Code::DeadlineExceeded => Cause::TimedOut,
        Some(status) => Cause::of_response(&status.message),
        None => Cause::Unknown,
    };
    Failure::new(cause, error)
}

/// Classifies the error of a dial, or of an HTTP exchange.
pub fn transport_cause(error: &(dyn StdError + 'static)) -> Cause {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NotFound, TimedOut};
    match (
        tls::Refusal::of(error),
        error.downcast_ref().map(io::Error::kind),
    ) {
        (Some(refusal), _) => Cause::TlsRejected(match refusal {
            tls::Refusal::Expired => Refusal::Expired,
            tls::Refusal::OtherName => Refusal::OtherName,
            tls::Refusal::ByPeer => Refusal::ByPeer,
            _ => Refusal::Untrusted,
        }),
        (_, Some(ConnectionRefused | HostUnreachable | NotFound)) => Cause::Refused,
        (_, Some(TimedOut)) => Cause::TimedOut,
        _ => Cause::Unknown,
    }
}

/// Like [`proves_quorum`], for member `id` only. A gRPC proxy may have passed the read to another member.
pub(crate) fn proves_quorum_of(id: u64, read: Result<RangeResponse, Error>) -> bool {
    match read {
        Ok(response) => response.header.is_some_and(|it| it.member_id == id),
        Err(error) => proves_quorum(Some(error)),
    }
}

/// A linearizable read.
pub(crate) async fn read(client: Client) -> Result<RangeResponse, Error> {
    let request = RangeRequest {
        key: "health".into(),
        ..RangeRequest::default()
    };
    Box::pin(client.range(request)).await
}

/// Interprets the outcome of a linearizable read. Servers check permissions after they have confirmed the quorum.
pub(crate) fn proves_quorum(error: Option<Error>) -> bool {
    error.is_none_or(|it| it.code() == Some(Code::PermissionDenied))
}
