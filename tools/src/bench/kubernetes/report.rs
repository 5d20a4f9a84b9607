//! The result of one trial, as JSON and as text.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use serde::Serialize;

use super::monitor::Resources;
use super::state::{Counts, Stats};
use crate::bench::args::KubernetesArgs;
use crate::bench::recorder::Recorder;
use crate::bench::report::{as_f64, round};

/// Kubernetes' interval for both compactions and cache checks.
const REAL_INTERVAL: Duration = Duration::from_mins(5);
const REAL_EVENT_TTL: Duration = Duration::from_hours(1);

/// One point of the time series. The counter is cumulative, and the maxima cover the time since the previous point.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Sample {
    pub(super) seconds: f64,
    pub(super) writes: u64,
    pub(super) write_max_us: f64,
    pub(super) watch_lag_max_us: f64,
    #[serde(flatten)]
    pub(super) server: Resources,
}

/// The measurements of a trial other than its [`Stats`].
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) nodes: usize,
    pub(super) load_time: Duration,
    pub(super) elapsed: Duration,
    pub(super) generator_cpu: Duration,
    /// CPU time by thread name, for each `--server-pid`.
    pub(super) threads: Vec<BTreeMap<String, Duration>>,
    pub(super) samples: Vec<Sample>,
    pub(super) stop_reason: Option<String>,
}

#[derive(Debug, Serialize)]
struct Latency {
    p50: f64,
    p99: f64,
    max: f64,
}

impl Latency {
    fn of(recorder: &Recorder) -> Self {
        Self {
            p50: micros(recorder.quantile(0.5)),
            p99: micros(recorder.quantile(0.99)),
            max: micros(recorder.slowest()),
        }
    }

    fn text(&self) -> String {
        let [p50, p99, max] = [self.p50, self.p99, self.max].map(|micros| micros / 1e3);
        format!("p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms")
    }
}

#[derive(Debug, Serialize)]
struct Server {
    cores_busy: Option<f64>,
    peak_rss_bytes: Option<f64>,
    peak_heap_bytes: Option<f64>,
    peak_db_bytes: Option<f64>,
    /// Busy cores by thread name, for each `--server-pid`.
    threads: Vec<BTreeMap<String, f64>>,
}

#[derive(Debug, Serialize)]
struct Generator {
    cores_busy: f64,
    /// The fraction of the CPU time of the generator and the servers together.
    cpu_share: Option<f64>,
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    benchmark: &'static str,
    nodes: usize,
    pods: usize,
    pods_per_second: usize,
    api_servers: usize,
    pub(super) held: bool,
    limits: String,
    /// Why the limits did not hold.
    reasons: Vec<String>,
    pub(super) violation: Option<String>,
    ended_early: bool,
    /// Intervals that differ from Kubernetes' defaults.
    notes: Vec<String>,
    load_seconds: f64,
    seconds: f64,
    writes_per_second: f64,
    watch_mb_per_second: f64,
    write_latency_us: Latency,
    watch_lag_us: Latency,
    #[serde(flatten)]
    counts: Counts,
    relist_seconds: BTreeMap<&'static str, f64>,
    errors: u64,
    error_distribution: BTreeMap<String, u64>,
    server: Server,
    client: Generator,
    samples: Vec<Sample>,
}

pub(super) fn micros(duration: Duration) -> f64 {
    round(duration.as_secs_f64() * 1e6)
}

