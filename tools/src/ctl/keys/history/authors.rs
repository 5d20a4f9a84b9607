//! Finds the time and the author of revisions.
//!
//! Only the member that received a write knows its author, so all members are queried. This is best effort: etcd has
//! no such report, and an unreachable member costs one short timeout.
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use varve_archive::format_time;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use varve_diagnosis::reports::{Change, Changes};

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::{Http, HttpError};
use crate::ctl::output::{tell, text};
use crate::go_text::go_quoted;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Keeps the URL short.
const REVISIONS_PER_REQUEST: usize = 250;

/// Returns what the members know about `revisions`. Unknown revisions are absent.
pub(super) async fn find(
    context: &Context,
    client: &Client,
    revisions: &[i64],
) -> Result<BTreeMap<i64, Change>, Failure> {
    let mut found = BTreeMap::<i64, Change>::new();
    if revisions.is_empty() {
        return Ok(found);
    }
    let timeout = TIMEOUT.min(context.global.command_timeout);
    let http = Http::new(&context.global)?.with_timeout(timeout);
    let client = client.clone().with_timeout(timeout);
    let members = members(&client).await.unwrap_or_default();
    let given = &context.global.endpoints;
    let uses_tls = context.global.tls()?.is_some() || given.iter().any(|url| is_tls(url));
    let advertised = members
        .members
        .iter()
        .flat_map(|member| &member.client_urls);
    // Never send credentials in plain text if the user chose TLS.
    let others = advertised.filter(|url| {
        (is_tls(url) || !uses_tls) && !given.iter().any(|known| address(known) == address(url))
    });
    let cluster_id = members.header.map(|header| header.cluster_id);
    let (http, client) = (&http, &client);
    let queries = given.iter().chain(others).map(|url| async move {
        let mut changes = query(http, url, revisions).await;
        // An advertised URL such as localhost may lead to another cluster from here.
        if changes.is_ok() && !given.contains(url) && cluster_at(client, url).await != cluster_id {
            changes = Err((None, "failed to confirm its cluster ID".to_owned()));
        }
        (url, changes)
    });
    let mut failures = Vec::new();
    for (url, changes) in join_all(queries).await {
        match changes {
            Ok(changes) => changes
                .into_iter()
                .for_each(|change| merge(&mut found, change)),
            Err((Some(404), _)) => {}
            Err((_, reason)) => failures.push(format!("{url}: {reason}")),
        }
    }
    let has_author = |revision| found.get(revision).is_some_and(|c| c.author.is_some());
    if !failures.is_empty() && !revisions.iter().all(has_author) {
        let failures = text::line(&failures.join("; "));
        tell(format_args!(
            "Warning: times or users may be missing: failed to query {failures}"
        ))?;
    }
    Ok(found)
}

fn is_tls(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

fn address(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

async fn members(client: &Client) -> Option<MemberListResponse> {
    client.member_list(MemberListRequest::default()).await.ok()
}

async fn cluster_at(client: &Client, url: &str) -> Option<u64> {
    Some(members(&client.at(url).ok()?).await?.header?.cluster_id)
}

async fn query(http: &Http, url: &str, revisions: &[i64]) -> Result<Vec<Change>, HttpError> {
    let mut changes = Vec::new();
    for revisions in revisions.chunks(REVISIONS_PER_REQUEST) {
        let revisions: Vec<_> = revisions.iter().map(i64::to_string).collect();
        let path = format!("/varve/changes?revisions={}", revisions.join(","));
        changes.extend(http.report_or_status::<Changes>(url, &path).await?.changes);
    }
    Ok(changes)
}

/// Prefers an audit record, and then the earliest time, because a lagging member applies a revision late.
fn merge(found: &mut BTreeMap<i64, Change>, change: Change) {
    let rank = |change: &Change| (change.author.is_none(), change.time_ms.unwrap_or(u64::MAX));
    let known = found.get(&change.revision);
    if rank(&change) < known.map_or((true, u64::MAX), rank) {
        found.insert(change.revision, change);
    }
}

/// The end of a revision's heading, such as ` at TIME by "alice" from 10.0.0.7:41234 (Put)`.
pub(super) fn describe(change: &Change) -> String {
    let mut parts = vec![String::new()];
    if let Some(time_ms) = change.time_ms {
        parts.push(match change.author {
            Some(_) => format!("at {}", format_time(time_ms)),
            None => format!(
                "at about {}",
                format_time(time_ms - time_ms % 1000).replace(".000Z", "Z")
            ),
        });
    }
    if let Some(author) = &change.author {
        if !author.user.is_empty() {
            parts.push(format!("by {}", go_quoted(author.user.as_bytes())));
        }
        if !author.address.is_empty() {
            parts.push(format!("from {}", text::line(&author.address)));
        }
        parts.push(format!("({})", text::line(&author.method)));
    }
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn an_audit_record_wins_and_its_user_is_escaped() {
        let mut found = BTreeMap::new();
        let mut add = |change: Value| {
            merge(&mut found, from_value(change).unwrap());
            found.get(&7).map(describe)
        };
        assert_eq!(add(json!({"revision": 7})), None);
        let about = Some(" at about 1970-01-01T00:00:01Z".to_owned());
        assert_eq!(add(json!({"revision": 7, "time_ms": 1500})), about);
        assert_eq!(add(json!({"revision": 7, "time_ms": 9000})), about);
        let author = json!({"user": "a\u{1b}b", "address": "10.0.0.7:1", "method": "Put"});
        assert_eq!(
            add(json!({"revision": 7, "time_ms": 1600, "author": author})).unwrap(),
            r#" at 1970-01-01T00:00:01.600Z by "a\x1bb" from 10.0.0.7:1 (Put)"#
        );
    }
}
