//! What was asked since the server's start, how long it took, and which requests were slow.
use std::time::{Duration, SystemTime};

use askama::Template;
use http::StatusCode;
use varve_client::proto::etcdserverpb::AuthUserListRequest;
use varve_diagnosis::Metrics;
use varve_diagnosis::units::{number, size, time};

use super::Shown;
use crate::cluster::pulse::{MethodTimes, by_method};
use crate::cluster::source::SlowRequest;
use crate::site::Site;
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
    /// `None`: this server keeps no record.
    slow: Option<Vec<Slow>>,
    /// Whether this user may see who asked.
    may_see: bool,
}

struct Row {
    method: String,
    count: String,
    failures: Option<String>,
    mean: String,
    half: String,
    most: String,
}

struct Slow {
    ago: String,
    method: &'static str,
    took: String,
    sizes: String,
    client: String,
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let metrics = site.source.metrics().await.map_err(Failure::Unavailable)?;
    let methods = by_method(&Metrics::parse(&metrics));
    // Who asked for what concerns those alone who may see all users.
    let may_see = match &visit.session {
        Some(_) => visit.client.user_list(AuthUserListRequest {}).await.is_ok(),
        None => true,
    };
    let now = SystemTime::now();
    let slow = site.source.slow_requests().filter(|_| may_see);
    let requests = Requests {
        frame: site.frame(visit, Place::Requests, "Requests"),
        is_timed: methods.iter().any(|method| method.mean.is_some()),
        rows: methods.iter().map(row).collect(),
        slow: slow.map(|slow| slow.into_iter().map(|one| told(one, now)).collect()),
        may_see,
    };
    Ok(page(StatusCode::OK, &requests))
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

fn told(slow: SlowRequest, now: SystemTime) -> Slow {
    let ago = now.duration_since(slow.at).unwrap_or_default();
    Slow {
        ago: time(Duration::from_secs(ago.as_secs().max(1))),
        method: slow.method,
        took: time(slow.took),
        sizes: format!(
            "{} / {}",
            size(slow.request_bytes as u64),
            size(slow.response_bytes as u64)
        ),
        client: slow.client.unwrap_or_default(),
    }
}
