//! Keys as a tree that is opened folder by folder, or as the results of a search.
use askama::Template;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use percent_encoding::percent_decode;
use varve_client::{Client, Error, prefix_end};
use varve_diagnosis::units::{self, number};

use super::Shown;
use crate::cluster::search::search;
use crate::cluster::tree::{self, Entry, Page};
use crate::cluster::{history, rights};
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter, plain};
use crate::web::answer::{page, see};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

/// Entries of one page.
const ENTRIES: usize = 100;
/// Folders that are counted at once.
const AT_ONCE: usize = 16;
/// The longest search text, which bounds the comparisons for each byte of a key.
const MAX_SEARCH_BYTES: usize = 256;

#[derive(Template)]
#[template(path = "keys.html")]
struct Keys {
    frame: Frame,
    crumbs: Vec<Crumb>,
    prefix: String,
    prefix_text: String,
    separator: Separator,
    /// The text to search for. Empty if the page lists a folder.
    contains: String,
    /// The link to the first page.
    first: String,
    /// The keys under the prefix, or those that this page searched.
    total: String,
    rows: Vec<Row>,
    /// The link to the next page.
    next: Option<String>,
    is_first: bool,
    /// Where this user may read, if that is not everywhere.
    ranges: Option<Vec<Range>>,
}

/// A part of the way to where the page is.
pub(crate) struct Crumb {
    pub(crate) text: Markup,
    pub(crate) link: String,
}

struct Row {
    is_folder: bool,
    name: Markup,
    link: String,
    note: String,
}

/// Keys that a role may read.
struct Range {
    text: Markup,
    /// The pages show one key or a prefix, so other ranges have no link.
    link: Option<String>,
}

/// What stands between the parts of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Separator(pub(crate) u8);

impl Separator {
    const ALL: [Self; 5] = [Self(b'/'), Self(b':'), Self(b'.'), Self(b'-'), Self(b'_')];

    pub(crate) fn of(visit: &Visit) -> Self {
        let asked = visit.query.get("by").and_then(|by| by.first().copied());
        Self::ALL
            .into_iter()
            .find(|known| Some(known.0) == asked)
            .unwrap_or(Self(b'/'))
    }

    /// All of them, with the character and whether it is this one.
    pub(crate) fn choices(self) -> impl Iterator<Item = (char, bool)> {
        Self::ALL
            .into_iter()
            .map(move |one| (one.as_char(), one == self))
    }

    fn as_char(self) -> char {
        char::from(self.0)
    }

    /// What links have to carry along.
    pub(crate) fn in_links(self) -> String {
        match self {
            Self(b'/') => String::new(),
            Self(other) => format!("&by={}", parameter(&[other])),
        }
    }
}

/// Shows the entries directly under a prefix, or with `contains`, searches all keys under it.
pub(crate) async fn show(site: &Site, visit: &Visit) -> Shown {
    let (prefix, separator) = (visit.query.bytes("prefix"), Separator::of(visit));
    let from = visit.query.get("from").cloned();
    let is_first = from.is_none();
    let contains = visit.query.bytes("contains");
    if contains.len() > MAX_SEARCH_BYTES {
        let text = format!("The search text is longer than {MAX_SEARCH_BYTES} bytes.");
        return Err(Failure::Wrong(text));
    }
    let listed = if contains.is_empty() {
        list(&visit.client, &prefix, from, separator).await
    } else {
        let found = search(&visit.client, &prefix, from, &contains, ENTRIES).await;
        found.map(|(searched, page)| (searched, page, Vec::new()))
    };
    let mut keys = Keys {
        frame: site.frame(visit, Place::Keys, title(&prefix)),
        crumbs: crumbs("keys", &prefix, separator),
        prefix: parameter(&prefix),
        prefix_text: String::from_utf8_lossy(&prefix).into_owned(),
        separator,
        contains: String::from_utf8_lossy(&contains).into_owned(),
        first: search_link(&prefix, separator, &contains),
        total: String::new(),
        rows: Vec::new(),
        next: None,
        is_first,
        ranges: None,
    };
    match listed.map_err(Failure::from) {
        Ok((total, page, counts)) => {
            keys.total = units::keys(total);
            let next = |from: Bytes| format!("{}&from={}", keys.first, parameter(&from));
            keys.next = page.next.map(next);
            let mut counts = counts.into_iter();
            let rows = page
                .entries
                .iter()
                .map(|entry| row(entry, &prefix, separator, &mut counts));
            keys.rows = rows.collect();
        }
        Err(refused @ Failure::Refused(_)) => {
            let Some(session) = &visit.session else {
                return Err(refused);
            };
            let readable = rights::readable(&visit.client, &session.user).await?;
            let readable = readable
                .iter()
                .map(|one| range(&one.key, &one.range_end, separator, &contains));
            keys.ranges = Some(readable.collect());
        }
        Err(failure) => return Err(failure),
    }
    Ok(page(StatusCode::OK, &keys))
}

