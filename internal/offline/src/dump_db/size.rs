//! `size`: the space that each key prefix uses, now and with its history.
use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::json;
use varve_kubernetes::Filter;
use varve_mvcc::Db;

use super::args::Size;
use super::embedded::{quoted_key, stored_key};
use super::file::DbFile;
use super::keyspace::Latest;
use super::readable;
use crate::console::Console;
use crate::json_text::bytes_value;
use crate::objects;

/// Sizes are the bytes of keys and values, without the engine's overhead.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    keys: u64,
    live_bytes: usize,
    revisions: u64,
    total_bytes: usize,
}

#[derive(Debug, Default)]
struct Tally {
    latest: Latest<usize>,
    groups: BTreeMap<Vec<u8>, Usage>,
    filter: Option<Filter>,
}

pub(super) fn run(db: &DbFile, args: &Size, console: &mut Console<'_>) -> Result<bool> {
    let prefix = args
        .prefix
        .as_deref()
        .unwrap_or_default()
        .as_encoded_bytes();
    let prefix = &stored_key(args.keyspace.as_deref(), prefix)[..];
    let (mut tally, recovered) = readable::fold(db, |tally: &mut Tally, row| {
        let filter = tally.filter.get_or_insert_with(|| args.objects.filter());
        let value = (!row.key.tombstone).then_some(&row.kv.value[..]);
        if row.kv.key.starts_with(prefix)
            && !row.is_placeholder()
            && filter.selects(&row.kv.key, value)
        {
            let bytes = row.kv.key.len() + row.kv.value.len();
            tally.latest.add(&row, || bytes);
            let group = group(&row.kv.key, prefix.len(), args);
            let usage = tally.groups.entry(group.to_vec()).or_default();
            usage.revisions += 1;
            usage.total_bytes += bytes;
        }
    })?;
    for (key, bytes) in tally.latest.live() {
        if let Some(usage) = tally.groups.get_mut(group(key, prefix.len(), args)) {
            usage.keys += 1;
            usage.live_bytes += bytes;
        }
    }
    let mut groups: Vec<_> = tally.groups.into_iter().collect();
    groups.sort_by_key(|(_, usage)| Reverse(usage.total_bytes));
    let total = groups
        .iter()
        .fold(Usage::default(), |sum, (_, usage)| Usage {
            keys: sum.keys + usage.keys,
            live_bytes: sum.live_bytes + usage.live_bytes,
            revisions: sum.revisions + usage.revisions,
            total_bytes: sum.total_bytes + usage.total_bytes,
        });
    if args.limit > 0 {
        groups.truncate(args.limit);
    }
    if args.json {
        for (prefix, usage) in &groups {
            let mut object = json!({
                "prefix": bytes_value(prefix),
                "keys": usage.keys,
                "live_bytes": usage.live_bytes,
                "revisions": usage.revisions,
                "total_bytes": usage.total_bytes,
            });
            if let Some((name, _)) = Db::split_stored_key(prefix) {
                object["keyspace"] = name.into();
            }
            writeln!(console.out, "{object}")?;
        }
    } else {
        console.heading("      keys     live bytes  revisions    total bytes  prefix")?;
        let rows = groups
            .iter()
            .map(|(prefix, usage)| (quoted_key("", prefix), *usage));
        for (label, usage) in rows.chain([("total".to_owned(), total)]) {
            writeln!(
                console.out,
                "{:>10} {:>14} {:>10} {:>14}  {label}",
                usage.keys, usage.live_bytes, usage.revisions, usage.total_bytes
            )?;
        }
    }
    let is_complete = objects::is_complete(&tally.filter.unwrap_or_default(), console)?;
    Ok(recovered.report(console)? && is_complete)
}

/// The key up to its `depth`-th separator after the prefix, or the whole key if it has fewer.
/// A separator directly after the prefix does not count. A keyspace is one segment.
fn group<'a>(key: &'a [u8], prefix_len: usize, args: &Size) -> &'a [u8] {
    let start = Db::split_stored_key(key).map_or(0, |(_, rest)| key.len() - rest.len());
    let keyspace = (start > prefix_len).then(|| start - 1);
    let ends = (start.max(prefix_len) + 1..key.len()).filter(|at| key[*at] == args.separator);
    let end = keyspace
        .into_iter()
        .chain(ends)
        .nth(args.depth as usize - 1);
    end.map_or(key, |end| &key[..=end])
}
