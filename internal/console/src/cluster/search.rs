//! Keys that contain a substring. The API cannot filter by key, so this reads the keys in order, without their values.
use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::{Client, Error, range_prefix};

use super::tree::{Entry, Page};

/// Keys per request.
const BATCH: i64 = 1_000;
/// One page of results ends at the first of these limits.
const MAX_KEYS: i64 = 50_000;
const MAX_BYTES: usize = 16 << 20;
const MAX_TIME: Duration = Duration::from_secs(2);

/// Returns how many keys were searched, and up to `limit` matches under `prefix`, starting at `from`.
///
/// The page has a `next` only if keys remain unsearched. `text` must not be empty.
pub(crate) async fn search(
    client: &Client,
    prefix: &Bytes,
    from: Option<Bytes>,
    text: &[u8],
    limit: usize,
) -> Result<(i64, Page), Error> {
    let mut request = RangeRequest {
        limit: BATCH,
        keys_only: true,
        serializable: true,
        ..range_prefix(prefix.clone())
    };
    request.key = request.key.max(from.unwrap_or_default());
    let (began, mut keys, mut bytes) = (Instant::now(), 0, 0);
    let mut entries = Vec::new();
    let next = 'search: loop {
        let is_spent = keys >= MAX_KEYS || (keys > 0 && began.elapsed() >= MAX_TIME);
        let response = client.range(request.clone()).await?;
        for pair in response.kvs {
            if is_spent || entries.len() == limit || bytes >= MAX_BYTES {
                // A whole key may be too long for a URL, and its first distinct byte is enough.
                let pairs = pair.key.iter().zip(&request.key);
                let common = pairs.take_while(|(a, b)| a == b).count();
                break 'search Some(pair.key.slice(..pair.key.len().min(common + 1)));
            }
            keys += 1;
            bytes += pair.key.len();
            request.key = [&pair.key[..], b"\0"].concat().into();
            if pair.key.windows(text.len()).any(|part| part == text) {
                entries.push(Entry::Key(pair));
            }
        }
        if !response.more {
            break None;
        }
    };
    Ok((keys, Page { entries, next }))
}
