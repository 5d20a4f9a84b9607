//! `/varve/revision`: the revision of a time, for `varvectl get --at-time`. No etcd has it.
use bytes::Bytes;
use http::{Response, StatusCode};
use serde_json::json;

use super::{Probe, Query, response};

/// A time, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// Since 1970: `?at=`.
    At(u64),
    /// Before now, by this member's clock: `?ago=`.
    Ago(u64),
}

/// `{"revision": 7, "time": 1798110000000}`: the newest revision that was noted by then, and when it was.
pub(super) fn answer<P: Probe>(probe: &P, query: Query<'_>) -> Response<Bytes> {
    let number = |name| query.all(name).next().and_then(|text| text.parse().ok());
    let when = match (number("at"), number("ago")) {
        (Some(at), None) => When::At(at),
        (None, Some(ago)) => When::Ago(ago),
        _ => {
            let text = "expected ?at=MILLISECONDS (Unix time) or ?ago=MILLISECONDS";
            return response::error(StatusCode::BAD_REQUEST, text);
        }
    };
    match probe.revision_at(when) {
        Ok((revision, time)) => {
            let found = json!({ "revision": revision, "time": time });
            response::body(StatusCode::OK, "application/json", found.to_string().into())
        }
        Err(why) => response::error(StatusCode::RANGE_NOT_SATISFIABLE, &why),
    }
}
