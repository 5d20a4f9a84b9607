//! `top`: what the members do, live.
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use clap::Args;
use serde::{Serialize, Serializer};
use serde_json::json;
use varve_diagnosis::failure::Cause;
use varve_diagnosis::{Bucket, Metrics};
use varve_survey::{Identity, Seen, Survey};
use varve_syntax::human_bytes;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::output::text::line;
use crate::ctl::output::{Format, say_json, tell};
use crate::flags::values;
use crate::table::Table;

/// Shows request rates, latency and lag for each member.
#[derive(Debug, Args)]
pub(crate) struct Top {
    /// Refresh interval, over which rates are calculated.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::duration)]
    interval: Duration,
}

/// Another screen, and the old one back at the end, as editors do. Lines that are too long end at its edge.
struct Screen;

impl Screen {
    fn open() -> std::io::Result<Self> {
        write!(std::io::stdout(), "\x1b[?1049h\x1b[?25l\x1b[?7l")?;
        Ok(Self)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let mut out = std::io::stdout();
        // The terminal is gone if this fails.
        drop(write!(out, "\x1b[?7h\x1b[?25h\x1b[?1049l"));
        drop(out.flush());
    }
}

impl Top {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let is_json = context.form.format == Format::Json;
        let (client, http) = (context.client()?, Http::new(&context.global)?);
        let survey = context.survey(&client, &http)?;
        let screen = (!is_json && std::io::stdout().is_terminal()).then(Screen::open);
        let screen = screen.transpose()?;
        let mut before = look(&survey).await?;
        loop {
            tokio::select! {
                interrupted = tokio::signal::ctrl_c() => return Ok(interrupted?),
                () = tokio::time::sleep(self.interval) => {}
            }
            let now = look(&survey).await?;
            let seconds = now.at.duration_since(before.at).as_secs_f64();
            let rows = rows(&before, &now, seconds);
            if screen.is_none() && !now.warnings.is_empty() {
                tell(now.warnings.trim_end())?;
            }
            if is_json {
                return say_json(&json!({"interval_seconds": seconds, "members": rows}));
            }
            let text = format!("{}{}", table(&rows), errors(&rows));
            let mut out = std::io::stdout();
            if screen.is_some() {
                // From the upper left corner, clearing what stood there.
                let warnings = &now.warnings;
                write!(out, "\x1b[H\x1b[J{text}{warnings}Press Ctrl-C to quit.")?;
                out.flush()?;
            } else {
                write!(out, "{text}")?;
                return Ok(());
            }
            before = now;
        }
    }
}

/// The members at one moment.
struct Look {
    at: Instant,
    seen: Vec<Seen>,
    warnings: String,
}

async fn look(survey: &Survey<'_>) -> Result<Look, Failure> {
    let failure = |what: &str, error| {
        let text = format!("failed to list the members of {what}: {error}");
        Failure::new(Exit::Error, text)
    };
    let mut roster = survey.roster().await;
    if let Some((endpoint, error)) = roster.rejected.first().cloned() {
        return Err(failure(&endpoint, error));
    }
    // Logs in, waits for any endpoint, and explains why none responds.
    let added = roster.add(checked(&survey.clients.user, survey.list().await)?);
    added.map_err(|error| failure("an endpoint", error))?;
    let warning = |text| line(&format!("Warning: {text}")) + "\n";
    let seen = survey.members(&roster.list).await;
    let unconfirmed = Seen::unconfirmed(&seen).map(|it| it.to_string());
    Ok(Look {
        warnings: roster.warnings().chain(unconfirmed).map(warning).collect(),
        seen,
        at: Instant::now(),
    })
}

/// One member's activity during the interval. Unknown values are `None`.
#[derive(Serialize)]
struct Row {
    member: String,
    role: &'static str,
    puts_per_second: Option<f64>,
    gets_per_second: Option<f64>,
    txns_per_second: Option<f64>,
    others_per_second: Option<f64>,
    rtt_seconds: Option<f64>,
    fsync_p99: Option<P99>,
    commit_p99: Option<P99>,
    lag_entries: Option<u64>,
    engine: Option<String>,
    database_bytes: Option<u64>,
    memory_bytes: Option<u64>,
    cpu_cores: Option<f64>,
    error: Option<String>,
}

#[derive(Clone, Copy)]
struct P99(Bucket);

impl Serialize for P99 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Bucket {
            lower,
            upper,
            samples,
            ..
        } = self.0;
        // An infinite upper bound becomes null.
        json!({"lower_seconds": lower, "upper_seconds": upper, "samples": samples})
            .serialize(serializer)
    }
}

