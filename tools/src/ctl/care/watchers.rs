//! `watchers`: each watcher's client, range and lag.
use std::cmp::Reverse;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use varve_client::range_prefix;
use varve_diagnosis::reports::{self, WatcherLag, key_bytes};
use varve_diagnosis::units::{size, time};

use super::reports::{OnMember, Section, Selection};
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Columns;
use crate::ctl::output::text::word;

/// Shows watchers with their client, key range and lag.
#[derive(Debug, Args)]
pub(crate) struct Watchers {
    #[command(flatten)]
    selection: Selection,
}

impl Watchers {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (selection, timeout) = (&self.selection, context.global.command_timeout);
        let gathered = selection
            .gather::<reports::Watchers>(context, "watchers", "/varve/watchers", timeout)
            .await?;
        let mut watchers = gathered.entries(|report| report.watchers.as_slice());
        watchers.sort_by_key(|it| Reverse((it.entry.lag_revisions, it.entry.queued_bytes)));
        selection.truncate(&mut watchers);
        let totals = gathered.reports.iter().map(|it| it.report.total);
        let total = totals.fold(0, u64::saturating_add);
        let members = gathered.reports.iter().map(|it| {
            json!({"member": it.member, "endpoint": it.endpoint, "revision": it.report.revision, "total": it.report.total})
        });
        let json =
            json!({"total": total, "watchers": watchers, "members": members.collect::<Vec<_>>()});
        let mut sections = vec![Section::Text(format!(
            "Watchers: {total} ({} shown)",
            watchers.len()
        ))];
        if !watchers.is_empty() {
            let titles = &[
                "user", "client", "member", "id", "range", "lag", "age", "queued",
            ];
            sections.push(Section::Rows(Columns::new(
                titles,
                watchers.iter().map(row),
            )));
        }
        gathered.warn_if_partial()?;
        gathered.print(context, json, sections)
    }
}

fn row(OnMember { member, entry }: &OnMember<'_, WatcherLag>) -> Vec<String> {
    let age = entry.lag_ms.map(Duration::from_millis);
    vec![
        word(&entry.user),
        word(&entry.address),
        word(member),
        entry.id.to_string(),
        range(&key_bytes(&entry.key), &key_bytes(&entry.range_end)),
        entry.lag_revisions.to_string(),
        age.map_or_else(|| "-".to_owned(), time),
        size(entry.queued_bytes),
    ]
}

fn range(key: &[u8], end: &[u8]) -> String {
    match (key, end) {
        (_, []) => word(key),
        ([] | [0], [0]) => "all keys".to_owned(),
        (_, [0]) => format!("from {}", word(key)),
        _ if range_prefix(key.to_vec()).range_end == end => format!("prefix {}", word(key)),
        _ => format!("[{}, {})", word(key), word(end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_range_is_named() {
        assert_eq!(range(b"a", b""), "a");
        assert_eq!(range(b"all keys", b""), "\"all keys\"");
        assert_eq!(range(b"\0", b"\0"), "all keys");
        assert_eq!(range(b"a", b"\0"), "from a");
        assert_eq!(range(b"a/", b"a0"), "prefix a/");
        assert_eq!(range(b"a", b"c\n"), "[a, \"c\\n\")");
    }
}