impl Report {
    pub(super) fn new(args: &KubernetesArgs, stats: Stats, measured: Measured) -> Self {
        let seconds = measured.elapsed.as_secs_f64();
        let per_second = |total: f64| round(total / seconds.max(1e-9));
        let errors: u64 = stats.errors.values().sum();
        let ended_early = measured.stop_reason.is_some();
        let stop_reason = measured.stop_reason.iter();
        let mut reasons: Vec<_> = stop_reason.map(|why| format!("stopped {why}")).collect();
        let mut limits = Vec::new();
        for (name, recorder, limit) in [
            ("write p99", &stats.write_latency, args.max_write_p99),
            ("watch lag p99", &stats.watch_lag, args.max_watch_lag_p99),
        ] {
            limits.push(format!("{name} < {limit:?}"));
            let p99 = recorder.quantile(0.99);
            if p99 >= limit {
                reasons.push(format!("{name} is {p99:.1?}"));
            }
        }
        if errors > 0 {
            reasons.push(format!("failed requests: {errors}"));
        }
        if stats.counts.writes == 0 {
            reasons.push("no write completed".to_owned());
        } else if stats.write_latency.slowest().is_zero() {
            reasons.push("no write was due after the warm-up".to_owned());
        }

        let samples = measured.samples;
        let peak = |field: fn(&Resources) -> Option<f64>| {
            let values = samples.iter().filter_map(|sample| field(&sample.server));
            values.reduce(f64::max)
        };
        let cpu = |sample: Option<&Sample>| sample?.server.cpu_seconds;
        let server_cpu = cpu(samples.last()).zip(cpu(samples.first()));
        let server_cpu = server_cpu.map(|(last, first)| last - first);
        let own_cpu = measured.generator_cpu.as_secs_f64();
        let threads = measured.threads.into_iter().map(|threads| {
            let cores = |(name, cpu): (String, Duration)| (name, per_second(cpu.as_secs_f64()));
            threads.into_iter().map(cores).collect()
        });
        Self {
            benchmark: "kubernetes",
            nodes: measured.nodes,
            pods: args.pods,
            pods_per_second: args.pods_per_second,
            api_servers: args.api_servers,
            held: reasons.is_empty(),
            limits: format!("{}, no failed request", limits.join(", ")),
            reasons,
            violation: stats.violation,
            ended_early,
            notes: notes(args),
            load_seconds: round(measured.load_time.as_secs_f64()),
            seconds: round(seconds),
            writes_per_second: per_second(as_f64(stats.counts.writes)),
            watch_mb_per_second: per_second(as_f64(stats.counts.watch_bytes) / 1e6),
            write_latency_us: Latency::of(&stats.write_latency),
            watch_lag_us: Latency::of(&stats.watch_lag),
            counts: stats.counts,
            relist_seconds: stats.relist_seconds,
            errors,
            error_distribution: stats.errors,
            server: Server {
                cores_busy: server_cpu.map(per_second),
                peak_rss_bytes: peak(|server| server.rss_bytes),
                peak_heap_bytes: peak(|server| server.heap_bytes),
                peak_db_bytes: peak(|server| server.db_bytes),
                threads: threads.collect(),
            },
            client: Generator {
                cores_busy: per_second(own_cpu),
                cpu_share: server_cpu.map(|server| round(own_cpu / (own_cpu + server).max(1e-9))),
            },
            samples,
        }
    }

    fn verdict(&self) -> String {
        if self.held {
            "held".to_owned()
        } else {
            format!("did not hold ({})", self.reasons.join("; "))
        }
    }

    /// One line for a trial of a search.
    pub(super) fn summary(&self) -> String {
        format!(
            "{} nodes: {:.0} writes/s, write p99 {:.1} ms, watch lag p99 {:.1} ms, server cores {}, \
             generator cores {:.2}: {}",
            self.nodes,
            self.writes_per_second,
            self.write_latency_us.p99 / 1e3,
            self.watch_lag_us.p99 / 1e3,
            optional(self.server.cores_busy, 2),
            self.client.cores_busy,
            self.verdict()
        )
    }