/// All keys below a prefix, a page of entries, and how many keys each folder among them has.
async fn list(
    client: &Client,
    prefix: &Bytes,
    from: Option<Bytes>,
    separator: Separator,
) -> Result<(i64, Page, Vec<i64>), Error> {
    let total = tree::count(client, prefix).await?;
    let page = tree::list(client, prefix, from, separator.0, ENTRIES).await?;
    let folders = page.entries.iter().filter_map(|entry| match entry {
        Entry::Folder(folder) => Some(folder),
        Entry::Key(_) => None,
    });
    let counts: Vec<_> = folders.map(|folder| tree::count(client, folder)).collect();
    let counts = stream::iter(counts).buffered(AT_ONCE).try_collect().await?;
    Ok((total, page, counts))
}

fn row(
    entry: &Entry,
    prefix: &Bytes,
    separator: Separator,
    counts: &mut impl Iterator<Item = i64>,
) -> Row {
    let below = |bytes: &Bytes| key(bytes.get(prefix.len()..).unwrap_or_default());
    match entry {
        Entry::Folder(folder) => Row {
            is_folder: true,
            name: below(folder),
            link: link("keys", folder, separator),
            note: number(counts.next().unwrap_or(0)),
        },
        Entry::Key(pair) => Row {
            is_folder: false,
            name: if pair.key == *prefix {
                key(&pair.key)
            } else {
                below(&pair.key)
            },
            link: format!("key?key={}", parameter(&pair.key)),
            note: format!("revision {}", number(pair.mod_revision)),
        },
    }
}

fn range(start: &Bytes, end: &Bytes, separator: Separator, contains: &[u8]) -> Range {
    if end.is_empty() {
        let link = Some(format!("key?key={}", parameter(start)));
        return Range {
            text: key(start),
            link,
        };
    }
    let is_prefix = prefix_end(start) == *end;
    let text = if is_prefix {
        key(start)
    } else {
        key(&[&start[..], b" .. ", end].concat())
    };
    let link = is_prefix.then(|| search_link(start, separator, contains));
    Range { text, link }
}

/// A link to the keys under a prefix, with a search unless `contains` is empty.
fn search_link(prefix: &[u8], separator: Separator, contains: &[u8]) -> String {
    let link = link("keys", prefix, separator);
    match contains {
        [] => link,
        text => format!("{link}&contains={}", parameter(text)),
    }
}

/// A link to a page of this prefix.
pub(crate) fn link(page: &str, prefix: &[u8], separator: Separator) -> String {
    format!(
        "{page}?prefix={}{}",
        parameter(prefix),
        separator.in_links()
    )
}

pub(crate) fn title(prefix: &[u8]) -> String {
    if prefix.is_empty() {
        "Keys".to_owned()
    } else {
        plain(prefix)
    }
}

/// The folders that lead to `path`, itself included if it is one.
pub(crate) fn crumbs(page: &str, path: &[u8], separator: Separator) -> Vec<Crumb> {
    let mut crumbs = Vec::new();
    let mut start = 0;
    for (at, byte) in path.iter().enumerate() {
        // Separators that follow each other stand together, as in the tree.
        let is_end =
            *byte == separator.0 && path[start..at].iter().any(|byte| *byte != separator.0);
        if is_end || at + 1 == path.len() {
            crumbs.push(Crumb {
                text: key(&path[start..=at]),
                link: link(page, &path[..=at], separator),
            });
            start = at + 1;
        }
    }
    crumbs
}

/// Goes to the key that was typed, to the keys that begin like it, or to the results of a search.
pub(crate) async fn find(visit: &Visit) -> Shown {
    if let Some(contains) = visit.query.get("contains") {
        // A form field holds only text, so the prefix is encoded twice.
        let prefix: Vec<u8> = percent_decode(&visit.query.bytes("under")).collect();
        return Ok(see(&search_link(&prefix, Separator::of(visit), contains)));
    }
    let typed = visit.query.bytes("key");
    if typed.is_empty() {
        return Ok(see("keys"));
    }
    let found = match history::at(&visit.client, &typed, 0).await {
        // Who may not read it is told so by its page.
        Err(error) => matches!(Failure::from(error), Failure::Refused(_)),
        Ok(found) => found.is_some(),
    };
    Ok(see(&if found {
        format!("key?key={}", parameter(&typed))
    } else {
        link("keys", &typed, Separator::of(visit))
    }))
}
