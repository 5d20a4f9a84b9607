//! Whether the same log gave the members the same revision and auth revision.
//!
//! No API returns these together with their Raft index, so each sample has a range of indexes. Revisions never
//! decrease. A member that has applied at least as much as another and has a lower revision has therefore diverged.
use futures_util::future::join_all;
use varve_client::Client;
use varve_client::proto::etcdserverpb::StatusRequest;
use varve_diagnosis::{Finding, Metrics};
use varve_survey::{Seen, Transport as _};

use crate::ctl::http::Http;

#[derive(Debug)]
struct Sample {
    member: String,
    /// The applied index before the revisions were read.
    min_index: u64,
    /// The commit index afterwards.
    max_index: u64,
    revision: i64,
    auth_revision: Option<f64>,
}

pub(super) async fn check(client: &Client, http: &Http, seen: &[Seen]) -> Option<Finding> {
    let reachable: Vec<_> = seen.iter().filter(|seen| seen.status.is_ok()).collect();
    if reachable.len() < 2 {
        return None;
    }
    let compare = async || {
        let mut samples = Vec::new();
        // Under load, only samples of different rounds have ranges that do not overlap.
        for _ in 0..3 {
            let round = join_all(reachable.iter().map(|seen| sample(client, http, seen)));
            samples.extend(round.await.into_iter().flatten());
        }
        samples.iter().find_map(|earlier| {
            samples
                .iter()
                .find_map(|later| contradiction(earlier, later))
        })
    };
    // A member can briefly report an outdated commit index, whereas a divergence persists.
    compare().await?;
    compare().await
}

async fn sample(client: &Client, http: &Http, seen: &Seen) -> Option<Sample> {
    let route = seen.route.as_ref()?;
    let client = route.client(client).ok()?;
    let status = async || {
        let status = client.status(StatusRequest {}).await.ok()?;
        (status.header.as_ref()?.member_id == seen.member.id).then_some(status)
    };
    let min_index = status().await?.raft_applied_index;
    let revision = status().await?.header?.revision;
    let reply = if seen.reply.is_ok() {
        http.metrics(route).await.ok()
    } else {
        None
    };
    let after = status().await?;
    Some(Sample {
        member: seen.name(),
        min_index,
        max_index: after.raft_index.max(after.raft_applied_index),
        revision,
        auth_revision: reply
            .and_then(|reply| Metrics::parse(&reply.body).sum("etcd_debugging_auth_revision")),
    })
}

fn contradiction(earlier: &Sample, later: &Sample) -> Option<Finding> {
    if earlier.max_index > later.min_index {
        return None;
    }
    let (what, high, low) = match earlier.auth_revision.zip(later.auth_revision) {
        // An unused auth store is at 0 or 1.
        Some((high, low)) if high > low.max(1.0) => {
            ("auth revision", high.to_string(), low.to_string())
        }
        _ if earlier.revision > later.revision => (
            "revision",
            earlier.revision.to_string(),
            later.revision.to_string(),
        ),
        _ => return None,
    };
    let (ahead, behind) = (&earlier.member, &later.member);
    let finding = Finding::bad(
        format!("Members {ahead} and {behind} have different {what}s for the same log"),
        format!(
            "{ahead} reached {high} by Raft index {}, but {behind} is at {low} after index {}. A member may lack acknowledged writes.",
            earlier.max_index, later.min_index
        ),
    );
    Some(finding.step("Save a snapshot of both. Then remove the member that differs from the majority, and add it again."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_and_concurrent_writes_are_not_divergence() {
        let at = |min_index, max_index, revision| Sample {
            member: String::new(),
            min_index,
            max_index,
            revision,
            auth_revision: None,
        };
        assert!(contradiction(&at(9, 9, 5), &at(8, 9, 4)).is_none());
        assert!(contradiction(&at(9, 10, 6), &at(9, 9, 5)).is_none());
        assert!(contradiction(&at(9, 10, 6), &at(10, 12, 5)).is_some());
    }
}
