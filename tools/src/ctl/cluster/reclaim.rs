//! Frees the space of a cluster's history, for `alarm disarm --compact`.
use varve_client::proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, Member, MemberListRequest, StatusRequest,
};
use varve_client::{Client, Error};
use varve_diagnosis::name_of;
use varve_diagnosis::units::signed_size;
use varve_proto::rpc::RpcError;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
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

/// Returns the size of the member's database afterwards.
async fn shrink(context: &Context, member: &Member, revision: i64) -> Result<String, Failure> {
    let mut client = context.patient_client()?.at(&member.client_urls[0])?;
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
    // Releases before 3.6 do not report their quota.
    if (1..=status.db_size).contains(&status.db_size_quota) {
        let text = format!(
            "its live data ({size}) exceeds the quota; delete keys or increase --quota-backend-bytes, and repeat this command"
        );
        return Err(Failure::new(Exit::Error, text));
    }
    Ok(size)
}
