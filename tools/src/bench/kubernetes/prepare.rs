//! Before and after a trial: protecting existing data, creating the objects and deleting them.

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use varve_client::proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, RangeRequest, ResponseHeader, TxnRequest,
};
use varve_client::{Client, Operation as _, prefix_end, put, range_prefix};

use super::list::key_after;
use super::objects::{Objects, Resource};
use super::table::{Table, Version};
use crate::bench::keys::Random;

/// Both are below etcd's default request limits.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 512 << 10;
const CONCURRENT_BATCHES: usize = 4;
const KEYS_PER_DELETE: i64 = 2000;

pub(super) fn revision_of(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Fails if the store has keys outside `prefix`, whose history a compaction would discard.
pub(super) async fn ensure_dedicated(client: &Client, prefix: &str) -> anyhow::Result<()> {
    let unbounded = Bytes::from_static(b"\0");
    let before = (unbounded.clone(), Bytes::from(prefix.to_owned()));
    for (key, range_end) in [before, (prefix_end(prefix.as_bytes()), unbounded)] {
        let request = RangeRequest {
            key,
            range_end,
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        };
        let found = client.range(request).await;
        let found = found.context("failed to check the store for other keys")?;
        if let Some(pair) = found.kvs.first() {
            bail!(
                "the store has keys outside {prefix}, such as {}, and compaction would discard their history; \
                 use an empty store, --compaction-interval 0 or --allow-compaction",
                pair.key.escape_ascii()
            );
        }
    }
    Ok(())
}

/// Deletes the keys that a run left under the prefix, and optionally compacts their history. Never deletes another
/// key, and fails if there is one.
pub(super) async fn clean(client: &Client, objects: &Objects, compact: bool) -> anyhow::Result<()> {
    let mut request = RangeRequest {
        limit: KEYS_PER_DELETE,
        keys_only: true,
        ..range_prefix(objects.named(""))
    };
    let mut deleted_at = None;
    loop {
        let page = client.range(request.clone()).await;
        let page = page.context("failed to list the keys under --prefix")?;
        if let Some(pair) = page.kvs.iter().find(|p| !objects.is_generated(&p.key)) {
            bail!(
                "--prefix contains {}, which this benchmark did not write; choose an unused prefix",
                pair.key.escape_ascii()
            );
        }
        let Some(last) = page.kvs.last() else { break };
        let range_end = key_after(&last.key);
        let delete = DeleteRangeRequest {
            key: std::mem::replace(&mut request.key, range_end.clone()),
            range_end,
            prev_kv: false,
        };
        let deleted = client.delete_range(delete).await;
        let deleted = deleted.context("failed to delete the benchmark's keys")?;
        deleted_at = Some(revision_of(deleted.header.as_ref()));
    }
    if let Some(revision) = deleted_at.filter(|_| compact) {
        let physical = true;
        let compacted = client
            .compact(CompactionRequest { revision, physical })
            .await;
        compacted.context("failed to compact the benchmark's deleted keys")?;
    }
    Ok(())
}

/// Creates the objects numbered below `count` in random order, and records them in `table`.
pub(super) async fn load(
    client: &Client,
    objects: &Objects,
    (resource, count): (Resource, usize),
    table: &mut Table,
    random: &mut Random,
) -> anyhow::Result<()> {
    let mut numbers: Vec<usize> = (0..count).collect();
    for last in 1..count {
        numbers.swap(last, random.index(last + 1));
    }
    let value = |number| objects.value(resource, number, Duration::ZERO);
    let batch_keys = (BATCH_BYTES / value(0).len()).clamp(1, BATCH_KEYS);
    let batches = numbers.chunks(batch_keys).map(|batch| async move {
        let values: Vec<_> = batch
            .iter()
            .map(|&number| (number, value(number)))
            .collect();
        let puts = values
            .iter()
            .map(|(number, value)| put(objects.key(resource, *number), value.clone()).operation());
        let request = TxnRequest {
            success: puts.collect(),
            ..TxnRequest::default()
        };
        (client.txn(request).await, values)
    });
    let mut responses = stream::iter(batches).buffer_unordered(CONCURRENT_BATCHES);
    while let Some((response, values)) = responses.next().await {
        let response = response.with_context(|| format!("failed to load {}", resource.name()))?;
        let revision = revision_of(response.header.as_ref());
        for (number, value) in values {
            table.update(number, Version::written(revision, &value));
        }
    }
    Ok(())
}
