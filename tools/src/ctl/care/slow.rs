//! `slow`: recent slow requests, and the phases in which they spent their time.
use std::cmp::Reverse;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat};
use clap::{Args, ValueEnum};
use serde_json::json;
use varve_diagnosis::reports::{SlowEntry, SlowLog};
use varve_diagnosis::units::{size, time};

use super::reports::{OnMember, Section, Selection};
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::output::text::{line, word};
use crate::ctl::output::{Columns, Format};

/// Shows recent slow requests.
#[derive(Debug, Args)]
pub(crate) struct Slow {
    /// Order of the requests.
    #[arg(long, value_name = "ORDER", value_enum, default_value_t = Order::Time)]
    sort_by: Order,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Order {
    /// Newest first.
    Time,
    /// Slowest first.
    Duration,
}

impl Slow {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (selection, timeout) = (&self.selection, context.global.command_timeout);
        let gathered = selection
            .gather::<SlowLog>(context, "slow", "/varve/slow", timeout)
            .await?;
        let mut requests = gathered.entries(|log| log.requests.as_slice());
        requests.sort_by_key(|it| match self.sort_by {
            Order::Time => Reverse(it.entry.time_ms),
            Order::Duration => Reverse(it.entry.total_micros),
        });
        selection.truncate(&mut requests);
        let members = gathered.reports.iter().map(|it| {
            json!({"member": it.member, "endpoint": it.endpoint, "threshold_micros": it.report.threshold_micros})
        });
        let json = json!({"requests": requests, "members": members.collect::<Vec<_>>()});
        let sections = if requests.is_empty() {
            let thresholds = gathered.reports.iter().map(|it| it.report.threshold_micros);
            let threshold = micros(thresholds.max().unwrap_or(0));
            vec![Section::Text(format!(
                "No recorded request took longer than {threshold}."
            ))]
        } else if context.form.format == Format::Table {
            vec![table(&requests)]
        } else {
            requests
                .iter()
                .map(|it| Section::Text(describe(it)))
                .collect()
        };
        gathered.warn_if_partial()?;
        gathered.print(context, json, sections)
    }
}

fn micros(micros: u64) -> String {
    time(Duration::from_micros(micros))
}

fn timestamp(time_ms: u64) -> String {
    let time = i64::try_from(time_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    time.map_or_else(
        || "-".to_owned(),
        |time| time.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}

fn outcome(entry: &SlowEntry) -> String {
    match &entry.error {
        Some(error) => format!("failed: {}", line(error)),
        None => format!(
            "{}, key count {}",
            size(entry.response_bytes),
            entry.response_count
        ),
    }
}

/// A paragraph, because a request is too long for a column.
fn describe(OnMember { member, entry }: &OnMember<'_, SlowEntry>) -> String {
    format!(
        "{} {} took {} on member {}\n  client:   user {}, address {}\n  request:  {} ({})\n  response: {}\n  phases:   queue {}, raft {}, fsync {}, apply {}",
        timestamp(entry.time_ms),
        word(&entry.method),
        micros(entry.total_micros),
        word(member),
        word(&entry.user),
        word(&entry.address),
        line(entry.request.trim_end()),
        size(entry.request_bytes),
        outcome(entry),
        micros(entry.queue_micros),
        micros(entry.raft_micros),
        micros(entry.fsync_micros),
        micros(entry.apply_micros),
    )
}

fn table(requests: &[OnMember<'_, SlowEntry>]) -> Section {
    let rows = requests.iter().map(|OnMember { member, entry }| {
        vec![
            timestamp(entry.time_ms),
            word(member),
            word(&entry.user),
            word(&entry.address),
            word(&entry.method),
            micros(entry.total_micros),
            micros(entry.queue_micros),
            micros(entry.raft_micros),
            micros(entry.fsync_micros),
            micros(entry.apply_micros),
            line(&entry.request),
            outcome(entry),
        ]
    });
    let titles = &[
        "time", "member", "user", "client", "method", "total", "queue", "raft", "fsync", "apply",
        "request", "response",
    ];
    Section::Rows(Columns::new(titles, rows))
}
