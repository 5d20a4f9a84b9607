//! `--at-time`: the revision that a store had at a time.
//!
//! Each Varve member samples the revision every second, and rejects a time at which it was not current.
use serde::Deserialize;
use varve_settings::time::PointInTime;
use varve_survey::Preference;

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::text;

/// What a member answers.
#[derive(Deserialize)]
struct Found {
    revision: i64,
}

/// Returns the first revision that any member reports for a time: `2026-12-24T18:00:00Z`, or `-10m` from now.
pub(super) async fn revision_at(context: &Context, when: &str) -> Result<i64, Failure> {
    let path = format!("/varve/revision?{}", query(when)?);
    let (client, http) = (context.client()?, Http::new(&context.global)?);
    let mut survey = context.survey(&client, &http)?;
    survey.preference = Preference::Endpoint;
    let errors = match Box::pin(survey.ask_any::<Found>(&path)).await {
        Ok(found) => return Ok(found.revision),
        Err(errors) => errors.into_iter(),
    };
    let failures: Vec<_> = errors
        .map(|(url, (_, reason))| format!("{url}: {reason}"))
        .collect();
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
