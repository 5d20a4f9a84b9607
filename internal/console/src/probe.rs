//! Asks members for their status. `varvectl doctor` and `top` use this too, so that all three agree on who is down.
use std::error::Error as StdError;
use std::io;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{Member, StatusRequest, StatusResponse};
use varve_client::{Client, Code, Error, tls};
use varve_diagnosis::failure::{Cause, Failure, Refusal, plain};
use varve_diagnosis::own_urls;

/// Connects and logs in within `connect_timeout`, and then gets the status within `timeout`.
pub async fn status(
    client: &Client,
    connect_timeout: Duration,
    timeout: Duration,
) -> Result<StatusResponse, Failure> {
    // A request would time out before its dial does, and lose the cause.
    let connected = tokio::time::timeout(connect_timeout, Box::pin(client.connect())).await;
    connected
        .map_err(|_| Failure::new(Cause::TimedOut, "timed out while connecting"))?
        .map_err(|error| failure(client, error))?;
    let client = client.clone().with_timeout(timeout);
    let response = Box::pin(client.status(StatusRequest {})).await;
    response.map_err(|error| failure(&client, client.unreachable().map_or(error, Error::from)))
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
pub fn request_failure(error: &Error) -> Failure {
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

/// Rejects a status that another server sent from the member's client URL. `cluster_id` is the member list's.
pub fn verify_identity(
    member: &Member,
    cluster_id: u64,
    status: StatusResponse,
) -> Result<StatusResponse, Failure> {
    // A gRPC proxy lists itself without an ID.
    let (cause, target) = match status.header.filter(|_| member.id != 0) {
        Some(header) if cluster_id != 0 && header.cluster_id != cluster_id => (
            Cause::OtherCluster,
            format!(
                "a different cluster, with the cluster ID {:x}",
                header.cluster_id
            ),
        ),
        Some(header) if header.member_id != member.id => {
            (Cause::OtherMember, format!("member {:x}", header.member_id))
        }
        _ => return Ok(status),
    };
    Err(Failure::new(
        cause,
        format!("its client URL leads to {target}"),
    ))
}

/// Runs `query` at the member's [`own_urls`] in turn, until `failure_of` finds no failure in its result.
///
/// If all fail, it prefers a rejection, which may come from the member. A response from another server says least about it.
/// Fails if the member has no usable URL.
pub async fn query_member<T, F: Future<Output = T>>(
    member: &Member,
    members: &[Member],
    requires_tls: bool,
    query: impl Fn(String) -> F,
    failure_of: fn(&T) -> Option<&Failure>,
) -> Result<T, Failure> {
    let urls = own_urls(member, members, requires_tls);
    let mut failures = Vec::new();
    for url in urls.map_err(|why| Failure::new(Cause::OutOfReach, why))? {
        let result = query(url.clone()).await;
        if failure_of(&result).is_none() {
            return Ok(result);
        }
        failures.push(result);
    }
    let rank = |it: &T| failure_of(it).map(|it| (it.cause.is_other_server(), it.cause.is_down()));
    let best = failures.into_iter().min_by_key(rank);
    best.ok_or_else(|| Failure::new(Cause::Refused, "no client URLs published"))
}

/// Interprets the outcome of a linearizable read. Servers check permissions after they have confirmed the quorum.
pub fn proves_quorum(error: Option<Error>) -> bool {
    error.is_none_or(|it| it.code() == Some(Code::PermissionDenied))
}

/// Tries a linearizable read. If it succeeds, the members that seemed down may only be out of reach.
///
/// Call it if [`Probed::is_quorum_loss_unproven`](varve_diagnosis::Probed::is_quorum_loss_unproven).
pub async fn confirm_quorum_loss(
    client: &Client,
    statuses: Vec<(&Member, &mut Result<StatusResponse, Failure>)>,
) {
    if !proves_quorum(Box::pin(client.get("health")).await.err()) {
        return;
    }
    for (member, status) in statuses {
        if let Err(failure) = status
            && failure.cause.is_down()
            && !member.client_urls.is_empty()
        {
            let text = format!(
                "the cluster has a quorum, but this member's client URL is unreachable from here: {}",
                plain(&failure.text)
            );
            *failure = Failure::new(Cause::OutOfReach, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use varve_client::proto::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn another_server_at_one_url_does_not_hide_the_error_at_another() {
        for [best, other] in [
            [Cause::Refused, Cause::OtherMember],
            [Cause::Refused, Cause::OtherCluster],
            [Cause::LoginRejected, Cause::Refused],
            [Cause::Unknown, Cause::TimedOut],
        ] {
            for causes in [[best, other], [other, best]] {
                let member = Member {
                    client_urls: vec!["0".to_owned(), "1".to_owned()],
                    ..Member::default()
                };
                let fail = |url: String| {
                    std::future::ready(Failure::new(causes[url.parse::<usize>().unwrap()], ""))
                };
                let query = query_member(&member, &[], false, fail, |it| Some(it));
                let result = std::pin::pin!(query)
                    .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
                assert_eq!(result, std::task::Poll::Ready(Ok(Failure::new(best, ""))));
            }
        }
    }

    #[test]
    fn another_servers_status_is_rejected() {
        let member = Member {
            id: 2,
            ..Member::default()
        };
        let cause = |cluster_id, member_id| {
            let mut status = StatusResponse::default();
            let header = status.header.insert(ResponseHeader::default());
            (header.cluster_id, header.member_id) = (cluster_id, member_id);
            verify_identity(&member, 7, status).err().map(|it| it.cause)
        };
        assert_eq!(cause(7, 2), None);
        assert_eq!(cause(7, 1), Some(Cause::OtherMember));
        assert_eq!(cause(8, 2), Some(Cause::OtherCluster));
    }
}
