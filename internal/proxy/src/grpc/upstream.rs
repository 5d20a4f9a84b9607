//! Calls to the cluster in the name of a client of the proxy.
use bytes::Bytes;
use http::HeaderValue;
use varve_client::{Client, Error, Method as Upstream};
use varve_proto::prost::Message;
use varve_proto::rpc::{Method, Status};
use varve_rpc::{EncodedMessage, MessageBuilder, RequestCtx};

/// The token that the client sent.
pub(super) fn token(ctx: &RequestCtx) -> Option<HeaderValue> {
    let mut token = HeaderValue::from_str(ctx.token()?).ok()?;
    // This hides it from `Debug`.
    token.set_sensitive(true);
    Some(token)
}

/// The client that speaks for whoever sent this token.
pub(super) fn speaking_for(client: &Client, token: Option<HeaderValue>) -> Client {
    match token {
        Some(token) => client.clone().with_token(token),
        None => client.clone(),
    }
}

/// A method of the cluster, with the retry policy of etcd's client.
pub(super) fn upstream(method: Method) -> Upstream {
    let is_repeatable = matches!(
        method,
        Method::Range
            | Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            | Method::MemberList
            | Method::Alarm
            | Method::Status
            | Method::Hash
            | Method::HashKv
            | Method::Snapshot
            | Method::MoveLeader
            | Method::UserGet
            | Method::UserList
            | Method::RoleGet
            | Method::RoleList
            | Method::HealthCheck
            | Method::HealthList
    );
    if is_repeatable {
        Upstream::repeatable(method.path())
    } else {
        Upstream::once(method.path())
    }
}

/// What the client of the proxy is told.
pub(super) fn refusal(error: Error) -> Status {
    match error {
        Error::Status(status) => Status::new(status.code.into(), status.message),
        other => Status::unknown(other.to_string()),
    }
}

/// Calls a method with a message that was changed on its way.
pub(super) async fn call<A: Message + Default>(
    client: &Client,
    method: Method,
    request: &impl Message,
) -> Result<A, Status> {
    let answer = client
        .call(upstream(method), &request.encode_to_vec())
        .await;
    A::decode(answer.map_err(refusal)?).map_err(|error| Status::internal(error.to_string()))
}

/// An answer as it came.
pub(super) fn encoded(answer: Bytes) -> EncodedMessage {
    let mut message = MessageBuilder::with_capacity(answer.len().min(4096));
    message.push(answer);
    message.finish()
}
