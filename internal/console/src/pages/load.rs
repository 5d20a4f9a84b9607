//! The clients and prefixes that cost the cluster the most.
use std::cmp::Reverse;
use std::collections::BTreeMap;

use askama::Template;
use http::StatusCode;
use varve_diagnosis::reports::{Load, Usage};
use varve_diagnosis::units::size;

use super::Shown;
use super::report::{Caller, Coverage, Gathered, reported_prefix, require};
use crate::site::Site;
use crate::text::bytes::Markup;
use crate::text::units::{count, micros, percent, window};
use crate::web::answer::page;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

const MAX_CLIENTS: usize = 20;

#[derive(Template)]
#[template(path = "load.html")]
struct LoadPage {
    frame: Frame,
    coverage: Coverage,
    window: String,
    total: Cells,
    clients: Vec<(Caller, Cells)>,
    is_truncated: bool,
    prefixes: Vec<(Markup, Cells)>,
}

/// A formatted [`Usage`].
struct Cells {
    /// The percentage of the total cost.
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
    let Gathered { reports, coverage } = require::<Load>(site, visit, "/varve/load").await?;
    let (mut total, mut seconds, mut clients) = (Usage::default(), 0.0_f64, Vec::new());
    let mut prefixes: BTreeMap<&str, Usage> = BTreeMap::new();
    for (member, load) in &reports {
        total += load.total;
        seconds = seconds.max(load.window_seconds);
        clients.extend(load.clients.iter().map(|client| (member, client)));
        for entry in &load.prefixes {
            *prefixes.entry(&entry.prefix).or_default() += entry.usage;
        }
    }
    let mut prefixes: Vec<_> = prefixes.into_iter().collect();
    clients.sort_by_key(|(_, client)| Reverse(client.usage.cost));
    prefixes.sort_by_key(|(_, usage)| Reverse(usage.cost));
    let cells = |usage: &Usage| Cells {
        share: percent(usage.cost, total.cost),
        requests: count(usage.requests),
        keys: count(usage.keys),
        received: size(usage.request_bytes),
        sent: size(usage.response_bytes),
        queued: micros(usage.queue_micros),
        rejected: count(usage.rejected),
    };
    let is_truncated = clients.len() > MAX_CLIENTS;
    let (clients, prefixes) = (clients.iter().take(MAX_CLIENTS), prefixes.iter());
    let load_page = LoadPage {
        frame: site.frame(visit, Place::Load, "Load"),
        coverage,
        window: window(seconds),
        total: cells(&total),
        is_truncated,
        clients: clients
            .map(|(member, one)| {
                (
                    Caller::new(&one.user, &one.address, member),
                    cells(&one.usage),
                )
            })
            .collect(),
        prefixes: prefixes
            .map(|(prefix, usage)| (reported_prefix(prefix), cells(usage)))
            .collect(),
    };
    Ok(page(StatusCode::OK, &load_page))
}
