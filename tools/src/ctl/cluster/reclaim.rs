//! Frees the space of a cluster's history, for `alarm disarm --compact`.
use varve_client::proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, MemberListRequest, RangeRequest, ResponseHeader,
    StatusRequest, StatusResponse,
};
use varve_client::{Client, Error};
use varve_diagnosis::units::signed_size;
use varve_diagnosis::{Metrics, is_nearly_full};
use varve_proto::rpc::RpcError;
use varve_survey::{Route, Seen, Survey};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::{tell, text};

/// The default of `--max-request-bytes`.
const REQUEST_BYTES: i64 = 3 << 19;

/// Whether a database leaves too little of its quota. A member rejects a write that would reach the quota, so success
/// needs room for the largest request, and a tenth of the quota for growth and for the reserve of a Kubernetes store.
fn lacks_headroom(size: i64, quota: i64) -> bool {
    quota > 0 && size > quota - quota / 10 - REQUEST_BYTES.min(quota / 2)
}

/// Near its quota, a member of a Kubernetes store rejects writes without an alarm.
fn is_reserve_active(metrics: &Metrics) -> bool {
    metrics.sum("varve_quota_reserve_active") >= Some(1.0)
}

/// Releases before 3.6 do not have the quota in their status.
#[expect(clippy::cast_possible_truncation, reason = "a size, as a float")]
fn quota(status: &StatusResponse, metrics: &Metrics) -> Option<i64> {
    match status.db_size_quota {
        0 => (metrics.sum("etcd_server_quota_backend_bytes")).map(|quota| quota as i64),
        quota => Some(quota),
    }
}

/// Fails unless a member is short of space. Without that or an alarm, a compaction would cost the history and cure nothing.
pub(super) async fn ensure_full(context: &Context, client: &Client) -> Result<(), Failure> {
    let request = MemberListRequest::default();
    let list = checked(client, client.member_list(request).await)?;
    let http = Http::new(&context.global)?;
    let members = context.survey(client, &http)?.members(&list).await;
    let mut unknown = Vec::new();
    for seen in members {
        let status = seen.status.as_ref().ok();
        match status.and_then(|it| Some((it.db_size, quota(it, &seen.metrics)?))) {
            _ if is_reserve_active(&seen.metrics) => return Ok(()),
            Some((size, quota)) if is_nearly_full(size, quota) => return Ok(()),
            Some(_) => {}
            None => unknown.push(seen.name()),
        }
    }
    let next = if unknown.is_empty() {
        "If writes still fail, run varvectl doctor".to_owned()
    } else {
        let names = unknown.join(", ");
        format!("These members could not be checked, so add them to --endpoints: {names}")
    };
    let text = format!(
        "nothing was compacted: there is no NOSPACE alarm, and no database is known to be near its quota. {next}"
    );
    Err(Failure::new(Exit::Error, text::line(&text)))
}

/// Compacts to the current revision, and defragments one member after another, because etcd serves no requests meanwhile.
///
/// Returns the IDs of the members on which that failed, or which are still full.
pub(super) async fn reclaim(context: &Context, client: &Client) -> Result<Vec<u64>, Failure> {
    let request = MemberListRequest { linearizable: true };
    let list = checked(client, client.member_list(request).await)?;
    // After that linearizable read, the status includes the operator's latest deletions.
    let status = checked(client, client.status(StatusRequest {}).await)?;
    let header = status.header.unwrap_or_default();
    // Only the operator's endpoints are known to lead to this cluster.
    let compaction = async |client: Client| compact(&client, header.revision).await;
    checked(client, context.scan(client, compaction).await)?;
    // From here, an advertised URL may lead nowhere, or to another cluster.
    let http = Http::new(&context.global)?;
    let survey = context.survey(client, &http)?;
    let mut members = survey.members(&list).await;
    members.sort_by_key(|seen| seen.member.is_learner);
    let mut failed = Vec::new();
    // A member without client URLs has never started.
    for seen in members
        .iter()
        .filter(|it| !it.member.client_urls.is_empty())
    {
        let outcome = match shrink(context, &survey, seen, &header).await {
            Ok(outcome) => outcome,
            Err(failure) => {
                failed.push(seen.member.id);
                failure.message.unwrap_or_default()
            }
        };
        let line = format!("member {}: {outcome}", seen.name());
        tell(text::line(&line))?;
    }
    Ok(failed)
}

fn is_compacted(error: &Error) -> bool {
    matches!(error, Error::Status(status) if status.message == RpcError::Compacted.text())
}

