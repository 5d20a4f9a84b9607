//! Finds the time and the author of revisions.
//!
//! Only the member that received a write knows its author, so all members are queried. This is best effort: etcd has
//! no such report, and an unreachable member costs one short timeout.
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use varve_archive::format_time;
use varve_client::Client;
use varve_diagnosis::reports::{Change, Changes};
use varve_survey::{HttpError, Preference, Response, Survey};

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::Http;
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
    let paths: Vec<_> = revisions.chunks(REVISIONS_PER_REQUEST).map(path).collect();
    let Some((first, rest)) = paths.split_first() else {
        return Ok(found);
    };
    let timeout = TIMEOUT.min(context.global.command_timeout);
    let http = Http::new(&context.global)?.with_timeout(timeout);
    let survey = &Survey {
        preference: Preference::Endpoint,
        ..context.survey(client, &http)?.with_timeout(timeout)
    };
    let asked = match Box::pin(survey.ask(first)).await {
        Ok(asked) => asked,
        Err(_) => Box::pin(survey.ask_endpoints(first)).await,
    };
    let queries = (asked.responses.iter())
        .map(|it| async move { (&it.url, complete(survey, it, rest).await) });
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

fn path(revisions: &[i64]) -> String {
    let revisions: Vec<_> = revisions.iter().map(i64::to_string).collect();
    format!("/varve/changes?revisions={}", revisions.join(","))
}

/// The changes in a member's `first` response, followed by those at `paths`.
async fn complete(
    survey: &Survey<'_>,
    first: &Response<Changes>,
    paths: &[String],
) -> Result<Vec<Change>, HttpError> {
    let mut changes = first.report.clone()?.changes;
    for path in paths {
        changes.extend(survey.ask_again(first, path).await?.changes);
    }
    Ok(changes)
}

/// Prefers an audit record. Of two, the older one is from before a restore. Of two sampled times, the earlier is closer.
fn merge(found: &mut BTreeMap<i64, Change>, change: Change) {
    let rank = |change: &Change| {
        let audited = change.author.as_ref().and(change.time_ms);
        (audited, change.time_ms.map(Reverse))
    };
    if rank(&change) > found.get(&change.revision).map_or((None, None), rank) {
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
        let newer = add(json!({"revision": 7, "time_ms": 8000, "author": {"user": "bob"}}));
        assert!(newer.unwrap().contains("bob"));
    }
}
