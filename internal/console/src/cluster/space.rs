//! What takes the space: keys and bytes by prefix.
//!
//! Keys are counted. Bytes are estimated from a few values of each folder, since the API tells a value's size only together
//! with the value.
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::{Client, Error, prefix_end};

use super::tree::{self, Entry};

/// Entries that are looked at.
const MAX_ENTRIES: usize = 100;
/// Folders that are looked at together: each brings a value along, of any size.
const AT_ONCE: usize = 4;
/// What is put behind a folder's name to meet keys from all over it.
const PROBES: [&[u8]; 5] = [b"", b"3", b"9", b"b", b"n"];

/// Keys that begin alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    /// `None`: the keys that stand in no folder.
    pub(crate) folder: Option<Bytes>,
    pub(crate) keys: i64,
    /// Estimated bytes of keys and values, without older revisions.
    pub(crate) bytes: i64,
}

/// What is below a prefix, the largest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shares {
    pub(crate) parts: Vec<Share>,
    pub(crate) keys: i64,
    /// Keys behind the last folder that was looked at.
    pub(crate) unseen: i64,
}

/// Counts and estimates what is below `prefix`.
pub(crate) async fn look(client: &Client, prefix: &Bytes, separator: u8) -> Result<Shares, Error> {
    let keys = tree::count(client, prefix).await?;
    let page = tree::list(client, prefix, None, separator, MAX_ENTRIES).await?;
    let folders = page.entries.iter().filter_map(|entry| match entry {
        Entry::Folder(folder) => Some(folder.clone()),
        Entry::Key(_) => None,
    });
    let looks: Vec<_> = folders.map(|folder| measure(client, folder)).collect();
    let looks = stream::iter(looks).buffer_unordered(AT_ONCE);
    let mut shares: Vec<Share> = looks.try_collect().await?;
    let loose: Vec<&Bytes> = page
        .entries
        .iter()
        .filter_map(|entry| match entry {
            Entry::Key(pair) => Some(&pair.key),
            Entry::Folder(_) => None,
        })
        .collect();
    let in_folders: i64 = shares.iter().map(|share| share.keys).sum();
    // Where everything was seen, what is in no folder is known exactly.
    let loose_keys = match page.next {
        Some(_) => i64::try_from(loose.len()).unwrap_or(i64::MAX),
        None => keys.saturating_sub(in_folders).max(0),
    };
    if let (Some(first), Some(last)) = (loose.first(), loose.last()) {
        let each = mean(client, [(*first).clone(), (*last).clone()]).await?;
        shares.push(Share {
            folder: None,
            keys: loose_keys,
            bytes: each.saturating_mul(loose_keys),
        });
    }
    shares.sort_by_key(|share| std::cmp::Reverse(share.bytes));
    Ok(Shares {
        parts: shares,
        keys,
        unseen: keys.saturating_sub(in_folders + loose_keys).max(0),
    })
}

async fn measure(client: &Client, folder: Bytes) -> Result<Share, Error> {
    let keys = tree::count(client, &folder).await?;
    let end = prefix_end(&folder);
    let (mut bytes, mut pairs, mut last) = (0, 0, Bytes::new());
    for probe in PROBES {
        let request = RangeRequest {
            key: [&folder[..], probe].concat().into(),
            range_end: end.clone(),
            limit: 1,
            serializable: true,
            ..RangeRequest::default()
        };
        let Some(pair) = client.range(request).await?.kvs.pop() else {
            break;
        };
        if pair.key != last {
            bytes += length(&pair.key, &pair.value);
            pairs += 1;
            last = pair.key;
        }
    }
    Ok(Share {
        folder: Some(folder),
        keys,
        bytes: (bytes / pairs.max(1)).saturating_mul(keys),
    })
}

/// Mean size of these pairs.
async fn mean(client: &Client, keys: [Bytes; 2]) -> Result<i64, Error> {
    let mut bytes = 0;
    for key in keys {
        let request = RangeRequest {
            serializable: true,
            ..varve_client::get(key)
        };
        let pair = client.range(request).await?.kvs.pop().unwrap_or_default();
        bytes += length(&pair.key, &pair.value);
    }
    Ok(bytes / 2)
}

fn length(key: &Bytes, value: &Bytes) -> i64 {
    i64::try_from(key.len() + value.len()).unwrap_or(i64::MAX)
}
