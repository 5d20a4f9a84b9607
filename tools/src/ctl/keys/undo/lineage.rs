//! Checks that an archived state is in the live cluster's past. Equal cluster IDs do not prove that.
use anyhow::Result;
use bytes::Bytes;
use prost::Message as _;
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Client, Code, Error, RangeReader, get, range_prefix};
use varve_mvcc::store::{RangeOptions, Store};

use crate::go_text::go_quoted;

const SAMPLE_KEYS: usize = 64;
/// A sample of live keys ends with the page that reaches this size.
const SAMPLE_BYTES: usize = 4 << 20;
/// The number of archived keys that are listed at once.
const PAGE_KEYS: i64 = 4096;

pub(super) enum Lineage {
    Matches,
    Differs(String),
    /// No sampled key has a readable value from that time.
    Unknown,
}

/// Compares a sample of the `selected` keys, and one of all keys, with the archived state at `revision`.
pub(super) async fn check(
    client: &Client,
    selected: RangeRequest,
    archived: &Store,
    revision: i64,
) -> Result<Lineage> {
    let probe = RangeRequest {
        count_only: true,
        ..get(selected.key.clone())
    };
    if client
        .range(probe)
        .await?
        .header
        .unwrap_or_default()
        .revision
        < revision
    {
        return Ok(Lineage::Differs(format!(
            "the cluster has not reached revision {revision}"
        )));
    }
    let ranges = [selected, range_prefix("")];
    let mut lineage = Lineage::Unknown;
    for range in &ranges {
        let at_revision = RangeRequest {
            revision,
            ..range.clone()
        };
        let live = match first_keys(client, at_revision).await {
            Err(error) if error.code() == Some(Code::OutOfRange) => {
                first_keys(client, range.clone()).await
            }
            live => live,
        };
        if let Some(difference) = compare(&permitted(live)?, archived, revision, &mut lineage)? {
            return Ok(Lineage::Differs(difference));
        }
    }
    if matches!(lineage, Lineage::Matches) {
        return Ok(lineage);
    }
    // The first keys are all newer. Asking etcd for older ones would make it load every value, so the archive names them.
    for range in &ranges {
        for key in spread_keys(archived, range, revision)? {
            let live = permitted(client.range(get(key)).await.map(|it| it.kvs))?;
            if let Some(difference) = compare(&live, archived, revision, &mut lineage)? {
                return Ok(Lineage::Differs(difference));
            }
        }
    }
    Ok(lineage)
}

fn permitted(read: Result<Vec<KeyValue>, Error>) -> Result<Vec<KeyValue>, Error> {
    match read {
        Err(error) if error.code() == Some(Code::PermissionDenied) => Ok(Vec::new()),
        read => read,
    }
}

async fn first_keys(client: &Client, range: RangeRequest) -> Result<Vec<KeyValue>, Error> {
    let (mut reader, mut pairs, mut bytes) = (RangeReader::new(client, range), Vec::new(), 0);
    while pairs.len() < SAMPLE_KEYS
        && bytes < SAMPLE_BYTES
        && let Some(page) = reader.next_page().await?
    {
        bytes += page.iter().map(|pair| pair.value.len()).sum::<usize>();
        pairs.extend(page);
    }
    Ok(pairs)
}

/// Archived keys at equal distances throughout `range`.
fn spread_keys(archived: &Store, range: &RangeRequest, revision: i64) -> Result<Vec<Bytes>> {
    let mut options = RangeOptions {
        key: range.key.clone(),
        end: range.range_end.clone(),
        revision,
        count_only: true,
        ..RangeOptions::default()
    };
    let count = usize::try_from(archived.read().range(&options)?.count)?;
    let (distance, mut position, mut keys) = (count.div_ceil(SAMPLE_KEYS), 0, Vec::new());
    (options.count_only, options.keys_only, options.skip_count) = (false, true, true);
    options.limit = PAGE_KEYS;
    while position < count {
        let page = archived.read().range(&options)?.kvs;
        anyhow::ensure!(!page.is_empty(), "it has fewer keys than its index counts");
        for stored in page {
            let key = KeyValue::decode(stored)?.key;
            options.key = [&key, &b"\0"[..]].concat().into();
            keys.extend((position % distance == 0).then(|| Bytes::copy_from_slice(&key)));
            position += 1;
        }
    }
    Ok(keys)
}

/// Returns the first difference, and records a match in `lineage`.
fn compare(
    live: &[KeyValue],
    archived: &Store,
    revision: i64,
    lineage: &mut Lineage,
) -> Result<Option<String>> {
    for pair in live.iter().filter(|it| it.create_revision <= revision) {
        let options = RangeOptions {
            revision,
            ..RangeOptions::key(pair.key.clone())
        };
        let old = archived.read().range(&options)?.kvs.first().cloned();
        let is_same = old.map(KeyValue::decode).transpose()?.is_some_and(|old| {
            old == *pair
                || pair.mod_revision > revision && old.create_revision == pair.create_revision
        });
        if !is_same {
            let key = go_quoted(&pair.key);
            return Ok(Some(format!(
                "the key {key} differs at revision {revision}"
            )));
        }
        // Clusters that were set up alike have the same create revisions.
        if pair.mod_revision <= revision {
            *lineage = Lineage::Matches;
        }
    }
    Ok(None)
}
