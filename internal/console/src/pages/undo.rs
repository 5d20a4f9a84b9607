//! Previews and applies the restore of a key or prefix to an earlier revision.
use askama::Template;
use bytes::Bytes;
use http::{Response, StatusCode};
use varve_client::Client;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::undo::{
    Action, Conflict, Error, Options, ReadBack, Selection, Source, Step, Summary, Undo,
};
use varve_diagnosis::reports::{key_bytes, key_text};

use super::Shown;
use crate::site::Site;
use crate::text::bytes::{Markup, key, parameter};
use crate::text::diff::{self, Line};
use crate::text::units::count;
use crate::web::answer::{Body, page};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::parameters::Parameters;
use crate::web::visit::Visit;

/// The most writes that a page lists, and the most conflicts.
const MAX_ROWS: usize = 100;
/// How many rows of each list have a diff.
const MAX_DIFFS: usize = 10;

#[derive(Template)]
#[template(path = "undo.html")]
struct UndoPage {
    frame: Frame,
    form: Form,
    is_applied: bool,
    error: Option<String>,
    outcome: Option<Outcome>,
}

/// The user's input. The confirmation repeats it in hidden fields.
struct Form {
    /// The key or prefix in the format of [`key_text`], so that any bytes survive a text field.
    name: String,
    is_prefix: bool,
    revision: String,
    until: String,
    overwrite: bool,
    delete_new: bool,
    detach: bool,
}

/// What a run did, or what a preview would do.
struct Outcome {
    as_of: i64,
    summary: Summary,
    writes: Vec<Row>,
    conflicts: Vec<Row>,
    read_back: ReadBack,
}

struct Row {
    name: Markup,
    link: String,
    action: &'static str,
    /// From the current value to the old one.
    lines: Vec<Line>,
}

impl Form {
    /// Reads the form's fields, or the `key` or `prefix` parameter of a link.
    fn parse(fields: &Parameters) -> Self {
        let linked = fields.get("prefix").or(fields.get("key"));
        Self {
            name: linked.map_or_else(|| fields.text("name").to_owned(), |name| key_text(name)),
            is_prefix: fields.get("prefix").is_some() || fields.text("scope") == "prefix",
            revision: fields.text("revision").trim().to_owned(),
            until: fields.text("until").trim().to_owned(),
            overwrite: fields.text("overwrite") == "on",
            delete_new: fields.text("delete_new") == "on",
            detach: fields.text("detach") == "on",
        }
    }

    fn hidden(&self) -> [(&'static str, &str); 7] {
        let checkbox = |is_on: bool| if is_on { "on" } else { "" };
        [
            ("name", self.name.as_str()),
            ("scope", if self.is_prefix { "prefix" } else { "key" }),
            ("revision", self.revision.as_str()),
            ("until", self.until.as_str()),
            ("overwrite", checkbox(self.overwrite)),
            ("delete_new", checkbox(self.delete_new)),
            ("detach", checkbox(self.detach)),
        ]
    }

    fn keys(&self) -> Result<Selection, Failure> {
        let name = Bytes::from(key_bytes(&self.name));
        if self.is_prefix {
            Ok(Selection::Prefix(name))
        } else if name.is_empty() {
            Err(Failure::Wrong("The key must not be empty.".to_owned()))
        } else {
            Ok(Selection::Key(name))
        }
    }

    /// Starts a preview, or applies the one that was computed at the revision `confirmed`.
    async fn start(&self, client: &Client, confirmed: Option<i64>) -> Result<Undo, Failure> {
        let keys = self.keys()?;
        let mut options = Options::default();
        options.apply = confirmed.is_some();
        options.order_kubernetes = true;
        options.as_of = confirmed;
        options.overwrite = self.overwrite;
        options.delete_new = self.delete_new;
        options.detach_expired_leases = self.detach;
        let old = source(&self.revision)?;
        let undo = if self.until.is_empty() {
            Undo::start(client, keys, old, options).await
        } else {
            let until = source(&self.until)?;
            Undo::start_until(client, keys, old, until, options).await
        };
        undo.map_err(failure)
    }
}

fn source(revision: &str) -> Result<Source, Failure> {
    // The console displays revisions with thousands separators.
    let parsed = revision.replace(',', "").parse().map(Source::revision);
    parsed.map_err(|_| Failure::Wrong(format!("Invalid revision {revision:?}: expected a number.")))
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Client(error) => error.into(),
        Error::Compacted { revision } => Failure::Wrong(format!(
            "Revision {revision} has been compacted. `varvectl undo` can restore from an archive."
        )),
        error @ Error::NoSafeOrder(_) => Failure::Wrong(format!(
            "Failed to undo: {error}. Stop the controller managers and use `varvectl undo --controllers-stopped`."
        )),
        error => Failure::Wrong(format!("Failed to undo: {error}.")),
    }
}

