//! Leases: how long they have, and which keys go with them.
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, timeout_at};
use varve_client::proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use varve_client::{Client, Error};

/// Leases that are asked about at once.
const AT_ONCE: usize = 8;
/// The timeout for all leases of a page together.
const TIMEOUT: Duration = Duration::from_secs(4);

/// A part of all leases.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    /// Each lease's answer, or why there is none.
    pub(crate) leases: Vec<(i64, Result<LeaseTimeToLiveResponse, String>)>,
    pub(crate) total: usize,
    /// The last lease of this page, if others follow.
    pub(crate) next: Option<i64>,
}

/// Up to `limit` leases whose ids are greater than `after`.
pub(crate) async fn list(client: &Client, after: i64, limit: usize) -> Result<Page, Error> {
    let answer = client.lease_leases(LeaseLeasesRequest {}).await?;
    let mut ids: Vec<i64> = answer.leases.iter().map(|lease| lease.id).collect();
    ids.sort_unstable();
    let from = ids.partition_point(|id| *id <= after);
    let here = ids.iter().copied().skip(from).take(limit);
    let here: Vec<i64> = here.collect();
    let deadline = Instant::now() + TIMEOUT;
    let looks = here.iter().copied().map(|id| async move {
        let response = timeout_at(deadline, look(client, id)).await;
        response.unwrap_or_else(|_| {
            Err("timed out; only the leader knows the TTL, so check for quorum loss".to_owned())
        })
    });
    let looks: Vec<_> = looks.collect();
    let looks: Vec<_> = stream::iter(looks).buffered(AT_ONCE).collect().await;
    let leases: Vec<_> = here.into_iter().zip(looks).collect();
    let has_more = from + leases.len() < ids.len();
    Ok(Page {
        next: leases.last().map(|(id, _)| *id).filter(|_| has_more),
        total: ids.len(),
        leases,
    })
}

/// What is left of a lease, and its keys.
pub(crate) async fn look(client: &Client, id: i64) -> Result<LeaseTimeToLiveResponse, String> {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let answer = client.lease_time_to_live(request).await;
    answer.map_err(|error| error.to_string())
}