/// A line for each member whose row is incomplete.
fn errors(rows: &[Row]) -> String {
    let lines = rows.iter().filter_map(|row| {
        let (member, error) = (&row.member, row.error.as_ref()?);
        Some(line(&format!("Member {member}: {error}. Run varvectl doctor.")) + "\n")
    });
    lines.collect()
}

fn table(rows: &[Row]) -> Table {
    let titles = [
        "member",
        "role",
        "put/s",
        "get/s",
        "txn/s",
        "other/s",
        "rtt",
        "fsync p99",
        "commit p99",
        "lag",
        "engine",
        "db size",
        "memory",
        "cpu",
    ];
    let mut table = Table::new(titles);
    let shown = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let rate = |rate: Option<f64>| shown(rate.map(|rate| format!("{rate:.0}")));
    let p99 = |p99: Option<P99>| shown(p99.map(|p99| p99.0.to_string()));
    for row in rows {
        table.row([
            line(&row.member),
            row.role.to_owned(),
            rate(row.puts_per_second),
            rate(row.gets_per_second),
            rate(row.txns_per_second),
            rate(row.others_per_second),
            shown(row.rtt_seconds.map(|rtt| format!("{:.1} ms", rtt * 1e3))),
            p99(row.fsync_p99),
            p99(row.commit_p99),
            shown(row.lag_entries.map(|lag| lag.to_string())),
            shown(row.engine.as_deref().map(line)),
            shown(row.database_bytes.map(human_bytes)),
            shown(row.memory_bytes.map(human_bytes)),
            shown(row.cpu_cores.map(|cpu| format!("{:.0}%", cpu * 100.0))),
        ]);
    }
    table
}

fn rows(before: &Look, now: &Look, seconds: f64) -> Vec<Row> {
    let statuses = now
        .seen
        .iter()
        .filter_map(|member| member.status.as_ref().ok());
    let newest = statuses.map(|status| status.raft_index).max().unwrap_or(0);
    let nothing = Metrics::default();
    let rows = now.seen.iter().map(|member| {
        let identity = Identity::of(&member.member);
        let earlier = before
            .seen
            .iter()
            .find(|it| Identity::of(&it.member) == identity);
        let earlier = earlier.map_or(&nothing, |member| &member.metrics);
        row(member, earlier, seconds, newest)
    });
    rows.collect()
}

fn row(member: &Seen, before: &Metrics, seconds: f64, newest: u64) -> Row {
    const HANDLED: &str = "grpc_server_handled_total";
    let metrics = &member.metrics;
    let per_second = |name: &str, label: &str| {
        let now = metrics.sum_of(name, label)?;
        Some((now - before.sum_of(name, label)?).max(0.0) / seconds)
    };
    let calls = |method: &str| per_second(HANDLED, &format!("grpc_method=\"{method}\""));
    let known = ["Put", "Range", "Txn"].map(calls);
    let others =
        per_second(HANDLED, "").map(|all| (all - known.iter().flatten().sum::<f64>()).max(0.0));
    let p99 = |name: &str| metrics.quantile_bucket(name, 0.99, before).map(P99);
    let status = member.status.as_ref().ok();
    let role = match status {
        None if member.cause().is_some_and(Cause::is_down) => "down",
        None => "unknown",
        Some(status) if status.leader != 0 && status.leader == member.member.id => "leader",
        Some(status) if status.is_learner => "learner",
        Some(_) => "follower",
    };
    let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    #[expect(clippy::cast_possible_truncation, reason = "a size, as a float")]
    let memory = metrics
        .sum("process_resident_memory_bytes")
        .map(|b| b as i64);
    // The endpoint has reached the member, but its clients may use another cluster.
    let misdirected = (member.bypassed.as_ref()).filter(|it| it.cause == Cause::OtherCluster);
    Row {
        member: member.name(),
        role,
        puts_per_second: known[0],
        gets_per_second: known[1],
        txns_per_second: known[2],
        others_per_second: others,
        rtt_seconds: member.round_trip.map(|took| took.as_secs_f64()),
        fsync_p99: p99("etcd_disk_wal_fsync_duration_seconds"),
        commit_p99: p99("etcd_disk_backend_commit_duration_seconds"),
        lag_entries: status.map(|status| newest.saturating_sub(status.raft_applied_index)),
        engine: member.examined().engine(),
        database_bytes: status.map(|status| size(status.db_size)),
        memory_bytes: memory.map(size),
        cpu_cores: per_second("process_cpu_seconds_total", ""),
        error: (member.status.as_ref().err().or(misdirected))
            .map(|failure| &failure.text)
            .or(member.reply.as_ref().err())
            .cloned(),
    }
}
