//! The command line: names, defaults and meaning of etcd's `benchmark`, and what is ours.
//!
//! Flags that etcd's tool does not have say so in their help. A flag that stands here works;
//! etcd's flags that are not built (`--auto-sync-interval`, `--report-perfdash`) are refused
//! rather than ignored.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Parser, Subcommand, ValueEnum};
use varve_client::Secret;

use crate::flags::values::duration;
use crate::flags::{self, Syntax};

/// Measure the throughput and latency of an etcd-compatible server.
///
/// Flags, defaults and the report format follow etcd's `benchmark`. Exits with 1 if any request
/// fails.
#[derive(Debug, Parser)]
#[command(name = "varve-bench", version, arg_required_else_help = true)]
pub struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses a command line with the conventions of Go's cobra. Help is returned as an error.
    pub fn parse_go_style(args: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        flags::parse(Syntax::Cobra, args)
    }
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global flags")]
pub(crate) struct Global {
    /// Comma-separated gRPC endpoints (host:port or http(s)://host:port), used round-robin.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379"
    )]
    pub(crate) endpoints: Vec<String>,
    /// Total number of gRPC connections.
    #[arg(long, global = true, default_value_t = 1, value_parser = at_least_one)]
    pub(crate) conns: usize,
    /// Total number of gRPC clients; each has one request in flight at a time.
    #[arg(long, global = true, default_value_t = 1, value_parser = at_least_one)]
    pub(crate) clients: usize,
    /// Client certificate file (PEM). Enables TLS for endpoints without a scheme.
    #[arg(
        long = "cert",
        global = true,
        value_name = "FILE",
        requires = "client_key"
    )]
    pub(crate) client_cert: Option<PathBuf>,
    /// Client private key file (PEM).
    #[arg(
        long = "key",
        global = true,
        value_name = "FILE",
        requires = "client_cert"
    )]
    pub(crate) client_key: Option<PathBuf>,
    /// CA bundle for verifying servers (PEM). Defaults to the system roots.
    #[arg(long = "cacert", global = true, value_name = "FILE")]
    pub(crate) trusted_ca: Option<PathBuf>,
    /// User name and password for authentication.
    #[arg(long, global = true, value_name = "NAME:PASSWORD", value_parser = user)]
    pub(crate) user: Option<Secret<(String, String)>>,
    /// Print results with full precision.
    #[arg(long, global = true)]
    pub(crate) precise: bool,
    /// Report throughput and latency for each `--sample-interval`, by request completion time.
    #[arg(long, global = true)]
    pub(crate) sample: bool,
    /// Sampling interval; use 100ms to reveal pauses. (Fixed at 1s in etcd's benchmark.)
    #[arg(long, value_name = "DURATION", global = true, default_value = "1s", value_parser = positive_duration)]
    pub(crate) sample_interval: Duration,
    /// Connection timeout (0 is no timeout).
    #[arg(long, value_name = "DURATION", global = true, default_value = "0s", value_parser = duration)]
    pub(crate) dial_timeout: Duration,
    /// Report format. (Not in etcd's benchmark.)
    #[arg(long, global = true, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
    /// Comma-separated server PIDs whose CPU time, memory and disk writes to report, from /proc.
    /// Text output shows the total; JSON also shows each process. (Not in etcd's benchmark.)
    #[arg(long, global = true, value_delimiter = ',')]
    pub(crate) server_pid: Vec<u32>,
    /// Number of client threads. Increase it if one cannot saturate the server. (Not in etcd's
    /// benchmark.)
    #[arg(long, global = true, default_value_t = 1, value_parser = at_least_one)]
    pub(crate) threads: usize,
    /// Seed for generated keys and values; random by default. (Not in etcd's benchmark.)
    #[arg(long, global = true)]
    pub(crate) seed: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// The text format of etcd's benchmark.
    Text,
    /// One JSON object with times in microseconds.
    Json,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Benchmark put.
    Put(PutArgs),
    /// Benchmark range.
    Range(RangeArgs),
    /// Benchmark txn-put: transactions of puts.
    TxnPut(TxnPutArgs),
    /// Benchmark watch latency: the time from a write to its watch event.
    ///
    /// Reports put latency, and event latency from both the end and the start of the put. As in
    /// etcd's benchmark, an event that arrives before the put response counts as 0 from the end.
    WatchLatency(WatchLatencyArgs),
    /// Simulate the load of a Kubernetes cluster. (Not in etcd's benchmark.)
    ///
    /// Sends the API servers' guarded transactions on a fixed schedule, and checks every watch for
    /// gaps, duplicates, order and prev_kv. Latency and watch lag are measured from the time at
    /// which a write was due. Exits with 1 unless both are within their limits and no request
    /// fails.
    ///
    /// Writes only under --prefix, but compaction discards the history of the whole store. Use a
    /// dedicated store, and run one benchmark at a time.
    Kubernetes(Box<KubernetesArgs>),
}

