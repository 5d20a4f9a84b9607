//! What takes the space, by prefix.
use askama::Template;
use http::StatusCode;
use varve_diagnosis::units::{keys, signed_size};

use super::Shown;
use super::keys::{Crumb, Separator, crumbs, link};
use crate::cluster::space::{self, Share};
use crate::site::Site;
use crate::text::bytes::{Markup, key};
use crate::web::answer::page;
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
}

struct Row {
    /// `None`: the keys in no folder.
    folder: Option<(Markup, String)>,
    keys: String,
    bytes: String,
    /// Part of the largest, of a hundred.
    width: i64,
}

/// Shows the page.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let (prefix, separator) = (visit.query.bytes("prefix"), Separator::of(visit));
    let found = space::look(&visit.client, &prefix, separator.0).await?;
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
        crumbs: crumbs("space", &prefix, separator),
        separator,
        keys: keys(found.keys),
        bytes: signed_size(found.parts.iter().map(|share| share.bytes).sum()),
        rows: found.parts.iter().map(row).collect(),
        unseen: (found.unseen > 0).then(|| keys(found.unseen)),
    };
    Ok(page(StatusCode::OK, &space))
}
