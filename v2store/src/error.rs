//! Request errors, with etcd's error codes.
use crate::json::Writer;
use crate::text::Text;

/// The reason for a failed request. The discriminant is the response's `errorCode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[repr(u16)]
pub enum Code {
    /// The path does not exist.
    KeyNotFound = 100,
    /// The key's value or modified index does not match the request's condition.
    TestFailed = 101,
    /// The operation requires a key, but the path is a directory.
    NotFile = 102,
    /// A parent in the path is a key, not a directory.
    NotDir = 104,
    /// The path already exists.
    NodeExist = 105,
    /// The path is `/`, `/0` or `/1`, which are read-only.
    RootReadOnly = 107,
    /// The directory is not empty, and the delete is not recursive.
    DirNotEmpty = 108,
    /// The user lacks permission.
    Unauthorized = 110,
    /// `prevValue` is present but empty.
    PrevValueRequired = 201,
    /// `ttl` is not a number.
    TtlNotANumber = 202,
    /// `prevIndex` or `waitIndex` is not a number.
    IndexNotANumber = 203,
    /// A form field has an invalid value.
    InvalidField = 209,
    /// The query or the body is not valid URL encoding.
    InvalidForm = 210,
    /// A TTL refresh has a value.
    RefreshValue = 211,
    /// A TTL refresh has no TTL.
    RefreshTtlRequired = 212,
    /// The cluster failed to commit or apply the request.
    RaftInternal = 300,
    /// There is no leader.
    LeaderElect = 301,
    /// The watch ended because the store was replaced.
    WatcherCleared = 400,
    /// The watch's start index is older than the event history.
    EventIndexCleared = 401,
}

impl Code {
    /// Returns the response's `errorCode`.
    #[expect(
        clippy::as_conversions,
        reason = "the number of a variant is its value"
    )]
    pub fn number(self) -> u16 {
        self as u16
    }

    /// Returns etcd's message for this code.
    pub fn message(self) -> &'static str {
        match self {
            Self::KeyNotFound => "Key not found",
            Self::TestFailed => "Compare failed",
            Self::NotFile => "Not a file",
            Self::NotDir => "Not a directory",
            Self::NodeExist => "Key already exists",
            Self::RootReadOnly => "Root is read only",
            Self::DirNotEmpty => "Directory not empty",
            Self::Unauthorized => "The request requires user authentication",
            Self::PrevValueRequired => "PrevValue is Required in POST form",
            Self::TtlNotANumber => "The given TTL in POST form is not a number",
            Self::IndexNotANumber => "The given index in POST form is not a number",
            Self::InvalidField => "Invalid field",
            Self::InvalidForm => "Invalid POST form",
            Self::RefreshValue => "Value provided on refresh",
            Self::RefreshTtlRequired => "A TTL must be provided on refresh",
            Self::RaftInternal => "Raft Internal Error",
            Self::LeaderElect => "During Leader Election",
            Self::WatcherCleared => "watcher is cleared due to etcd recovery",
            Self::EventIndexCleared => "The event in requested index is outdated and cleared",
        }
    }

    /// Returns the response's HTTP status code.
    pub fn http_status(self) -> u16 {
        match self {
            Self::KeyNotFound => 404,
            Self::NotFile | Self::DirNotEmpty => 403,
            Self::Unauthorized => 401,
            Self::TestFailed | Self::NodeExist => 412,
            Self::RaftInternal | Self::LeaderElect => 500,
            _ => 400,
        }
    }
}

/// The error of a failed request.
///
/// ```
/// use varve_v2store::{Code, Store, Time};
///
/// let now = Time::from_unix_nanos(0);
/// let error = Store::new().get("/1/missing", false, now).unwrap_err();
/// assert_eq!(error.code, Code::KeyNotFound);
/// assert_eq!(
///     String::from_utf8_lossy(&error.to_json("/1")),
///     r#"{"errorCode":100,"message":"Key not found","cause":"/missing","index":0}"#
/// );
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} ({cause})", code.message())]
pub struct Error {
    /// The error code.
    pub code: Code,
    /// The path or value that caused the error.
    pub cause: Text,
    /// The store index when the request failed, or 0 if it was rejected before it accessed the store.
    pub index: u64,
}

impl Error {
    /// Creates an error at the store index `index`.
    pub fn new(code: Code, cause: impl Into<Text>, index: u64) -> Self {
        Self {
            code,
            cause: cause.into(),
            index,
        }
    }

    /// Encodes the response body, without the trailing newline. The prefix `namespace`, normally `/1`, is stripped from
    /// the cause.
    pub fn to_json(&self, namespace: &str) -> Vec<u8> {
        let cause = self.cause.as_bytes();
        let cause = cause.strip_prefix(namespace.as_bytes()).unwrap_or(cause);
        let mut out = Writer::default();
        out.open(b'{');
        out.field("errorCode", self.code.number());
        out.key("message").string(self.code.message().as_bytes());
        if !cause.is_empty() {
            out.key("cause").string(cause);
        }
        out.field("index", self.index);
        out.close(b'}');
        out.into_bytes()
    }
}
