//! Frees the space of a cluster's history, for `alarm disarm --compact`.
use varve_client::proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, Member, MemberListRequest, StatusRequest,
};
use varve_client::{Client, Error};
use varve_diagnosis::units::signed_size;
use varve_diagnosis::{Metrics, name_of, usable_urls};
use varve_proto::rpc::RpcError;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::{tell, text};

/// Compacts to the current revision, and defragments one member after another, because etcd serves no requests meanwhile.
///
/// Returns the IDs of the members on which that failed, or which are still over their quota.
pub(super) async fn reclaim(context: &Context, client: &Client) -> Result<Vec<u64>, Failure> {
    let request = MemberListRequest { linearizable: true };
    let mut members = checked(client, client.member_list(request).await)?.members;
    members.sort_by_key(|member| member.is_learner);
    // After that linearizable read, the status includes the operator's latest deletions.
    let status = checked(client, client.status(StatusRequest {}).await)?;
    let revision = status.header.unwrap_or_default().revision;
    let mut failed = Vec::new();
    // A member without client URLs has never started.
    for member in members.iter().filter(|it| !it.client_urls.is_empty()) {
        let outcome = match shrink(context, member, revision).await {
            Ok(size) => format!("compacted revision {revision}, and defragmented to {size}"),
            Err(failure) => {
                failed.push(member.id);
                failure.message.unwrap_or_default()
            }
        };
        let line = format!("member {}: {outcome}", name_of(member));
        tell(text::line(&line))?;
    }
    Ok(failed)
}

/// Describes the size of the member's database afterwards.
async fn shrink(context: &Context, member: &Member, revision: i64) -> Result<String, Failure> {
    let http = Http::new(&context.global)?;
    let urls = usable_urls(member, http.requires_tls());
    let url = urls.map_err(|cause| Failure::new(Exit::Error, cause))?[0];
    let mut client = context.patient_client()?.at(url)?;
    if let Some(timeout) = context.long_timeout() {
        client = client.with_timeout(timeout);
    }
    // A physical compaction waits only for the member that receives it, and does so even if it is a repetition.
    let request = CompactionRequest {
        revision,
        physical: true,
    };
    let work = async {
        // A learner rejects the request, and gets the compaction from the log.
        if !member.is_learner {
            match client.compact(request).await {
                Err(Error::Status(status)) if status.message == RpcError::Compacted.text() => {}
                outcome => _ = outcome?,
            }
        }
        client.defragment(DefragmentRequest {}).await?;
        client.status(StatusRequest {}).await
    };
    let status = context.while_reachable(&client, Box::pin(work)).await?;
    let size = signed_size(status.db_size);
    let quota = match status.db_size_quota {
        0 => quota_in_metrics(&http, url).await,
        quota => Some(quota),
    };
    let Some(quota) = quota else {
        return Ok(format!("{size}; its quota is unknown"));
    };
    if (1..=status.db_size).contains(&quota) {
        let text = format!(
            "its live data ({size}) exceeds the quota; delete keys or increase --quota-backend-bytes, and repeat this command"
        );
        return Err(Failure::new(Exit::Error, text));
    }
    Ok(size)
}

/// Releases before 3.6 do not have the quota in their status.
#[expect(clippy::cast_possible_truncation, reason = "a size, as a float")]
async fn quota_in_metrics(http: &Http, url: &str) -> Option<i64> {
    let metrics = Metrics::parse(&http.metrics(url).await.ok()?.body);
    Some(metrics.sum("etcd_server_quota_backend_bytes")? as i64)
}
