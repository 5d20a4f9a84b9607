//! Leases with their keys and the time they have left.
use std::time::Duration;

use askama::Template;
use http::StatusCode;
use varve_client::proto::etcdserverpb::LeaseTimeToLiveResponse;
use varve_diagnosis::units::{number, time};

use super::Shown;
use crate::cluster::leases;
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter};
use crate::web::answer::page;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

/// Leases of one page.
const LEASES: usize = 25;
/// Keys of a lease that are named.
const KEYS: usize = 3;

#[derive(Template)]
#[template(path = "leases.html")]
struct Leases {
    frame: Frame,
    total: String,
    rows: Vec<Row>,
    next: Option<i64>,
}

struct Row {
    id: String,
    /// Why it cannot be told.
    why: Option<String>,
    left: i64,
    time: String,
    granted: String,
    /// Part of the time that is left, of a hundred.
    percent: i64,
    keys: Vec<(Markup, String)>,
    others: usize,
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let after = visit.query.number("after").unwrap_or(i64::MIN);
    let found = leases::list(&visit.client, after, LEASES).await?;
    let leases = Leases {
        frame: site.frame(visit, Place::Leases, "Leases"),
        total: match found.total {
            1 => "1 lease".to_owned(),
            total => format!(
                "{} leases",
                number(i64::try_from(total).unwrap_or(i64::MAX))
            ),
        },
        rows: found
            .leases
            .into_iter()
            .map(|(id, lease)| row(id, lease))
            .collect(),
        next: found.next,
    };
    Ok(page(StatusCode::OK, &leases))
}

fn seconds(seconds: i64) -> String {
    time(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn row(id: i64, lease: Result<LeaseTimeToLiveResponse, String>) -> Row {
    let (lease, why) = match lease {
        Ok(lease) => (lease, None),
        Err(why) => (LeaseTimeToLiveResponse::default(), Some(why)),
    };
    let keys = lease.keys.iter().take(KEYS);
    let left = lease.ttl.max(0);
    Row {
        id: format!("{id:x}"),
        why,
        left,
        time: seconds(left),
        granted: seconds(lease.granted_ttl),
        percent: left.saturating_mul(100) / lease.granted_ttl.max(1),
        keys: keys.map(|name| (key(name), parameter(name))).collect(),
        others: lease.keys.len().saturating_sub(KEYS),
    }
}
