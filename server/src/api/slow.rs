//! Logs and remembers the requests that take longer than `--warning-unary-request-duration`.
use std::time::Duration;

use bytes::Bytes;
use varve_archive::format_time;
use varve_proto::rpc::{Method, Status};

use crate::member::work::Work;
use crate::observe::content;
use crate::observe::metrics::micros;

pub(super) fn report(
    work: &Work,
    method: Method,
    message: &Bytes,
    error: Option<&Status>,
    took: Duration,
) {
    let mut entry = work.slow_entry(took);
    method.name().clone_into(&mut entry.method);
    entry.request = content::describe(method, message);
    entry.error = error.map(|status| status.message().to_owned());
    // etcd counts only for the KV service, and logs -1 otherwise.
    let is_kv = matches!(
        method,
        Method::Range | Method::Put | Method::DeleteRange | Method::Txn
    );
    let count = |count: u64| if is_kv { count.cast_signed() } else { -1 };
    let time = Duration::from_micros;
    tracing::warn!(
        "start time" = format_time(entry.time_ms.saturating_sub(micros(took) / 1000)),
        "time spent" = ?took,
        remote = entry.address,
        "response type" = method.path(),
        "request count" = count(if method == Method::DeleteRange { 0 } else { work.demand.written_keys }),
        "request size" = count(entry.request_bytes),
        "response count" = count(entry.response_count),
        "response size" = count(entry.response_bytes),
        "request content" = entry.request,
        method = method.name(),
        time_spent = ?took,
        request_size = entry.request_bytes,
        response_size = entry.response_bytes,
        user = entry.user,
        queue_time = ?time(entry.queue_micros),
        raft_time = ?time(entry.raft_micros),
        fsync_time = ?time(entry.fsync_micros),
        apply_time = ?time(entry.apply_micros),
        error = entry.error,
        "request stats"
    );
    work.core.metrics().slow_requests().add(entry);
}
