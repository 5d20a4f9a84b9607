//! A key's revisions with their time and author, and the page of a deleted key.
use std::time::Duration;

use askama::Template;
use bytes::Bytes;
use http::StatusCode;
use varve_client::Code;
use varve_client::proto::mvccpb::KeyValue;
use varve_diagnosis::reports::Changes;
use varve_diagnosis::units::{number, size};

use super::Shown;
use super::report::{Absent, Caller, Gathered, gather};
use crate::cluster::history::{self, Before, History};
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter, plain};
use crate::text::diff::{self, Line};
use crate::text::units::timestamp;
use crate::web::answer::page;
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

/// Versions of a key that one page shows.
const VERSIONS: usize = 10;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The list that `templates/history.html` renders.
pub(crate) struct Timeline {
    /// Newest first.
    pub(crate) entries: Vec<Entry>,
    pub(crate) is_compacted: bool,
    /// The revision at which the next page starts, if the key has older versions.
    pub(crate) older: Option<i64>,
    /// The revision before the key's creation, if the list reaches it.
    pub(crate) before_creation: Option<i64>,
    /// Explains missing times or authors.
    pub(crate) note: Option<String>,
}

/// One write to the key.
#[derive(Default)]
pub(crate) struct Entry {
    pub(crate) revision: String,
    pub(crate) number: i64,
    pub(crate) summary: String,
    pub(crate) is_creation: bool,
    pub(crate) is_deletion: bool,
    pub(crate) lines: Vec<Line>,
    pub(crate) time: Option<String>,
    pub(crate) sender: Option<Caller>,
    /// The audited method, such as `DeleteRange`.
    pub(crate) method: Option<Markup>,
}

#[derive(Template)]
#[template(path = "deleted.html")]
struct Deleted {
    frame: Frame,
    name: Markup,
    link: String,
    revision: String,
    /// The revision before the deletion, unless it was compacted.
    restorable: Option<i64>,
    timeline: Timeline,
}

impl Timeline {
    /// Lists the revision `deletion`, if any, and then the versions from `newest` back.
    pub(crate) async fn load(
        site: &Site,
        visit: &Visit,
        deletion: Option<i64>,
        newest: Option<KeyValue>,
    ) -> Result<Self, Failure> {
        let History { states, before } = match newest {
            // The additional version is only needed for the last diff.
            Some(kv) => history::back(&visit.client, &kv.key.clone(), kv, VERSIONS + 1).await?,
            None => History {
                states: Vec::new(),
                before: Before::Compacted,
            },
        };
        let shown = states.len() - usize::from(before == Before::More);
        let deletion = deletion.map(|revision| Entry {
            revision: number(revision),
            number: revision,
            summary: "deleted".to_owned(),
            is_deletion: true,
            lines: states
                .first()
                .map_or_default(|kv| diff::diff(&kv.value, b"")),
            ..Entry::default()
        });
        let versions = states.iter().take(shown).enumerate();
        let versions = versions.map(|(index, kv)| version(kv, states.get(index + 1)));
        let entries: Vec<Entry> = deletion.into_iter().chain(versions).collect();
        let previous = entries.last().map(|entry| entry.number - 1);
        let mut timeline = Self {
            entries,
            is_compacted: before == Before::Compacted,
            older: previous.filter(|_| before == Before::More),
            // A store starts empty at revision 1, so the earliest possible deletion is at revision 3.
            before_creation: previous
                .filter(|revision| before == Before::Created && *revision >= 3),
            note: None,
        };
        timeline.attribute(site, visit).await?;
        Ok(timeline)
    }

    /// Adds the times and authors that the members know and this user may see.
    async fn attribute(&mut self, site: &Site, visit: &Visit) -> Result<(), Failure> {
        let revisions = self
            .entries
            .iter()
            .rev()
            .map(|entry| entry.number.to_string());
        let revisions = revisions.collect::<Vec<_>>().join(",");
        let path = format!("/varve/changes?revisions={revisions}");
        let Gathered { reports, coverage } = match gather::<Changes>(site, visit, &path).await? {
            Ok(gathered) => gathered,
            Err(Absent::Unsupported | Absent::Denied) => return Ok(()),
            Err(Absent::Failed(text)) => {
                self.note = Some(text);
                return Ok(());
            }
        };
        for entry in &mut self.entries {
            let changes = reports.iter().filter_map(|(member, report)| {
                let mut changes = report.changes.iter();
                Some((
                    member,
                    changes.find(|change| change.revision == entry.number)?,
                ))
            });
            // An audit record is exact. Otherwise the earliest time is best, because a member can only be late.
            let best = changes.min_by_key(|(_, change)| {
                (change.author.is_none(), change.time_ms.unwrap_or(u64::MAX))
            });
            let Some((member, change)) = best else {
                continue;
            };
            entry.time = change.time_ms.map(timestamp);
            if let Some(author) = &change.author {
                entry.method = Some(key(author.method.as_bytes()));
                entry.sender = (author.method != "LeaseExpiry")
                    .then(|| Caller::new(&author.user, &author.address, member));
            }
        }
        if self.entries.iter().any(|entry| entry.method.is_none()) {
            let note =
                "Users are shown to the root role, for writes that are in a member's audit log.";
            self.note = Some(format!("{note} {}", coverage.gaps.join(" ")));
        }
        Ok(())
    }
}

fn version(kv: &KeyValue, older: Option<&KeyValue>) -> Entry {
    let is_creation = kv.mod_revision == kv.create_revision;
    let created = if is_creation { "created, " } else { "" };
    Entry {
        revision: number(kv.mod_revision),
        number: kv.mod_revision,
        summary: format!("{created}{}", size(kv.value.len() as u64)),
        is_creation,
        lines: older.map_or_default(|older| diff::diff(&older.value, &kv.value)),
        ..Entry::default()
    }
}

/// Renders the history of a key that does not exist at `revision` (0 for now).
pub(crate) async fn show_deleted(site: &Site, visit: &Visit, name: &Bytes, revision: i64) -> Shown {
    let search = Box::pin(history::last_deletion(&visit.client, name, revision));
    let not_found = || {
        let when = if revision > 0 {
            " at that revision"
        } else {
            ""
        };
        format!("Key {} not found{when}.", plain(name))
    };
    let Ok(deletion) = tokio::time::timeout(SEARCH_TIMEOUT, search).await else {
        return Err(Failure::Unavailable(format!(
            "{} The search for its deletion timed out. Try `varvectl history`.",
            not_found()
        )));
    };
    let Some(deletion) = deletion? else {
        return Err(Failure::Missing(format!(
            "{} It had not been created, or its deletion has been compacted.",
            not_found()
        )));
    };
    let last = match history::at(&visit.client, name, deletion - 1).await {
        Err(error) if error.code() == Some(Code::OutOfRange) => None,
        last => last?,
    };
    let deleted = Deleted {
        frame: site.frame(visit, Place::Keys, plain(name)),
        name: key(name),
        link: parameter(name),
        revision: number(deletion),
        restorable: last.is_some().then_some(deletion - 1),
        timeline: Timeline::load(site, visit, Some(deletion), last).await?,
    };
    Ok(page(StatusCode::OK, &deleted))
}
