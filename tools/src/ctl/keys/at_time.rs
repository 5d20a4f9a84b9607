//! `--at-time`: the revision that a store had at a time.
//!
//! No etcd knows it. Each Varve notes every second which revision it has.
use serde::Deserialize;

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::flags::time::PointInTime;

/// What a member answers.
#[derive(Deserialize)]
struct Found {
    revision: i64,
}

/// Asks one endpoint after the other for the newest revision of a time: `2026-12-24T18:00:00Z`, or `-10m` from now.
pub(super) async fn revision_at(context: &Context, when: &str) -> Result<i64, Failure> {
    let http = Http::new(&context.global)?;
    let path = format!("/varve/revision?{}", query(when)?);
    let mut refusals = Vec::new();
    for endpoint in &context.global.endpoints {
        let reply = http.get(endpoint, &path).await.and_then(|reply| {
            let found = serde_json::from_str::<Found>(&reply.body);
            found.map_err(|error| error.to_string())
        });
        match reply {
            Ok(found) => return Ok(found.revision),
            Err(why) => refusals.push(format!("{endpoint}: {why}")),
        }
    }
    let text = "failed to find the revision for --at-time";
    let refusals = refusals.join("; ");
    Err(Failure::new(Exit::Error, format!("{text}: {refusals}")))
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
