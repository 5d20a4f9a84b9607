//! The JSON reports that a Varve member serves under `/varve/` on its client URLs.
//!
//! A request authenticates with a token in the `Authorization` header, or with a client certificate. While
//! authentication is enabled, every report except [`Changes`] requires the `root` role. The status is 401 for missing
//! or invalid credentials and 403 for insufficient ones. etcd responds with 404. With `?member=ID` in hexadecimal, any
//! other member responds with 421. The headers `X-Etcd-Cluster-ID` and `X-Varve-Member-ID` identify the
//! member that responded, also in hexadecimal.
//!
//! `GET /varve/metrics` returns the text of `/metrics` as a JSON string, for client URLs that serve no other HTTP.
//!
//! Keys and prefixes are rendered by [`key_text`]. User names are not escaped.
use serde::{Deserialize, Serialize};

/// The response header with the cluster ID.
pub const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
/// The response header with the member ID.
pub const MEMBER_ID_HEADER: &str = "x-varve-member-id";

/// Adds the parameter that makes every member but `id` reject the request. Any member may respond for the ID 0, under
/// which a gRPC proxy lists itself.
#[must_use]
pub fn for_member(path: &str, id: u64) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    match id {
        0 => path.to_owned(),
        id => format!("{path}{separator}member={id:x}"),
    }
}

/// `GET /varve/load`: the clients and prefixes that cost this member the most, in descending order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Load {
    /// The length of the period that the totals cover. It ends now.
    pub window_seconds: f64,
    /// The total of all clients, including those that are not listed.
    pub total: Usage,
    /// One entry per user and connection.
    pub clients: Vec<ClientLoad>,
    /// One entry per prefix.
    pub prefixes: Vec<PrefixLoad>,
}

/// Totals over a [`Load`]'s window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Usage {
    /// Requests, including those on watch streams.
    pub requests: u64,
    /// Bytes received.
    pub request_bytes: u64,
    /// Bytes sent, including watch events.
    pub response_bytes: u64,
    /// Estimated keys read, compared, written or deleted.
    pub keys: u64,
    /// The weighted sum of requests, bytes and keys. Only ratios between costs are meaningful.
    pub cost: u64,
    /// Time spent waiting for admission.
    pub queue_micros: u64,
    /// Requests rejected by admission or by a limit.
    pub rejected: u64,
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.request_bytes = self.request_bytes.saturating_add(other.request_bytes);
        self.response_bytes = self.response_bytes.saturating_add(other.response_bytes);
        self.keys = self.keys.saturating_add(other.keys);
        self.cost = self.cost.saturating_add(other.cost);
        self.queue_micros = self.queue_micros.saturating_add(other.queue_micros);
        self.rejected = self.rejected.saturating_add(other.rejected);
    }
}

/// The load from one user on one connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClientLoad {
    /// The user, or else the client certificate's common name. Empty if there is neither.
    pub user: String,
    /// The client's `IP:port`. Empty for a client inside the server's process.
    pub address: String,
    /// Its totals.
    pub usage: Usage,
}

/// The load on one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PrefixLoad {
    /// See [`PrefixSpace::prefix`].
    pub prefix: String,
    /// Its totals.
    pub usage: Usage,
}

/// `GET /varve/space?prefix=PERCENT_ENCODED`: storage by prefix, in descending order of live plus history bytes.
///
/// The member scans its database, so this can take seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Space {
    /// The revision that was scanned.
    pub revision: i64,
    /// The bytes that count against the quota.
    pub database_bytes: u64,
    /// The quota, if there is one.
    pub quota_bytes: Option<u64>,
    /// The period over which growth was measured. It ends now.
    pub window_seconds: f64,
    /// The total below the requested prefix.
    pub total: PrefixSpace,
    /// The largest and the fastest-growing entries, up to two directory levels below the requested prefix.
    pub prefixes: Vec<PrefixSpace>,
    /// Whether there were too many prefixes to count them all. The entries are then lower bounds, but `total` is exact.
    pub approximate: bool,
    /// This member's prefix quotas, in live bytes, whatever prefix was requested.
    pub prefix_quotas: Vec<LimitUse>,
    /// This member's rate limits, in requests per second.
    pub rate_limits: Vec<LimitUse>,
}

/// A limit and its current use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LimitUse {
    /// The prefix or user as configured, not escaped. For the user `*`, `used` is that of the busiest identity.
    pub name: String,
    /// The current use.
    pub used: u64,
    /// The limit.
    pub limit: u64,
}

/// The storage of one prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PrefixSpace {
    /// A [group of keys](crate::prefixes) or a single key. It excludes the keys of longer prefixes in the same report.
    pub prefix: String,
    /// Keys that exist now.
    pub keys: u64,
    /// The size of their current versions.
    pub live_bytes: u64,
    /// The size of older versions and tombstones, which a compaction would free.
    pub history_bytes: u64,
    /// Bytes added per second.
    pub growth_bytes_per_second: f64,
}

