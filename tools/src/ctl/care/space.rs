//! `space`: live bytes, history bytes and growth by prefix.
use std::cmp::Reverse;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use clap::{Args, ValueEnum};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::json;
use varve_diagnosis::reports::{self, LimitUse, PrefixSpace};
use varve_diagnosis::units::{size, size_per_second};

use super::reports::{MemberReport, Section, Selection, prefix_cell};
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::Columns;
use crate::ctl::output::text::word;

/// Shows live bytes, history bytes and growth rate by prefix.
#[derive(Debug, Args)]
pub(crate) struct Space {
    /// Show only keys with this prefix, grouped by up to two more directory levels.
    prefix: Option<OsString>,
    /// Order of the prefixes.
    #[arg(long, value_name = "ORDER", value_enum, default_value_t = Order::Size)]
    sort_by: Order,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    /// Live plus history bytes.
    Size,
    /// Bytes added per second.
    Growth,
}

impl Space {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let prefix = self.prefix.unwrap_or_default();
        let path = format!(
            "/varve/space?prefix={}",
            percent_encode(prefix.as_bytes(), NON_ALPHANUMERIC)
        );
        let timeout = context.scan_timeout();
        let gathered = self
            .selection
            .gather::<reports::Space>(context, "space", &path, timeout)
            .await?;
        // Every member stores the same keys, so use the newest report instead of a sum.
        let newest = gathered.reports.iter().map(|it| &it.report).max_by(|a, b| {
            let by_window = a.window_seconds.total_cmp(&b.window_seconds);
            a.revision.cmp(&b.revision).then(by_window)
        });
        let mut space = newest.cloned().unwrap_or_default();
        space
            .prefixes
            .sort_by_key(|it| Reverse(it.live_bytes.saturating_add(it.history_bytes)));
        if let Order::Growth = self.sort_by {
            space.prefixes.sort_by(|a, b| {
                b.growth_bytes_per_second
                    .total_cmp(&a.growth_bytes_per_second)
            });
        }
        self.selection.truncate(&mut space.prefixes);
        let members = gathered.reports.iter().map(|it| {
            json!({
                "member": it.member,
                "endpoint": it.endpoint,
                "revision": it.report.revision,
                "database_bytes": it.report.database_bytes,
                "quota_bytes": it.report.quota_bytes,
                "prefix_quotas": it.report.prefix_quotas,
                "rate_limits": it.report.rate_limits,
            })
        });
        let json = json!({
            "revision": newest.map(|_| space.revision),
            "window_seconds": space.window_seconds,
            "approximate": space.approximate,
            "total": newest.map(|_| &space.total),
            "prefixes": space.prefixes,
            "members": members.collect::<Vec<_>>(),
        });
        gathered.print(context, json, sections(&space, &gathered.reports))
    }
}

fn sections(space: &reports::Space, members: &[MemberReport<reports::Space>]) -> Vec<Section> {
    let total = &space.total;
    let mut summary = format!(
        "Revision {}: {} live, {} history, key count {}, growth {} over the last {:.0} s",
        space.revision,
        size(total.live_bytes),
        size(total.history_bytes),
        total.keys,
        size_per_second(total.growth_bytes_per_second),
        space.window_seconds,
    );
    if space.approximate {
        summary.push_str(
            "\nThere are too many prefixes to count them all, so each row is a lower bound.",
        );
    }
    let prefix = |entry: &PrefixSpace| {
        vec![
            prefix_cell(&entry.prefix),
            entry.keys.to_string(),
            size(entry.live_bytes),
            size(entry.history_bytes),
            size_per_second(entry.growth_bytes_per_second),
        ]
    };
    let limits: Vec<_> = members.iter().flat_map(limit_rows).collect();
    let members = members.iter().map(|it| {
        let quota = it.report.quota_bytes.map_or_else(|| "-".to_owned(), size);
        vec![word(&it.member), size(it.report.database_bytes), quota]
    });
    let mut sections = vec![
        Section::Text(summary),
        Section::Rows(Columns::new(
            &["prefix", "keys", "live", "history", "growth"],
            space.prefixes.iter().map(prefix),
        )),
        Section::Rows(Columns::new(&["member", "database", "quota"], members)),
    ];
    if !limits.is_empty() {
        let titles = &["member", "limit on", "name", "used", "limit", "share"];
        sections.push(Section::Rows(Columns::new(titles, limits)));
    }
    sections
}

fn limit_rows(
    MemberReport { member, report, .. }: &MemberReport<reports::Space>,
) -> Vec<Vec<String>> {
    let row = |kind: &str, entry: &LimitUse, format: fn(u64) -> String| {
        let percent = entry.used.saturating_mul(100) / entry.limit.max(1);
        vec![
            word(member),
            kind.to_owned(),
            word(&entry.name),
            format(entry.used),
            format(entry.limit),
            format!("{percent}%"),
        ]
    };
    let quotas = report
        .prefix_quotas
        .iter()
        .map(|it| row("prefix", it, size));
    let rates = report
        .rate_limits
        .iter()
        .map(|it| row("user", it, |rate| format!("{rate}/s")));
    quotas.chain(rates).collect()
}