const RATE_HELP: &str = "Maximum requests per second (0 is no limit)";
const RATE_LONG_HELP: &str = "Maximum requests per second (0 is no limit).\n\nA rate makes the load open-loop: request \
         i is scheduled at i / rate, and its latency is measured from that time. Unlike etcd's \
         benchmark, this avoids coordinated omission: a server stall counts against every request \
         it delays.";

#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// Key size of put request, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    pub(crate) key_size: usize,
    /// Value size of put request, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    pub(crate) val_size: usize,
    #[arg(long, default_value_t = 0, help = RATE_HELP, long_help = RATE_LONG_HELP)]
    pub(crate) rate: u32,
    /// Total number of put requests.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) total: u64,
    /// Maximum possible keys.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) key_space_size: u64,
    /// Use sequential keys.
    #[arg(long)]
    pub(crate) sequential_keys: bool,
    /// Key prefix, not counted in --key-size.
    #[arg(long, default_value = "")]
    pub(crate) prefix: String,
    /// Interval to compact the database (0 is never).
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
    pub(crate) compact_interval: Duration,
    /// Delta between current revision and compact revision.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub(crate) compact_index_delta: i64,
    /// Print the HashKV result after the run.
    #[arg(long)]
    pub(crate) check_hashkv: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    /// Key or range start (required unless --prefix or --key-space-size is set).
    #[arg(required_unless_present_any = ["prefix", "key_space_size"])]
    pub(crate) key: Option<String>,
    /// End of the range, exclusive.
    #[arg(conflicts_with = "prefix")]
    pub(crate) end: Option<String>,
    #[arg(long, default_value_t = 0, help = RATE_HELP, long_help = RATE_LONG_HELP)]
    pub(crate) rate: u32,
    /// Total number of range requests.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) total: u64,
    /// Read consistency: linearizable (l) or serializable (s).
    #[arg(long, value_enum, default_value_t = Consistency::Linearizable)]
    pub(crate) consistency: Consistency,
    /// Maximum number of results of one range request (0 is no limit).
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) limit: i64,
    /// Only return the count of keys.
    #[arg(long, conflicts_with = "keys_only")]
    pub(crate) count_only: bool,
    /// Only return the keys.
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Use RangeStream instead of unary Range.
    #[arg(long, conflicts_with = "paginate")]
    pub(crate) stream: bool,
    /// Read in pages of 10000 keys at the first page's revision.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) paginate: bool,
    /// Range over all keys with the given key as prefix.
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Read a random key per request from the key space written by `put` with the same
    /// --key-space-size and --key-size (0 reads KEY). (Not in etcd's benchmark.)
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["key", "end", "prefix", "paginate"])]
    pub(crate) key_space_size: u64,
    /// Size of the keys of `--key-space-size`, in bytes. (Not in etcd's benchmark.)
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    pub(crate) key_size: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    #[value(name = "l")]
    Linearizable,
    #[value(name = "s")]
    Serializable,
}

#[derive(Debug, Args)]
pub(crate) struct TxnPutArgs {
    /// Key size of txn put, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    pub(crate) key_size: usize,
    /// Value size of txn put, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 8)]
    pub(crate) val_size: usize,
    /// Number of puts per txn.
    #[arg(long, default_value_t = 1)]
    pub(crate) txn_ops: u64,
    #[arg(long, default_value_t = 0, help = RATE_HELP, long_help = RATE_LONG_HELP)]
    pub(crate) rate: u32,
    /// Total number of txn requests.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) total: u64,
    /// Maximum possible keys.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) key_space_size: u64,
}

