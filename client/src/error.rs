//! What can go wrong for a caller.
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::prost::DecodeError;
use varve_tls::TlsError;

use crate::rpc::status::{Code, Status};

/// Why a call, a watch or a lease failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An endpoint of the configuration cannot be read.
    #[error("invalid endpoint {endpoint:?}: {reason}")]
    Endpoint {
        /// As it was given.
        endpoint: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The configuration names no endpoint.
    #[error("no endpoints configured")]
    NoEndpoint,
    /// Certificates or keys cannot be used.
    #[error(transparent)]
    Tls(Arc<TlsError>),
    /// The server, or the way to it, refused the call.
    #[error(transparent)]
    Status(#[from] Status),
    /// A watch asked for revisions that a compaction has removed.
    #[error("the revisions up to {revision} have been compacted")]
    Compacted {
        /// The oldest revision that can be watched from.
        revision: i64,
    },
    /// The server ended a watch for this reason.
    #[error("the server canceled the watch: {0}")]
    WatchCanceled(String),
    /// The lease has expired or was revoked.
    #[error("lease expired or was revoked")]
    LeaseGone,
    /// The key of a lock or of a candidate is gone: its lease expired, or somebody deleted it.
    #[error("key {} expired or was deleted by another client", String::from_utf8_lossy(.key))]
    KeyLost {
        /// The deleted key.
        key: Bytes,
    },
    /// Every member that answers is behind what this client has seen; see [`Client::in_order`](crate::Client::in_order).
    #[error("all reachable members are behind a revision this client has already seen")]
    Stale,
    /// The answer is not the message it should be.
    #[error("failed to decode response: {0}")]
    Undecodable(#[from] DecodeError),
}

impl Error {
    /// The status, where a call failed.
    pub fn status(&self) -> Option<&Status> {
        match self {
            Self::Status(status) => Some(status),
            _ => None,
        }
    }

    /// The kind of failure, where a call failed.
    pub fn code(&self) -> Option<Code> {
        self.status().map(|status| status.code)
    }
}

impl From<TlsError> for Error {
    fn from(error: TlsError) -> Self {
        Self::Tls(Arc::new(error))
    }
}
