//! Requests of the v2 API, as stored in the Raft log.
use crate::text::Text;

mod wire;

/// A v2 request in the Raft log: etcd's `etcdserverpb.Request`.
///
/// A log entry contains it directly, without the `InternalRaftRequest` that wraps v3 requests. The default value has
/// an empty method, which [`Store::apply`](crate::Store::apply) rejects.
///
/// ```
/// use varve_v2store::Request;
///
/// let request = Request { method: "SYNC".into(), time: 5, ..Request::default() };
/// assert_eq!(Request::decode(&request.encode())?, request);
/// # Ok::<(), varve_v2store::Malformed>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The ID with which the proposing member matches the result to its client.
    pub id: u64,
    /// `PUT`, `POST`, `DELETE`, `QGET` (a quorum read) or `SYNC` (expiry). A `GET` is served locally and never logged.
    pub method: Text,
    /// The absolute path, including the namespace.
    pub path: Text,
    /// The new value.
    pub value: Text,
    /// Whether the path is a directory.
    pub dir: bool,
    /// The value that the key must have, or empty to skip this comparison.
    pub prev_value: Text,
    /// The modified index that the key must have, or 0 to skip this comparison.
    pub prev_index: u64,
    /// Whether the path must exist (`Some(true)`) or must not exist (`Some(false)`).
    pub prev_exist: Option<bool>,
    /// The expiration time in Unix nanoseconds, or 0 for no TTL.
    pub expiration: i64,
    /// Whether this is a watch.
    pub wait: bool,
    /// The index at which a watch starts (`waitIndex`).
    pub since: u64,
    /// Whether the request also applies to the path's descendants.
    pub recursive: bool,
    /// Whether a listing must be sorted. This store always sorts listings.
    pub sorted: bool,
    /// Whether a read must be linearizable.
    pub quorum: bool,
    /// For `SYNC`, the time up to which keys expire, in Unix nanoseconds.
    pub time: i64,
    /// Whether a watch continues after its first event.
    pub stream: bool,
    /// Whether to refresh the TTL without changing the value.
    pub refresh: Option<bool>,
}
