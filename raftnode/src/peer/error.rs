//! Errors of the peer transport.
use http::StatusCode;
use varve_tls::TlsError;

use super::codec::DecodeError;

/// Why something was not sent, received or set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// A URL that is not one of a peer.
    #[error("invalid peer URL {url:?}: {what}")]
    Url {
        /// The text.
        url: String,
        /// What is wrong with it.
        what: &'static str,
    },
    /// No URL at all.
    #[error("the member has no peer URL")]
    NoUrls,
    /// The version this member declares is not a semantic version. (Told to a real member, such a
    /// version makes it panic.)
    #[error("invalid version {0:?}: expected MAJOR.MINOR.PATCH")]
    Version(String),
    /// No connection.
    #[error("failed to connect to {url}: {source}")]
    Dial {
        /// The URL.
        url: String,
        /// The system's answer.
        source: std::io::Error,
    },
    /// An https URL, and no TLS.
    #[error("{url} requires TLS, but peer TLS is not configured")]
    NoTls {
        /// The URL.
        url: String,
    },
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The exchange on a connection failed.
    #[error("{url}: {source}")]
    Http {
        /// The URL.
        url: String,
        /// What hyper met.
        source: hyper::Error,
    },
    /// No answer in time.
    #[error("{url}: no response within {seconds} s")]
    Timeout {
        /// The URL.
        url: String,
        /// How long was waited.
        seconds: u64,
    },
    /// The peer refuses our version.
    #[error("incompatible version")]
    IncompatibleVersion,
    /// The peer belongs to another cluster.
    #[error("cluster ID mismatch")]
    ClusterIdMismatch,
    /// The peer says that this member was removed.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The peer's release has no such stream.
    #[error("unsupported stream type")]
    UnsupportedStream,
    /// The peer does not know this member (yet).
    #[error("peer {peer:x} failed to find local node {local:x}")]
    NotFound {
        /// The peer.
        peer: u64,
        /// This member.
        local: u64,
    },
    /// Any other answer.
    #[error("unexpected HTTP status {status} from {url}: {body:?}")]
    Status {
        /// The URL.
        url: String,
        /// The status.
        status: StatusCode,
        /// What was said.
        body: String,
    },
    /// The stream's bytes.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The stream ended.
    #[error("the peer closed the stream")]
    Ended,
    /// The peer port could not be opened.
    #[error("failed to listen on {url}: {source}")]
    #[non_exhaustive]
    Listen {
        /// The URL.
        url: String,
        /// The cause.
        source: std::io::Error,
    },
}