/// A physical compaction waits only for the member that receives it, and does so even if it is a repetition.
async fn compact(client: &Client, revision: i64) -> Result<(), Error> {
    let request = CompactionRequest {
        revision,
        physical: true,
    };
    match client.compact(request).await {
        Err(error) if !is_compacted(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Whether `revision` is the oldest one that the server still has.
async fn begins_at(client: &Client, revision: i64) -> bool {
    let read = |revision| RangeRequest {
        key: vec![0].into(),
        revision,
        ..RangeRequest::default()
    };
    let earlier = client.range(read(revision - 1)).await;
    earlier.is_err_and(|it| is_compacted(&it)) && client.range(read(revision)).await.is_ok()
}

/// Finds a route to the member, and its status. A voter there must have applied the compaction, so that repeating it
/// loses nothing. The IDs alone are no proof, because separate clusters with the default flags have the same ones.
async fn locate(
    context: &Context,
    survey: &Survey<'_>,
    seen: &Seen,
    cluster: &ResponseHeader,
) -> Result<(Route, StatusResponse), Failure> {
    let surveyed = seen.route.clone().filter(|_| seen.status.is_ok());
    for route in survey.endpoint_routes().into_iter().chain(surveyed) {
        let client = context.client()?;
        let probe = route.client(&client)?;
        let Ok(status) = probe.status(StatusRequest {}).await else {
            continue;
        };
        let ids = status.header.map(|it| (it.cluster_id, it.member_id));
        if ids != Some((cluster.cluster_id, seen.member.id)) {
            continue;
        }
        if !seen.member.is_learner && cluster.revision > 1 {
            if !begins_at(&probe, cluster.revision).await {
                continue;
            }
        } else if !route.is_confirmed() {
            let roster = Box::pin(survey.roster()).await;
            let verdict = survey.admit_change(route.url(), &roster, &client).await;
            verdict.map_err(|why| Failure::new(Exit::Error, why))?;
        }
        return Ok((route, status));
    }
    let text = seen.status.as_ref().err().map(ToString::to_string);
    let text = text.unwrap_or_else(|| {
        format!(
            "the server at {} has not applied the compaction, and may belong to another cluster; add this member to --endpoints",
            seen.url
        )
    });
    Err(Failure::new(Exit::Error, text))
}

/// Describes what was done. `cluster` has the revision of the compaction.
async fn shrink(
    context: &Context,
    survey: &Survey<'_>,
    seen: &Seen,
    cluster: &ResponseHeader,
) -> Result<String, Failure> {
    let fail = |text: String| Failure::new(Exit::Error, text);
    let (route, before) = Box::pin(locate(context, survey, seen, cluster)).await?;
    let (client, revision) = (route.client(&context.client()?)?, cluster.revision);
    let work = async |client: Client| {
        // A learner rejects the request, and gets the compaction from the log.
        if !seen.member.is_learner {
            compact(&client, revision).await?;
        }
        match client.defragment(DefragmentRequest {}).await {
            Err(error)
                if error
                    .to_string()
                    .contains(RpcError::NotSupportedForLearner.text()) =>
            {
                return Ok(None);
            }
            outcome => _ = outcome?,
        }
        client.status(StatusRequest {}).await.map(Some)
    };
    let after = checked(&client, context.scan(&client, work).await)?;
    let quota = quota(&before, &seen.metrics);
    let Some(after) = after else {
        let text = format!(
            "this learner rejects defragmentation, and keeps its {}",
            signed_size(before.db_size)
        );
        // A learner that is almost full would raise the alarm again with the next writes.
        let size = before.db_size;
        return if quota.is_some_and(|it| is_nearly_full(size, it) || lacks_headroom(size, it)) {
            Err(fail(format!(
                "{text}; stop it, run varveutl defrag on its data directory, start it, and repeat this command"
            )))
        } else {
            Ok(text)
        };
    };
    if after.header.is_none_or(|it| it.member_id != seen.member.id) {
        return Err(fail(format!(
            "{} leads to several members; pass each member's own endpoint",
            route.url()
        )));
    }
    let size = signed_size(after.db_size);
    if let Some(quota) = quota.filter(|quota| lacks_headroom(after.db_size, *quota)) {
        return Err(fail(format!(
            "its live data ({size}) leaves too little of the quota ({}) for new writes; delete keys or increase --quota-backend-bytes, and repeat this command",
            signed_size(quota)
        )));
    }
    let unknown = quota.map_or("; its quota is unknown", |_| "");
    Ok(format!(
        "compacted revision {revision}, and defragmented to {size}{unknown}"
    ))
}
