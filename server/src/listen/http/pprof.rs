//! `/debug/pprof`: profiles in pprof's format, and a line about what only Go's runtime has.

use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use varve_telemetry::profile::{cpu, heap};

use super::{Query, command_line, response};

/// Time of a profile for which none is asked, in seconds: Go's.
const SECONDS: u64 = 30;
/// Longest time, in seconds.
const MAX_SECONDS: u64 = 3600;

const PREFIX: &str = "/debug/pprof/";

/// Whether a path asks for a profile.
pub(super) fn serves(path: &str) -> bool {
    path.starts_with(PREFIX)
}

/// Answers a request for a profile.
pub(super) async fn answer(path: &str, query: Query<'_>) -> Response<Bytes> {
    match path.strip_prefix(PREFIX).unwrap_or_default() {
        "" => response::text(
            StatusCode::OK,
            "profile?seconds=N  CPU profile\nheap               live heap allocations\ncmdline \
             command line\n"
                .to_owned(),
        ),
        "cmdline" => response::text(StatusCode::OK, command_line::redacted().join("\0")),
        "profile" => profile(query).await,
        "heap" => file(
            tokio::task::spawn_blocking(heap::profile)
                .await
                .unwrap_or_else(|error| Err(error.to_string())),
        ),
        "allocs" => lacks("only live allocations are sampled; use /debug/pprof/heap"),
        "goroutine" => lacks("Varve has no goroutines; use a debugger to inspect its threads"),
        "threadcreate" | "block" | "mutex" | "trace" => lacks("it is specific to the Go runtime"),
        "symbol" => lacks("profiles are already symbolized"),
        _ => response::not_found(),
    }
}

async fn profile(query: Query<'_>) -> Response<Bytes> {
    let seconds = match query.all("seconds").next().as_deref().map(str::parse) {
        None => SECONDS,
        Some(Ok(seconds @ 1..=MAX_SECONDS)) => seconds,
        Some(_) => {
            let text = format!("seconds must be between 1 and {MAX_SECONDS}");
            return response::error(StatusCode::BAD_REQUEST, &text);
        }
    };
    file(cpu::profile(Duration::from_secs(seconds)).await)
}

fn file(profile: Result<Vec<u8>, String>) -> Response<Bytes> {
    match profile {
        Ok(profile) => response::body(StatusCode::OK, "application/octet-stream", profile.into()),
        Err(error) => response::error(StatusCode::INTERNAL_SERVER_ERROR, &error),
    }
}

fn lacks(what: &str) -> Response<Bytes> {
    let text = format!("profile not available: {what}");
    response::error(StatusCode::NOT_IMPLEMENTED, &text)
}
