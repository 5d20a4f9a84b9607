//! Answers that the proxy gives for the cluster.
use varve_client::Error;
use varve_proto::etcdserverpb::{ResponseHeader, WatchResponse};

/// A header as far as the proxy knows it.
pub(super) fn header(revision: i64) -> ResponseHeader {
    ResponseHeader {
        revision,
        ..ResponseHeader::default()
    }
}

/// What clients are told of an error that ended their watcher.
pub(super) fn last_answer(error: &Error) -> WatchResponse {
    let mut answer = WatchResponse {
        header: Some(header(0)),
        canceled: true,
        ..WatchResponse::default()
    };
    match error {
        Error::Compacted { revision } => answer.compact_revision = *revision,
        Error::WatchCanceled(reason) => answer.cancel_reason.clone_from(reason),
        other => answer.cancel_reason = other.to_string(),
    }
    answer
}
