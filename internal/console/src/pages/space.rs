//! Space by prefix: measured by the member if possible, and otherwise estimated through the v3 API.
use askama::Template;
use bytes::Bytes;
use http::{Response, StatusCode};
use varve_diagnosis::reports::{self, LimitUse, PrefixSpace, key_bytes};
use varve_diagnosis::units::{keys, number, signed_size, size};

use super::Shown;
use super::keys::{Crumb, Separator, crumbs, link};
use super::report::{Absent, fetch, reported_prefix};
use crate::cluster::space::{self, Share};
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter};
use crate::text::units::{count, growth, percent, window};
use crate::web::answer::{Body, page};
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "space.html")]
struct Space {
    frame: Frame,
    crumbs: Vec<Crumb>,
    separator: Separator,
    keys: String,
    bytes: String,
    rows: Vec<Row>,
    /// Keys that were not looked at.
    unseen: Option<String>,
    /// Why the sizes are estimates.
    reason: String,
}

struct Row {
    /// `None`: the keys in no folder.
    folder: Option<(Markup, String)>,
    keys: String,
    bytes: String,
    /// Part of the largest, of a hundred.
    width: i64,
}

#[derive(Template)]
#[template(path = "space_measured.html")]
struct Measured {
    frame: Frame,
    crumbs: Vec<Crumb>,
    separator: Separator,
    revision: String,
    database: String,
    quota: Option<String>,
    window: String,
    total: MeasuredRow,
    rows: Vec<MeasuredRow>,
    is_approximate: bool,
    limits: Vec<LimitRow>,
}

struct LimitRow {
    kind: &'static str,
    name: Markup,
    used: String,
    limit: String,
    share: u8,
}

impl LimitRow {
    fn new(kind: &'static str, entry: &LimitUse, format: fn(u64) -> String) -> Self {
        Self {
            kind,
            name: key(entry.name.as_bytes()),
            used: format(entry.used),
            limit: format(entry.limit),
            share: percent(entry.used, entry.limit),
        }
    }
}

struct MeasuredRow {
    name: Markup,
    /// The page of the directory or key. `None` for the directory that is being shown.
    link: Option<String>,
    /// The percentage of the total live and history bytes.
    share: u8,
    keys: String,
    live: String,
    history: String,
    growth: String,
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let (prefix, separator) = (visit.query.bytes("prefix"), Separator::of(visit));
    let reason = if separator == Separator(b'/') {
        let path = format!("/varve/space?prefix={}", parameter(&prefix));
        match fetch(site, visit, &path).await? {
            Ok(report) => return Ok(measured(site, visit, &prefix, &report)),
            Err(Absent::Unsupported) => {
                "This server does not report history bytes or growth.".to_owned()
            }
            Err(Absent::Denied) => "History bytes and growth require the root role.".to_owned(),
            Err(Absent::Failed(text)) => text,
        }
    } else {
        "History bytes and growth are only measured for the / separator.".to_owned()
    };
    estimated(site, visit, &prefix, separator, reason).await
}

fn measured(site: &Site, visit: &Visit, prefix: &[u8], report: &reports::Space) -> Response<Body> {
    let separator = Separator(b'/');
    let bytes = |entry: &PrefixSpace| entry.live_bytes.saturating_add(entry.history_bytes);
    let row = |entry: &PrefixSpace| {
        let name = key_bytes(&entry.prefix);
        MeasuredRow {
            link: if name.is_empty()
                || name.ends_with(b"/")
                || name.ends_with(b":")
                || entry.keys > 1
            {
                (name != prefix).then(|| link("space", &name, separator))
            } else {
                Some(format!("key?key={}", parameter(&name)))
            },
            name: reported_prefix(&entry.prefix),
            share: percent(bytes(entry), bytes(&report.total)),
            keys: count(entry.keys),
            live: size(entry.live_bytes),
            history: size(entry.history_bytes),
            growth: growth(entry.growth_bytes_per_second),
        }
    };
    let quotas = report.prefix_quotas.iter();
    let quotas = quotas.map(|entry| LimitRow::new("Prefix quota", entry, size));
    let rates = report.rate_limits.iter();
    let rates = rates.map(|entry| LimitRow::new("Requests per second", entry, count));
    let measured = Measured {
        frame: site.frame(visit, Place::Space, "Space"),
        crumbs: crumbs("space", prefix, separator),
        separator,
        revision: number(report.revision),
        database: size(report.database_bytes),
        quota: report.quota_bytes.map(size),
        window: window(report.window_seconds),
        total: row(&report.total),
        rows: report.prefixes.iter().map(row).collect(),
        is_approximate: report.approximate,
        limits: quotas.chain(rates).collect(),
    };
    page(StatusCode::OK, &measured)
}

async fn estimated(
    site: &Site,
    visit: &Visit,
    prefix: &Bytes,
    separator: Separator,
    reason: String,
) -> Shown {
    let found = space::look(&visit.client, prefix, separator.0).await?;
    let largest = found.parts.first().map_or(1, |share| share.bytes.max(1));
    let row = |share: &Share| Row {
        folder: share.folder.as_ref().map(|folder| {
            let name = folder.get(prefix.len()..).unwrap_or_default();
            (key(name), link("space", folder, separator))
        }),
        keys: keys(share.keys),
        bytes: signed_size(share.bytes),
        width: share.bytes.saturating_mul(100) / largest,
    };
    let space = Space {
        frame: site.frame(visit, Place::Space, "Space"),
        crumbs: crumbs("space", prefix, separator),
        separator,
        keys: keys(found.keys),
        bytes: signed_size(found.parts.iter().map(|share| share.bytes).sum()),
        rows: found.parts.iter().map(row).collect(),
        unseen: (found.unseen > 0).then(|| keys(found.unseen)),
        reason,
    };
    Ok(page(StatusCode::OK, &space))
}