#[derive(Debug, Args)]
pub(crate) struct WatchLatencyArgs {
    /// Total watch streams.
    #[arg(long, default_value_t = 10, value_parser = at_least_one)]
    pub(crate) streams: usize,
    /// Total watchers per stream.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = at_least_one)]
    pub(crate) watchers_per_stream: usize,
    /// Request the previous key-value pair with each event.
    #[arg(long)]
    pub(crate) prevkv: bool,
    /// Total number of put requests.
    #[arg(long, default_value_t = 1000)]
    pub(crate) put_total: u64,
    /// Number of keys to put per second (0 is no limit).
    #[arg(long, default_value_t = 100)]
    pub(crate) put_rate: u32,
    /// Key size of watch response, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 32, value_parser = at_least_one)]
    pub(crate) key_size: usize,
    /// Value size of watch response, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 32)]
    pub(crate) val_size: usize,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct KubernetesArgs {
    /// Number of nodes. Each renews its lease every 10s and updates its status every 5m.
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub(crate) nodes: usize,
    /// Duration of a trial, excluding the time to load the objects.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = positive_duration)]
    pub(crate) duration: Duration,
    /// Number of pods to create before the trial.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) pods: usize,
    /// Times that each of --pods is written before the trial. All but the last write are history, until the trial
    /// compacts it.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    pub(crate) pod_versions: usize,
    /// Pods replaced per second. Each replacement is 8 pod writes and 5 events.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) pods_per_second: usize,
    /// Number of API servers. Each has its own connections and watches leases, nodes and pods.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::new().range(1..=100))]
    pub(crate) api_servers: usize,
    /// Node and lease writes in flight per API server, like its --max-mutating-requests-inflight. Others wait, and
    /// the wait counts as latency.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = RangedU64ValueParser::<usize>::new().range(1..=10_000))]
    pub(crate) max_in_flight: usize,
    /// Key prefix. Keys from an earlier run are deleted; any other key under it is an error.
    #[arg(long, default_value = "/varve-bench/")]
    pub(crate) prefix: String,
    /// Leave the generated keys in the store after the run.
    #[arg(long)]
    pub(crate) keep_keys: bool,
    /// Interval between compactions, which affect the whole store (0 is never).
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration)]
    pub(crate) compaction_interval: Duration,
    /// Compact even if the store has keys outside --prefix. This discards their history.
    #[arg(long)]
    pub(crate) allow_compaction: bool,
    /// Interval at which each API server lists every watched resource to check its cache (0 is
    /// never).
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration)]
    pub(crate) cache_check_interval: Duration,
    /// Interval between consistent reads from each API server's cache of a resource (0 is never).
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub(crate) read_interval: Duration,
    /// Time after which one API server restarts: it drops its watches, lists every watched resource
    /// and watches again.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) relist_at: Option<Duration>,
    /// Keys per page of a list.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) page_size: i64,
    /// Percentage of updates that first use a stale revision, conflict and are retried.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100))]
    pub(crate) conflict_percent: u32,
    /// Time after which Kubernetes events expire.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = positive_duration)]
    pub(crate) event_ttl: Duration,
    /// Size of a node's Lease object.
    #[arg(long, value_name = "BYTES", default_value_t = 600, value_parser = object_size())]
    pub(crate) lease_size: usize,
    /// Size of a Node object.
    #[arg(long, value_name = "BYTES", default_value_t = 10_000, value_parser = object_size())]
    pub(crate) node_size: usize,
    /// Size of a Pod object.
    #[arg(long, value_name = "BYTES", default_value_t = 4000, value_parser = object_size())]
    pub(crate) pod_size: usize,
    /// Size of an Event object.
    #[arg(long, value_name = "BYTES", default_value_t = 600, value_parser = object_size())]
    pub(crate) event_size: usize,
    /// Pause between loading the objects and starting the trial.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(crate) settle: Duration,
    /// The first part of --duration, whose latencies are not counted. One heartbeat round takes 10s.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration)]
    pub(crate) warm_up: Duration,
    /// Limit for the p99 write latency.
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = positive_duration)]
    pub(crate) max_write_p99: Duration,
    /// Limit for the p99 watch lag.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive_duration)]
    pub(crate) max_watch_lag_p99: Duration,
    /// End the trial as overloaded when a write or a watch event is this late.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = positive_duration)]
    pub(crate) overload_timeout: Duration,
    /// Find the largest node count that holds the limits, by doubling from --nodes and then
    /// bisecting. With JSON output, each trial's summary goes to standard error.
    #[arg(long)]
    pub(crate) search: bool,
    /// Largest node count that --search tries.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1_000_000,
        requires = "search"
    )]
    pub(crate) max_nodes: usize,
    /// End --search when the node counts that held and failed differ by at most this percentage.
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 10,
        requires = "search"
    )]
    pub(crate) precision: u8,
}

impl KubernetesArgs {
    pub(crate) const fn compacts(&self) -> bool {
        !self.compaction_interval.is_zero()
    }

    /// An upper bound for the number of pods that a trial creates.
    pub(crate) fn total_pods(&self) -> usize {
        let seconds = usize::try_from(self.duration.as_secs() + 1).unwrap_or(usize::MAX);
        let replacements = self.pods_per_second.saturating_mul(seconds);
        self.pods.saturating_add(replacements)
    }
}

fn object_size() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(64..=1 << 20)
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("must be at least 1".to_owned()),
        Ok(n) => Ok(n),
        Err(error) => Err(format!("{error}")),
    }
}

fn user(text: &str) -> Result<Secret<(String, String)>, String> {
    let parts = text.split_once(':').filter(|(name, _)| !name.is_empty());
    let (name, password) = parts.ok_or("must be NAME:PASSWORD")?;
    Ok((name.to_owned(), password.to_owned()).into())
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration(text) {
        Ok(Duration::ZERO) => Err("must be greater than 0".to_owned()),
        other => other,
    }
}

#[cfg(test)]
mod tests;
