//! `get` and `history`: look up keys without a running member.
use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use prost::Message as _;
use varve_kubernetes::Filter;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::mvccpb::KeyValue;

use super::args::{Get, Keys};
use super::decode;
use super::embedded::{quoted_key, stored_key};
use super::file::DbFile;
use super::keyspace::Latest;
use super::readable::{self, Recovered, Row};
use crate::console::Console;
use crate::go_text::{go_quoted, unhex};
use crate::objects;

const FILTERED_OUT: &str = "no key matches --kind and --namespace";

/// The key or prefix to look up.
struct Selector {
    key: Vec<u8>,
    is_prefix: bool,
}

impl Selector {
    fn new(args: &Keys) -> Result<Self> {
        let mut key = args.key.as_encoded_bytes().to_vec();
        if args.hex {
            key = unhex(&key).with_context(|| {
                let key = go_quoted(&key);
                format!("failed to parse key {key}: expected pairs of hexadecimal digits")
            })?;
        }
        let key = stored_key(args.keyspace.as_deref(), &key);
        let is_prefix = args.prefix;
        Ok(Self { key, is_prefix })
    }

    fn matches(&self, row: &Row) -> bool {
        let key = &row.kv.key;
        !row.is_placeholder()
            && (*key == self.key || (self.is_prefix && key.starts_with(&self.key)))
    }

    fn describe(&self) -> String {
        quoted_key(if self.is_prefix { "prefix " } else { "key " }, &self.key)
    }
}

/// Copies a row's record, so that it does not keep its whole page or block in memory.
fn detached(row: &Row) -> (RowKey, Bytes) {
    (row.key, Bytes::copy_from_slice(&row.stored))
}

/// Applies `--kind` and `--namespace`. Also returns whether they decided on every row.
fn narrow<'a>(
    rows: impl Iterator<Item = (&'a RowKey, &'a Bytes)>,
    mut filter: Filter,
    console: &mut Console<'_>,
) -> Result<(Vec<(RowKey, &'a Bytes)>, bool)> {
    let mut selected = Vec::new();
    for (row, stored) in rows {
        let kv = KeyValue::decode(stored.clone())?;
        if filter.selects(&kv.key, (!row.tombstone).then_some(&kv.value)) {
            selected.push((*row, stored));
        }
    }
    Ok((selected, objects::is_complete(&filter, console)?))
}

pub(super) fn get(db: &DbFile, args: &Get, console: &mut Console<'_>) -> Result<bool> {
    let selector = Selector::new(&args.keys)?;
    let (latest, recovered) = readable::fold(db, |latest: &mut Latest<_>, row| {
        if selector.matches(&row) && (args.rev == 0 || row.key.revision.main <= args.rev) {
            latest.add(&row, || detached(&row));
        }
    })?;
    let is_intact = recovered.report(console)?;
    recovered.check_revision(db, args.rev)?;
    let live = latest.live().map(|(_, (row, stored))| (row, stored));
    let (rows, mut is_complete) = narrow(live, args.keys.objects.filter(), console)?;
    let mut manifests = Vec::new();
    for &(row, stored) in &rows {
        warn_if_suspect(row, stored, &recovered, console)?;
        if args.output.is_some() {
            let kv = KeyValue::decode(stored.clone())?;
            manifests.push((kv.key, kv.value));
        } else if args.raw {
            console
                .out
                .write_all(&KeyValue::decode(stored.clone())?.value)?;
        } else {
            print(row, stored, &args.keys, console)?;
        }
    }
    if rows.is_empty() {
        let cause = match latest.all().map(|(_, revision, _)| revision.main).max() {
            _ if latest.live().next().is_some() => FILTERED_OUT.to_owned(),
            Some(deleted) => format!("it was deleted at revision {deleted}; see `history`"),
            None => absence(&recovered).to_owned(),
        };
        bail!(
            "failed to find {} in {}: {cause}",
            selector.describe(),
            db.path.display()
        );
    }
    if let Some(format) = args.output {
        is_complete &= format.print(manifests, console)?;
    }
    let uncertain = latest
        .all()
        .filter(|(_, revision, _)| *revision < recovered.uncertain_before);
    match uncertain.count() {
        0 => {}
        _ if !selector.is_prefix => {
            console.note(&"a lost revision may have changed or deleted this key")?;
        }
        count => console.note(&format_args!(
            "a lost revision may have changed {count} of the matching keys"
        ))?,
    }
    Ok(is_intact && is_complete)
}

pub(super) fn history(db: &DbFile, args: &Keys, console: &mut Console<'_>) -> Result<bool> {
    let selector = Selector::new(args)?;
    let (rows, recovered) = readable::fold(db, |rows: &mut BTreeMap<_, _>, row| {
        if selector.matches(&row) {
            rows.extend([detached(&row)]);
        }
    })?;
    let is_intact = recovered.report(console)?;
    if recovered.compacted > 0 {
        let compacted = recovered.compacted;
        console.note(&format_args!(
            "history before revision {compacted} is compacted"
        ))?;
    }
    let (selected, is_complete) = narrow(rows.iter(), args.objects.filter(), console)?;
    if selected.is_empty() {
        let cause = if rows.is_empty() {
            absence(&recovered)
        } else {
            FILTERED_OUT
        };
        bail!(
            "failed to find {} in {}: {cause}",
            selector.describe(),
            db.path.display()
        );
    }
    for (row, stored) in selected {
        warn_if_suspect(row, stored, &recovered, console)?;
        print(row, stored, args, console)?;
    }
    Ok(is_intact && is_complete)
}

fn warn_if_suspect(
    row: RowKey,
    stored: &Bytes,
    recovered: &Recovered,
    console: &mut Console<'_>,
) -> Result<()> {
    if !recovered.is_suspect(row.revision) {
        return Ok(());
    }
    console.warn(&format_args!(
        "{} at revision {} may be corrupt: a page checksum does not match",
        quoted_key("key ", &KeyValue::decode(stored.clone())?.key),
        row.revision.main
    ))
}

fn absence(recovered: &Recovered) -> &'static str {
    if recovered.losses.is_empty() {
        "no such key"
    } else {
        "no such key in the readable data"
    }
}

fn print(row: RowKey, stored: &Bytes, args: &Keys, console: &mut Console<'_>) -> Result<()> {
    let kv = KeyValue::decode(stored.clone())?;
    if args.json {
        let record = decode::json(schema::KEY.as_bytes(), &row.encode(), stored);
        let record = record.context("failed to decode a row")?;
        writeln!(
            console.out,
            "{}",
            objects::json_line(record, &kv.value, args.decode)
        )?;
        return Ok(());
    }
    write!(
        console.out,
        "{} revision={}",
        quoted_key("key=", &kv.key),
        row.revision.main
    )?;
    if row.tombstone {
        writeln!(console.out, " deleted")?;
        return Ok(());
    }
    write!(
        console.out,
        " created={} version={}",
        kv.create_revision, kv.version
    )?;
    if kv.lease != 0 {
        write!(console.out, " lease={:x}", kv.lease)?;
    }
    if let Some(object) = args.decode.then(|| objects::describe(&kv.value)).flatten() {
        writeln!(console.out)?;
        return console.object(&object);
    }
    writeln!(console.out, " value={}", go_quoted(&kv.value))?;
    Ok(())
}
