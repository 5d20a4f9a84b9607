//! `top`: what the members do, live.
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use clap::Args;
use varve_client::Client;
use varve_diagnosis::Metrics;

use super::survey::{self, Seen};
use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::Http;
use crate::flags::values;
use crate::table::{Table, human_bytes};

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
        let client = context.client()?;
        let http = Http::new(&context.global)?;
        let screen = std::io::stdout().is_terminal().then(Screen::open);
        let screen = screen.transpose()?;
        let mut before = look(context, &client, &http).await?;
        loop {
            tokio::select! {
                interrupted = tokio::signal::ctrl_c() => return Ok(interrupted?),
                () = tokio::time::sleep(self.interval) => {}
            }
            let now = look(context, &client, &http).await?;
            let text = view(&before, &now);
            let mut out = std::io::stdout();
            if screen.is_some() {
                // From the upper left corner, clearing what stood there.
                write!(out, "\x1b[H\x1b[J{text}Press Ctrl-C to quit.")?;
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
}

async fn look(context: &Context, client: &Client, http: &Http) -> Result<Look, Failure> {
    let members = survey::members(client).await?;
    Ok(Look {
        seen: survey::look(context, client, http, &members).await,
        at: Instant::now(),
    })
}

fn view(before: &Look, now: &Look) -> Table {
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
        "db size",
        "memory",
        "cpu",
    ];
    let mut table = Table::new(titles);
    let seconds = now.at.duration_since(before.at).as_secs_f64();
    let statuses = now
        .seen
        .iter()
        .filter_map(|member| member.status.as_ref().ok());
    let newest = statuses.map(|status| status.raft_index).max().unwrap_or(0);
    let nothing = Metrics::default();
    for member in &now.seen {
        let earlier = before.seen.iter().find(|m| m.member.id == member.member.id);
        let earlier = earlier.map_or(&nothing, |member| &member.metrics);
        table.row(row(member, earlier, seconds, newest));
    }
    table
}

/// What is not known, is `-`.
fn row(member: &Seen, before: &Metrics, seconds: f64, newest: u64) -> Vec<String> {
    const HANDLED: &str = "grpc_server_handled_total";
    let metrics = &member.metrics;
    let shown = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let per_second = |name: &str, label: &str| {
        let now = metrics.sum_of(name, label)?;
        Some((now - before.sum_of(name, label)?).max(0.0) / seconds)
    };
    let calls = |method: &str| per_second(HANDLED, &format!("grpc_method=\"{method}\""));
    let known = ["Put", "Range", "Txn"].map(calls);
    let others = per_second(HANDLED, "").map(|all| all - known.iter().flatten().sum::<f64>());
    let rate = |rate: Option<f64>| shown(rate.map(|rate| format!("{rate:.0}")));
    let millis = |seconds: f64| format!("{:.1} ms", seconds * 1e3);
    let quantile = |name: &str| shown(metrics.quantile(name, 0.99, before).map(millis));
    let status = member.status.as_ref().ok();
    let role = match status {
        None => "down",
        Some(status) if status.leader == member.member.id => "leader",
        Some(status) if status.is_learner => "learner",
        Some(_) => "follower",
    };
    let size = |bytes: i64| human_bytes(u64::try_from(bytes).unwrap_or(0));
    #[expect(clippy::cast_possible_truncation, reason = "a size, as a float")]
    let memory = metrics
        .sum("process_resident_memory_bytes")
        .map(|b| b as i64);
    let cpu = per_second("process_cpu_seconds_total", "");
    vec![
        member.name(),
        role.to_owned(),
        rate(known[0]),
        rate(known[1]),
        rate(known[2]),
        rate(others),
        shown(member.answers_in.map(|took| millis(took.as_secs_f64()))),
        quantile("etcd_disk_wal_fsync_duration_seconds"),
        quantile("etcd_disk_backend_commit_duration_seconds"),
        shown(status.map(|s| newest.saturating_sub(s.raft_applied_index).to_string())),
        shown(status.map(|status| size(status.db_size))),
        shown(memory.map(size)),
        shown(cpu.map(|cpu| format!("{:.0}%", cpu * 100.0))),
    ]
}