/// `GET /varve/slow`: this member's most recent slow requests, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SlowLog {
    /// The value of `--warning-unary-request-duration`.
    pub threshold_micros: u64,
    /// The requests.
    pub requests: Vec<SlowEntry>,
}

/// One slow request. The four phases do not overlap, and add up to at most `total_micros`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SlowEntry {
    /// When it ended, as Unix time.
    pub time_ms: u64,
    /// The method, such as `Range`.
    pub method: String,
    /// See [`ClientLoad::user`].
    pub user: String,
    /// See [`ClientLoad::address`].
    pub address: String,
    /// The keys and options in etcd's log format, without values.
    pub request: String,
    /// The size of the request.
    pub request_bytes: u64,
    /// The size of the response, or 0 after an error.
    pub response_bytes: u64,
    /// The keys that matched a range or were deleted.
    pub response_count: u64,
    /// The error, if it failed.
    pub error: Option<String>,
    /// From arrival to response.
    pub total_micros: u64,
    /// Waiting for admission or for a rate limit.
    pub queue_micros: u64,
    /// Replication or the read index round, excluding `fsync_micros`.
    pub raft_micros: u64,
    /// This member's WAL syncs while the request waited for Raft.
    pub fsync_micros: u64,
    /// Waiting for the state machine and running in it, or reading the store.
    pub apply_micros: u64,
}

/// `GET /varve/watchers`: this member's watchers, in descending order of lag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Watchers {
    /// The store's revision.
    pub revision: i64,
    /// The number of watchers, including those that are not listed.
    pub total: u64,
    /// At most 100 watchers.
    pub watchers: Vec<WatcherLag>,
}

/// One watcher.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WatcherLag {
    /// See [`ClientLoad::user`].
    pub user: String,
    /// See [`ClientLoad::address`].
    pub address: String,
    /// Its ID within its stream.
    pub id: i64,
    /// The start of its range.
    pub key: String,
    /// The end of its range. Empty for a single key.
    pub range_end: String,
    /// The revisions that the member has not yet sent or skipped.
    pub lag_revisions: u64,
    /// The age of the oldest of them, to about a second, if the member knows it.
    pub lag_ms: Option<u64>,
    /// Bytes of events queued for its stream.
    pub queued_bytes: u64,
}

/// `GET /varve/changes?revisions=7,9`: when revisions were written, and by whom. At most 1,000 per request.
///
/// Any authenticated user may request it, but only `root` sees the authors. A write is recorded only by the member that
/// received it, and only with `--audit-log`, so query every member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Changes {
    /// One entry per requested revision, in ascending order.
    pub changes: Vec<Change>,
}

/// What a member knows about one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Change {
    /// The revision.
    pub revision: i64,
    /// When it was written, as Unix time: exact if there is an `author`, and otherwise to about a second.
    pub time_ms: Option<u64>,
    /// Its audit record.
    pub author: Option<Author>,
}

/// The origin of a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Author {
    /// See [`ClientLoad::user`].
    pub user: String,
    /// See [`ClientLoad::address`].
    pub address: String,
    /// The method, such as `DeleteRange`, or `LeaseExpiry`, which has no user or address.
    pub method: String,
}

/// Renders a key on one line. A backslash is doubled. Invalid UTF-8, control characters and the characters that separate
/// lines or reorder text become `\xNN`.
///
/// ```
/// # use varve_diagnosis::reports::key_text;
/// assert_eq!(key_text("a\n\u{202e}b".as_bytes()), r"a\x0a\xe2\x80\xaeb");
/// ```
#[must_use]
pub fn key_text(key: &[u8]) -> String {
    fn escape(text: &mut String, bytes: &[u8]) {
        for byte in bytes {
            text.push_str("\\x");
            let digits = [byte >> 4, byte & 0xf].map(|digit| char::from_digit(digit.into(), 16));
            text.extend(digits.into_iter().flatten());
        }
    }
    let mut text = String::with_capacity(key.len() + 32);
    for chunk in key.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\\' {
                text.push_str("\\\\");
            } else if character.is_control()
                || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
            {
                escape(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
            } else {
                text.push(character);
            }
        }
        escape(&mut text, chunk.invalid());
    }
    text
}

/// Recovers the bytes that [`key_text`] rendered. A malformed escape is kept as it is.
#[must_use]
pub fn key_bytes(text: &str) -> Vec<u8> {
    let digit = |byte: &u8| u8::try_from(char::from(*byte).to_digit(16)?).ok();
    let mut key = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        let (byte, next) = match rest {
            [b'\\', b'\\', next @ ..] => (b'\\', next),
            [b'\\', b'x', high, low, next @ ..] => digit(high)
                .zip(digit(low))
                .map_or((*first, tail), |(high, low)| (high << 4 | low, next)),
            _ => (*first, tail),
        };
        key.push(byte);
        rest = next;
    }
    key
}

#[cfg(test)]
mod tests;
