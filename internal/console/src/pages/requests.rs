//! What was asked since the server's start, how long it took, and which requests were slow.
use std::cmp::Reverse;
use std::time::Duration;

use askama::Template;
use http::StatusCode;
use varve_diagnosis::Metrics;
use varve_diagnosis::reports::{SlowEntry, SlowLog};
use varve_diagnosis::units::{number, size, time};

use super::Shown;
use super::report::{Absent, Caller, Coverage, Gathered, gather, metrics};
use crate::cluster::pulse::{MethodTimes, by_method};
use crate::site::Site;
use crate::text::bytes::{Markup, key};
use crate::text::units::{count, micros, timestamp};
use crate::web::answer::page;
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "requests.html")]
struct Requests {
    frame: Frame,
    rows: Vec<Row>,
    /// Whether the server measures how long each method takes.
    is_timed: bool,
    slow: SlowList,
}

/// The slow requests, if the server and the user's role allow them.
enum SlowList {
    /// The threshold and the entries of `/varve/slow`.
    Detailed(String, Vec<(Caller, Detail)>, Coverage),
    /// The reason why there is no list.
    Unavailable(String),
}

struct Detail {
    time: String,
    method: Markup,
    request: Markup,
    error: Option<Markup>,
    sizes: String,
    keys: String,
    /// The total duration and its four phases, with their labels.
    durations: [(&'static str, String); 5],
}

struct Row {
    method: String,
    count: String,
    failures: Option<String>,
    mean: String,
    half: String,
    most: String,
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let metrics = metrics(site, visit).await?;
    let methods = by_method(&Metrics::parse(&metrics));
    let slow = slow_list(site, visit).await?;
    let requests = Requests {
        frame: site.frame(visit, Place::Requests, "Requests"),
        is_timed: methods.iter().any(|method| method.mean.is_some()),
        rows: methods.iter().map(row).collect(),
        slow,
    };
    Ok(page(StatusCode::OK, &requests))
}

async fn slow_list(site: &Site, visit: &Visit) -> Result<SlowList, Failure> {
    let reason = match gather::<SlowLog>(site, visit, "/varve/slow").await? {
        Ok(Gathered { reports, coverage }) => {
            let (mut threshold, mut entries) = (u64::MAX, Vec::new());
            for (member, log) in &reports {
                threshold = threshold.min(log.threshold_micros);
                entries.extend(log.requests.iter().map(|entry| (member, entry)));
            }
            entries.sort_by_key(|(_, entry)| Reverse(entry.time_ms));
            let entries = entries.iter().map(|(member, entry)| detail(member, entry));
            return Ok(SlowList::Detailed(
                micros(threshold),
                entries.collect(),
                coverage,
            ));
        }
        Err(Absent::Denied) => "Viewing slow requests requires the root role.".to_owned(),
        Err(Absent::Failed(text)) => text,
        Err(Absent::Unsupported) => {
            "Slow requests are not available here. See the server log.".to_owned()
        }
    };
    Ok(SlowList::Unavailable(reason))
}

fn detail(member: &str, entry: &SlowEntry) -> (Caller, Detail) {
    let detail = Detail {
        time: timestamp(entry.time_ms),
        method: key(entry.method.as_bytes()),
        request: key(entry.request.as_bytes()),
        error: entry.error.as_ref().map(|error| key(error.as_bytes())),
        sizes: format!(
            "{} / {}",
            size(entry.request_bytes),
            size(entry.response_bytes)
        ),
        keys: count(entry.response_count),
        durations: [
            ("Total", micros(entry.total_micros)),
            ("Queue", micros(entry.queue_micros)),
            ("Raft", micros(entry.raft_micros)),
            ("Fsync", micros(entry.fsync_micros)),
            ("Apply", micros(entry.apply_micros)),
        ],
    };
    (Caller::new(&entry.user, &entry.address, member), detail)
}

fn row(method: &MethodTimes) -> Row {
    let bound = |bound: Option<f64>| match bound {
        None => "-".to_owned(),
        Some(bound) if bound.is_finite() => format!("< {}", seconds(bound)),
        Some(_) => "more".to_owned(),
    };
    Row {
        method: method.method.clone(),
        count: whole(method.count),
        failures: (method.failures >= 1.0).then(|| whole(method.failures)),
        mean: method.mean.map_or_else(|| "-".to_owned(), seconds),
        half: bound(method.half),
        most: bound(method.most),
    }
}

fn seconds(seconds: f64) -> String {
    Duration::try_from_secs_f64(seconds).map_or_else(|_| "-".to_owned(), time)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a count that came as a float"
)]
fn whole(count: f64) -> String {
    number(count as i64)
}