    /// Writes the limits, and the intervals that were changed.
    pub(super) fn write_conditions(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "Limits: {}", self.limits)?;
        let mut notes = self.notes.iter();
        notes.try_for_each(|note| writeln!(out, "Note: {note}"))
    }

    pub(super) fn write_text(&self, with_samples: bool, out: &mut impl Write) -> io::Result<()> {
        let (counts, server) = (&self.counts, &self.server);
        writeln!(
            out,
            "Simulated Kubernetes load: {} nodes, {} pods, {} pods replaced/s, {} API servers",
            self.nodes, self.pods, self.pods_per_second, self.api_servers
        )?;
        let mut row = |name: &str, text: String| writeln!(out, "  {name:<18}{text}");
        let (seconds, load) = (self.seconds, self.load_seconds);
        row(
            "Duration:",
            format!("{seconds:.1} s, after {load:.1} s of loading"),
        )?;
        let (rate, conflicts) = (self.writes_per_second, counts.conflicts);
        row(
            "Writes:",
            format!(
                "{rate:.0}/s, {} in total, {conflicts} conflicts",
                counts.writes
            ),
        )?;
        row("Write latency:", self.write_latency_us.text())?;
        let (rate, events) = (self.watch_mb_per_second, counts.watch_events);
        row(
            "Watch events:",
            format!("{rate:.1} MB/s, {events} in total"),
        )?;
        row("Watch lag:", self.watch_lag_us.text())?;
        row("Consistent reads:", counts.consistent_reads.to_string())?;
        row("Compactions:", counts.compactions.to_string())?;
        row("Cache checks:", counts.cache_checks.to_string())?;
        row("Expired lists:", counts.expired_lists.to_string())?;
        for (resource, seconds) in &self.relist_seconds {
            row("Relist:", format!("{resource} in {seconds:.1} s"))?;
        }
        row("Failed requests:", self.errors.to_string())?;
        for (text, count) in &self.error_distribution {
            row("", format!("[{count}] {text}"))?;
        }
        row(
            "Server CPU:",
            format!("{} cores", optional(server.cores_busy, 2)),
        )?;
        let peaks = [
            server.peak_rss_bytes,
            server.peak_heap_bytes,
            server.peak_db_bytes,
        ];
        let [rss, heap, database] = peaks.map(mebibytes);
        row(
            "Server peak MiB:",
            format!("RSS {rss}, heap {heap}, database {database}"),
        )?;
        let share = optional(self.client.cpu_share.map(|share| share * 100.0), 0);
        let cores = self.client.cores_busy;
        row(
            "Generator CPU:",
            format!("{cores:.2} cores, {share}% of the total"),
        )?;
        if with_samples {
            self.write_samples(out)?;
        }
        self.write_conditions(out)?;
        writeln!(out, "Result: {}", self.verdict())
    }

    fn write_samples(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(
            out,
            "seconds,writes,write max ms,watch lag max ms,RSS MiB,heap MiB,database MiB"
        )?;
        for sample in &self.samples {
            let server = sample.server;
            let sizes = [server.rss_bytes, server.heap_bytes, server.db_bytes].map(mebibytes);
            writeln!(
                out,
                "{:.1},{},{:.1},{:.1},{}",
                sample.seconds,
                sample.writes,
                sample.write_max_us / 1e3,
                sample.watch_lag_max_us / 1e3,
                sizes.join(",")
            )?;
        }
        Ok(())
    }
}

fn notes(args: &KubernetesArgs) -> Vec<String> {
    let mut intervals = vec![
        (
            "compaction interval",
            args.compaction_interval,
            REAL_INTERVAL,
        ),
        (
            "cache check interval",
            args.cache_check_interval,
            REAL_INTERVAL,
        ),
    ];
    if args.pods_per_second > 0 {
        intervals.push(("event TTL", args.event_ttl, REAL_EVENT_TTL));
    }
    let changed = intervals.into_iter().filter(|(_, used, real)| used != real);
    let describe = |(name, used, real): (&str, Duration, Duration)| {
        let change = match used {
            Duration::ZERO => "disabled".to_owned(),
            _ if used < real => format!("shortened to {used:?}"),
            _ => format!("extended to {used:?}"),
        };
        format!("the {name} was {change}; Kubernetes uses {real:?}")
    };
    let warm_up = (!args.warm_up.is_zero())
        .then(|| format!("latencies exclude the first {:?}", args.warm_up));
    changed.map(describe).chain(warm_up).collect()
}

fn optional(value: Option<f64>, decimals: usize) -> String {
    value.map_or_else(|| "n/a".to_owned(), |value| format!("{value:.decimals$}"))
}

fn mebibytes(bytes: Option<f64>) -> String {
    optional(bytes.map(|bytes| bytes / 1_048_576.0), 0)
}
