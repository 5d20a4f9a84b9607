//! Member and cluster ids, computed as etcd computes them.
//!
//! Source: etcd `server/etcdserver/api/membership/{member,cluster}.go`; checked against the golden
//! data directories in `tests`.
use sha1::{Digest, Sha1};

/// Computes a member ID: the first eight bytes, big-endian, of a SHA-1 hash. The input is the sorted, concatenated
/// peer URLs, the cluster token and, for a member added at run time, `added_at` in decimal.
///
/// Pass nanoseconds for `added_at`. etcd uses seconds, so a member that is re-added within a second gets its
/// removed ID and is rejected.
pub fn member_id(peer_urls: &[String], token: &str, added_at: Option<u128>) -> u64 {
    let mut sorted: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for url in sorted {
        hash.update(url.as_bytes());
    }
    hash.update(token.as_bytes());
    if let Some(time) = added_at {
        hash.update(time.to_string().as_bytes());
    }
    first_eight(&hash.finalize())
}

/// The ID of a cluster: the first eight bytes, big-endian, of SHA-1 over the IDs of its initial
/// members, ascending, eight bytes big-endian each. It never changes afterwards.
pub fn cluster_id(initial_members: impl IntoIterator<Item = u64>) -> u64 {
    let mut ids: Vec<u64> = initial_members.into_iter().collect();
    ids.sort_unstable();
    let mut hash = Sha1::new();
    for id in ids {
        hash.update(id.to_be_bytes());
    }
    first_eight(&hash.finalize())
}

fn first_eight(digest: &[u8]) -> u64 {
    digest
        .iter()
        .take(8)
        .fold(0, |acc, b| acc << 8 | u64::from(*b))
}

#[cfg(test)]
mod tests;
