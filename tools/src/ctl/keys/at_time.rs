//! `--at-time`: the revision that a store had at a time.
//!
//! Each Varve member samples the revision every second, and rejects a time at which it was not current.
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use serde::Deserialize;

use super::members::Members;
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::text;
use crate::flags::time::PointInTime;

/// What a member answers.
#[derive(Deserialize)]
struct Found {
    revision: i64,
}

/// Returns the first revision that any member reports for a time: `2026-12-24T18:00:00Z`, or `-10m` from now.
pub(super) async fn revision_at(context: &Context, when: &str) -> Result<i64, Failure> {
    let path = format!("/varve/revision?{}", query(when)?);
    let (client, timeout) = (context.client()?, context.global.command_timeout);
    let members = Box::pin(Members::find(context, &client, timeout)).await?;
    let (members, path) = (&members, &path);
    let mut failures = Vec::new();
    // Only the given endpoints are known to lead to the intended cluster, so they come first.
    for urls in [members.given, &members.urls[members.given.len()..]] {
        let mut lookups: FuturesUnordered<_> = (urls.iter())
            .map(|url| async move { (url, members.report::<Found>(url, path).await) })
            .collect();
        while let Some((url, found)) = lookups.next().await {
            match found {
                Ok(found) => return Ok(found.revision),
                Err((_, reason)) => failures.push(format!("{url}: {reason}")),
            }
        }
    }
    failures.sort();
    let failures = text::line(&failures.join("; "));
    Err(Failure::new(
        Exit::Error,
        format!("failed to find the revision for --at-time: {failures}"),
    ))
}

/// Servers count by their own clock what is relative.
fn query(when: &str) -> Result<String, Failure> {
    match PointInTime::parse(when) {
        Ok(PointInTime::At(time_ms)) => Ok(format!("at={time_ms}")),
        Ok(PointInTime::Ago(ago)) => Ok(format!("ago={}", ago.as_millis())),
        Err(error) => Err(Failure::arguments(format!("--at-time {when}: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_absolute_or_before_now() {
        assert_eq!(query("-1m30s").unwrap(), "ago=90000");
        assert_eq!(query("1970-01-01T01:00:02+01:00").unwrap(), "at=2000");
        assert_eq!(query("10m").unwrap_err().code, Exit::Arguments as u8);
    }
}
