//! The series that etcd has since 3.7: how long requests take, and how long a watch's answers take to leave.

use std::sync::OnceLock;
use std::time::Duration;

use prometheus::{Histogram, HistogramVec};
use varve_telemetry::Registrar;

const LATENCY: (f64, f64, usize) = (0.001, 2.0, 14);

/// Requests whose histogram is looked up once instead of every time.
const HOT: [&str; 3] = ["Put", "Range", "Txn"];

/// What a watch stream sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchSent {
    /// So many events, in one answer or in its fragments.
    Events(usize),
    /// That a watcher began or ended.
    Control,
    /// That nothing happened.
    Progress,
}

#[derive(Debug)]
pub(super) struct Since37 {
    requests: HistogramVec,
    hot: [OnceLock<Histogram>; HOT.len()],
    watch_events: Histogram,
    watch_event: Histogram,
    watch_control: Histogram,
    watch_progress: Histogram,
}

impl Since37 {
    pub(super) fn new(r: &Registrar) -> Self {
        let watch = |what: &str, help: &str| {
            let name = format!("etcd_debugging_server_watch_send_loop_{what}_seconds");
            r.histogram(&name, help, LATENCY)
        };
        Self {
            requests: r.histograms(
                "etcd_server_request_duration_seconds",
                "Request duration in seconds, by type.",
                &["type", "success"],
                Some(LATENCY),
            ),
            hot: std::array::from_fn(|_| OnceLock::new()),
            watch_events: watch(
                "watch_stream_duration",
                "Seconds spent sending watch events.",
            ),
            watch_event: watch(
                "watch_stream_duration_per_event",
                "Seconds spent sending watch events, per event.",
            ),
            watch_control: watch(
                "control_stream_duration",
                "Seconds spent sending watch create and cancel responses.",
            ),
            watch_progress: watch(
                "progress_duration",
                "Seconds spent sending watch progress notifications.",
            ),
        }
    }

    pub(super) fn request(&self, kind: &'static str, success: bool, took: Duration) {
        let child = |success: &str| self.requests.with_label_values(&[kind, success]);
        let seconds = took.as_secs_f64();
        match HOT.iter().position(|hot| *hot == kind) {
            Some(at) if success => self.hot[at].get_or_init(|| child("true")).observe(seconds),
            _ => child(if success { "true" } else { "false" }).observe(seconds),
        }
    }

    pub(super) fn watch(&self, sent: WatchSent, took: Duration) {
        let seconds = took.as_secs_f64();
        match sent {
            WatchSent::Events(count) => {
                let count = u32::try_from(count.max(1)).unwrap_or(u32::MAX);
                self.watch_events.observe(seconds);
                self.watch_event.observe(seconds / f64::from(count));
            }
            WatchSent::Control => self.watch_control.observe(seconds),
            WatchSent::Progress => self.watch_progress.observe(seconds),
        }
    }
}
