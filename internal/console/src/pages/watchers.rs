//! The members' watchers and how far each one lags.
use std::cmp::Reverse;
use std::time::Duration;

use askama::Template;
use http::StatusCode;
use varve_client::prefix_end;
use varve_diagnosis::reports::{WatcherLag, Watchers, key_bytes};
use varve_diagnosis::units::{number, size, time};

use super::Shown;
use super::report::{Caller, Coverage, Gathered, require};
use crate::site::Site;
use crate::text::bytes::{Markup, key};
use crate::text::units::count;
use crate::web::answer::page;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "watchers.html")]
struct WatchersPage {
    frame: Frame,
    coverage: Coverage,
    revision: String,
    total: String,
    is_truncated: bool,
    rows: Vec<(Caller, Row)>,
}

struct Row {
    id: i64,
    /// How to read `start` and `end`.
    kind: &'static str,
    start: Markup,
    end: Option<Markup>,
    revisions: String,
    age: String,
    queued: String,
}

/// Renders the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let Gathered { reports, coverage } =
        require::<Watchers>(site, visit, "/varve/watchers").await?;
    let (mut revision, mut total, mut watchers) = (0, 0_u64, Vec::new());
    for (member, report) in &reports {
        revision = report.revision.max(revision);
        total = total.saturating_add(report.total);
        watchers.extend(report.watchers.iter().map(|watcher| (member, watcher)));
    }
    watchers.sort_by_key(|(_, one)| Reverse((one.lag_revisions, one.queued_bytes)));
    let watchers_page = WatchersPage {
        frame: site.frame(visit, Place::Watchers, "Watchers"),
        coverage,
        revision: number(revision),
        total: count(total),
        is_truncated: total > watchers.len() as u64,
        rows: watchers
            .iter()
            .map(|(member, one)| (Caller::new(&one.user, &one.address, member), row(one)))
            .collect(),
    };
    Ok(page(StatusCode::OK, &watchers_page))
}

fn row(watcher: &WatcherLag) -> Row {
    let (start, end) = (key_bytes(&watcher.key), key_bytes(&watcher.range_end));
    let (kind, start, end) = match (&start[..], &end[..]) {
        (start, []) => ("key", start, None),
        ([] | [0], [0]) => ("all keys", &[][..], None),
        (start, [0]) => ("from", start, None),
        (start, end) if prefix_end(start) == end => ("prefix", start, None),
        (start, end) => ("from", start, Some(end)),
    };
    let age = watcher.lag_ms.map(|ms| time(Duration::from_millis(ms)));
    let age = age.filter(|_| watcher.lag_revisions > 0);
    Row {
        id: watcher.id,
        kind,
        start: key(start),
        end: end.map(key),
        revisions: count(watcher.lag_revisions),
        age: age.unwrap_or_else(|| "-".to_owned()),
        queued: size(watcher.queued_bytes),
    }
}