impl Outcome {
    /// Runs `undo` until it ends or fails. The outcome includes the steps before a failure.
    async fn of(mut undo: Undo) -> (Self, Option<Failure>) {
        let (mut writes, mut conflicts) = (Vec::new(), Vec::new());
        let mut read_back = ReadBack::default();
        let failed = loop {
            let steps = match undo.next().await {
                Ok(Some(steps)) => steps,
                Ok(None) => break None,
                Err(error) => break Some(failure(error)),
            };
            read_back.record(&steps);
            for step in &steps {
                let rows = match step.action {
                    Action::Conflict(_) => &mut conflicts,
                    action if action.is_write() => &mut writes,
                    _ => continue,
                };
                if rows.len() < MAX_ROWS {
                    rows.push(row(step, rows.len() < MAX_DIFFS));
                }
            }
        };
        let outcome = Self {
            as_of: undo.as_of(),
            summary: undo.summary(),
            writes,
            conflicts,
            read_back,
        };
        (outcome, failed)
    }

    fn totals(&self) -> [(&'static str, String); 6] {
        let totals = [
            ("Restore", self.summary.restored),
            ("Overwrite", self.summary.overwritten),
            ("Delete", self.summary.deleted),
            ("Conflicts", self.summary.conflicts),
            ("Unchanged", self.summary.unchanged),
            ("Changed later", self.summary.kept),
        ];
        totals.map(|(label, keys)| (label, count(keys)))
    }

    /// Each list with its title and the number of keys that it omits.
    fn lists(&self) -> [(&'static str, &[Row], u64); 2] {
        let lists = [
            ("Conflicts", &self.conflicts[..], self.summary.conflicts),
            ("Writes", &self.writes[..], self.summary.writes()),
        ];
        lists.map(|(title, rows, total)| (title, rows, total.saturating_sub(rows.len() as u64)))
    }
}

fn row(step: &Step, with_diff: bool) -> Row {
    let value = |kv: Option<&KeyValue>| kv.map_or_default(|kv| kv.value.clone());
    Row {
        name: key(&step.key),
        link: parameter(&step.key),
        action: match step.action {
            Action::Conflict(Conflict::Modified) => "has a newer value or lease",
            Action::Conflict(Conflict::Created) => "did not exist at that revision",
            Action::Conflict(Conflict::Deleted) => "was deleted after the incident",
            Action::Conflict(Conflict::LeaseExpired) => "its lease has expired",
            Action::Conflict(Conflict::ConcurrentWrite) => "changed after the preview",
            Action::Conflict(Conflict::TooLarge) => "exceeds the request size limit",
            action => action.name(),
        },
        lines: if with_diff {
            diff::diff(&value(step.current.as_ref()), &value(step.old.as_ref()))
        } else {
            Vec::new()
        },
    }
}

/// Renders the form, and a preview once it has a revision. Never writes.
pub(crate) async fn preview(site: &Site, visit: &Visit) -> Shown {
    let form = Form::parse(&visit.query);
    if form.revision.is_empty() {
        return Ok(render(site, visit, form, false, None, None));
    }
    let (outcome, failed) = match Box::pin(form.start(&visit.client, None)).await {
        Ok(undo) => match Box::pin(Outcome::of(undo)).await {
            (outcome, None) => (Some(outcome), None),
            // An incomplete preview must not be confirmed.
            (_, failed) => (None, failed),
        },
        Err(failed) => (None, Some(failed)),
    };
    if failed == Some(Failure::SignIn) {
        return Err(Failure::SignIn);
    }
    Ok(render(site, visit, form, false, outcome, failed))
}

/// Applies a confirmed preview. A key that has changed since the preview is not written.
pub(crate) async fn apply(site: &Site, visit: &Visit) -> Shown {
    let invalid = || Failure::Wrong("Invalid form data.".to_owned());
    let as_of = visit.form.number("as_of").ok_or_else(invalid)?;
    let form = Form::parse(&visit.form);
    let undo = Box::pin(form.start(&visit.client, Some(as_of))).await?;
    let (mut outcome, mut failed) = Box::pin(Outcome::of(undo)).await;
    if failed.is_none() {
        let (read_back, keys) = (std::mem::take(&mut outcome.read_back), form.keys()?);
        failed = match Box::pin(read_back.vanished(&visit.client, &keys, None)).await {
            Ok(keys) => keys.first().map(|first| {
                Failure::Wrong(format!(
                    "Another client deleted {} of the restored keys again, starting with {}.",
                    keys.len(),
                    key_text(first)
                ))
            }),
            Err(error) => Some(failure(error)),
        };
    }
    Ok(render(site, visit, form, true, Some(outcome), failed))
}

fn render(
    site: &Site,
    visit: &Visit,
    form: Form,
    is_applied: bool,
    outcome: Option<Outcome>,
    failed: Option<Failure>,
) -> Response<Body> {
    let undo_page = UndoPage {
        frame: site.frame(visit, Place::Undo, "Undo"),
        form,
        is_applied,
        error: failed.as_ref().map(|failed| failed.text().to_owned()),
        outcome,
    };
    page(
        failed.as_ref().map_or(StatusCode::OK, Failure::status),
        &undo_page,
    )
}
