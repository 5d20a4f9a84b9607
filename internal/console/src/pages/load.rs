//! The clients and prefixes that cost this member the most.
use askama::Template;
use http::StatusCode;
use varve_diagnosis::reports::{Load, Usage};
use varve_diagnosis::units::size;

use super::Shown;
use super::report::{Caller, reported_key, require};
use crate::site::Site;
use crate::text::bytes::Markup;
use crate::text::units::{count, micros, percent, window};
use crate::web::answer::page;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "load.html")]
struct LoadPage {
    frame: Frame,
    window: String,
    total: Cells,
    clients: Vec<(Caller, Cells)>,
    prefixes: Vec<(Markup, Cells)>,
}

/// A formatted [`Usage`].
struct Cells {
    /// The percentage of the member's total cost.
    share: u8,
    requests: String,
    keys: String,
    received: String,
    sent: String,
    queued: String,
    rejected: String,
}

/// Renders the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let load: Load = require(site, visit, "/varve/load").await?;
    let cells = |usage: &Usage| Cells {
        share: percent(usage.cost, load.total.cost),
        requests: count(usage.requests),
        keys: count(usage.keys),
        received: size(usage.request_bytes),
        sent: size(usage.response_bytes),
        queued: micros(usage.queue_micros),
        rejected: count(usage.rejected),
    };
    let (clients, prefixes) = (load.clients.iter(), load.prefixes.iter());
    let load_page = LoadPage {
        frame: site.frame(visit, Place::Load, "Load"),
        window: window(load.window_seconds),
        total: cells(&load.total),
        clients: clients
            .map(|one| (Caller::new(&one.user, &one.address), cells(&one.usage)))
            .collect(),
        prefixes: prefixes
            .map(|one| (reported_key(&one.prefix), cells(&one.usage)))
            .collect(),
    };
    Ok(page(StatusCode::OK, &load_page))
}
