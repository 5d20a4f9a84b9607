//! Leases kept alive through the proxy: whoever asks for the same lease shares the request to the cluster.
//!
//! The sharing is `varve-client`'s: it asks for a lease at most twice a second, however many owners it has.
use varve_client::{Client, Error};
use varve_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest,
};
use varve_rpc::{EncodedMessage, RequestStream, ResponseSink, RpcError, Status, decode};

use super::leader::{self, LeaderLost};

/// Answers waited for at once on a stream; further requests wait to be read.
const MAX_WAITING: usize = 1024;

/// What the cluster says of a lease that could not be kept.
async fn last_word(client: &Client, id: i64) -> Result<LeaseKeepAliveResponse, Status> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let answer = client.lease_time_to_live(request).await;
    let answer = answer.map_err(super::upstream::refusal)?;
    Ok(LeaseKeepAliveResponse {
        header: answer.header,
        id,
        ttl: answer.ttl.max(0),
    })
}

/// Serves one stream until its client ends it.
pub(super) async fn serve(
    client: &Client,
    probe: Option<&LeaderLost>,
    mut requests: RequestStream,
    out: ResponseSink,
) -> Result<(), Status> {
    let mut waiting = tokio::task::JoinSet::new();
    let mut half_closed = false;
    while !half_closed || !waiting.is_empty() {
        tokio::select! {
            () = out.closed() => return Ok(()),
            () = leader::lost(probe) => return Err(RpcError::NoLeader.into()),
            message = requests.next(), if !half_closed && waiting.len() < MAX_WAITING => match message {
                Some(message) => {
                    let LeaseKeepAliveRequest { id } = decode(message?)?;
                    let mut kept = client.keep_alive(id);
                    waiting.spawn(async move { (id, kept.next().await) });
                }
                None => half_closed = true,
            },
            Some(answered) = waiting.join_next() => {
                let Ok((id, answer)) = answered else { continue };
                let answer = match answer {
                    Ok(answer) => answer,
                    // Gone, or no member could be asked in time.
                    Err(Error::LeaseGone) => last_word(client, id).await?,
                    Err(error) => return Err(super::upstream::refusal(error)),
                };
                out.send(EncodedMessage::encode(&answer)).await?;
            }
        }
    }
    Ok(())
}
