//! The metrics that the overview and the requests page show.
use serde::Serialize;
use varve_diagnosis::Metrics;

/// Totals since the server's start, and sizes of now.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Pulse {
    /// Calls that were answered, by what they do.
    reads: f64,
    writes: f64,
    others: f64,
    failures: f64,
    /// How long reads and writes took.
    read_times: Option<Times>,
    write_times: Option<Times>,
    /// How long it took to make the log durable.
    sync_times: Option<Times>,
    size: f64,
    used: f64,
    keys: f64,
    watchers: f64,
    memory: f64,
    cpu: f64,
    /// Totals of different processes cannot be compared.
    started: f64,
}

/// The totals of a histogram.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Times {
    seconds: f64,
    count: f64,
}

const HANDLED: &str = "grpc_server_handled_total";
const READS: [&str; 2] = ["Range", "RangeStream"];
const WRITES: [&str; 3] = ["Put", "DeleteRange", "Txn"];
/// Which histograms tell of calls, the best first, with the label that names the method: etcd has the first since 3.7, the
/// second with `--metrics=extensive`.
const CALLS: [(&str, &str); 2] = [
    ("etcd_server_request_duration_seconds", "type"),
    ("grpc_server_handling_seconds", "grpc_method"),
];

impl Pulse {
    /// Reads a scrape in the Prometheus text format.
    pub(crate) fn parse(text: &str) -> Self {
        // Most lines are comments, histogram buckets or unused status codes, and no chart needs them.
        let needed = text.lines().filter(|line| {
            let name = line.split_once('{').map_or(*line, |(name, _)| name);
            !name.starts_with('#') && !name.ends_with("_bucket") && !line.ends_with(" 0")
        });
        let metrics = &Metrics::parse(&needed.collect::<Vec<_>>().join("\n"));
        let sum = |name: &str| metrics.sum(name).unwrap_or(0.0);
        let calls = |methods: &[&str]| -> f64 {
            let of = |method: &&str| metrics.sum_of(HANDLED, &label("grpc_method", method));
            methods.iter().filter_map(of).sum()
        };
        let (reads, writes, all) = (calls(&READS), calls(&WRITES), sum(HANDLED));
        let good = metrics.sum_of(HANDLED, &label("grpc_code", "OK"));
        Self {
            reads,
            writes,
            others: all - reads - writes,
            failures: all - good.unwrap_or(0.0),
            read_times: times_of_calls(metrics, &READS),
            write_times: times_of_calls(metrics, &WRITES),
            sync_times: times(
                metrics,
                "etcd_disk_wal_fsync_duration_seconds",
                &[String::new()],
            ),
            size: sum("etcd_mvcc_db_total_size_in_bytes"),
            used: sum("etcd_mvcc_db_total_size_in_use_in_bytes"),
            keys: sum("etcd_debugging_mvcc_keys_total"),
            watchers: sum("etcd_debugging_mvcc_watcher_total"),
            memory: sum("process_resident_memory_bytes"),
            cpu: sum("process_cpu_seconds_total"),
            started: sum("process_start_time_seconds"),
        }
    }
}

fn label(name: &str, value: &str) -> String {
    format!("{name}=\"{value}\"")
}

fn times_of_calls(metrics: &Metrics, methods: &[&str]) -> Option<Times> {
    CALLS.iter().find_map(|(name, by)| {
        let labels: Vec<String> = methods.iter().map(|method| label(by, method)).collect();
        times(metrics, name, &labels)
    })
}

/// The histogram of this name, over the samples that have one of the labels.
fn times(metrics: &Metrics, name: &str, labels: &[String]) -> Option<Times> {
    let sum = |what: &str| -> Option<f64> {
        let name = format!("{name}_{what}");
        let sums = labels
            .iter()
            .filter_map(|label| metrics.sum_of(&name, label));
        sums.reduce(|a, b| a + b)
    };
    Some(Times {
        count: sum("count").filter(|count| *count > 0.0)?,
        seconds: sum("sum").unwrap_or(0.0),
    })
}

/// What became of the calls of one method since the server's start.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MethodTimes {
    pub(crate) method: String,
    pub(crate) count: f64,
    pub(crate) failures: f64,
    /// Mean time in seconds, and the bounds below which half and 99 of 100 stay. `None` where the server does not measure it.
    pub(crate) mean: Option<f64>,
    pub(crate) half: Option<f64>,
    pub(crate) most: Option<f64>,
}

/// Every method that was called, the one with the most calls first.
pub(crate) fn by_method(metrics: &Metrics) -> Vec<MethodTimes> {
    let nothing = Metrics::default();
    let mut found: Vec<MethodTimes> = Vec::new();
    for method in metrics.values_of(HANDLED, "grpc_method") {
        let own = label("grpc_method", &method);
        let count = metrics.sum_of(HANDLED, &own).unwrap_or(0.0);
        if count < 1.0 {
            continue;
        }
        let good = metrics.sum_where(HANDLED, &[&own, &label("grpc_code", "OK")]);
        let measured = CALLS.iter().find_map(|(name, by)| {
            let only = metrics.only(name, &label(by, &method))?;
            let calls = only
                .sum(&format!("{name}_count"))
                .filter(|calls| *calls > 0.0)?;
            let quantile = |share| only.quantile(name, share, &nothing);
            let mean = only.sum(&format!("{name}_sum"))? / calls;
            Some((mean, quantile(0.5), quantile(0.99)))
        });
        found.push(MethodTimes {
            count,
            failures: count - good,
            mean: measured.map(|(mean, _, _)| mean),
            half: measured.and_then(|(_, half, _)| half),
            most: measured.and_then(|(_, _, most)| most),
            method,
        });
    }
    found.sort_by(|a, b| {
        b.count
            .total_cmp(&a.count)
            .then_with(|| a.method.cmp(&b.method))
    });
    found
}

#[cfg(test)]
mod tests;
