//! What a database is in a few lines: sizes, buckets, revisions, what etcd keeps about itself.
//!
//! For `etcd-dump-db info`, and for databases that came with a snapshot in `etcd-dump-snap`.
use std::path::PathBuf;

use anyhow::Result;
use bytes::Bytes;
use serde_json::{Value as Json, json};
use varve_backend::bbolt::Meta;
use varve_backend::{Direction, KeyRange, Snapshot};
use varve_backend_btree::PageKind;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;

use super::file::{DbFile, Reading};
use super::store::Sizes;
use super::verdict::Verdict;
use crate::console::Console;
use crate::go_text::{go_quoted, printable};
use crate::id;
use crate::json_text::bytes_value;

/// Key of bucket `cluster`.
const CLUSTER_VERSION: &[u8] = b"clusterVersion";

/// A database, counted. On damage, as far as it could be read.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    path: PathBuf,
    file_bytes: u64,
    /// The commit in force; none when no meta page is valid.
    meta: Option<Meta>,
    free_pages: Option<u64>,
    /// Of a store of the engine `lsm`.
    sizes: Option<Sizes>,
    pub(super) buckets: Vec<BucketSummary>,
    rows: Rows,
    consistent_index: Option<u64>,
    term: Option<u64>,
    scheduled_compaction: Option<i64>,
    finished_compaction: Option<i64>,
    storage_version: Option<Bytes>,
    cluster_version: Option<Bytes>,
    conf_state: Option<Bytes>,
    /// The first thing that is wrong.
    pub(crate) flaw: Option<String>,
}

/// One bucket.
#[derive(Debug, Default)]
pub(super) struct BucketSummary {
    name: Bytes,
    keys: u64,
    key_bytes: u64,
    value_bytes: u64,
}

/// Bucket `key`.
#[derive(Debug, Default)]
struct Rows {
    first: Option<i64>,
    last: Option<i64>,
    tombstones: u64,
}

/// Prints a summary.
pub(super) fn run(file: &DbFile, json: bool, console: &mut Console<'_>) -> Result<bool> {
    let summary = Summary::read(file, Some(&Verdict::of(file)?))?;
    if json {
        writeln!(console.out, "{}", summary.json())?;
    } else {
        console.heading(&file.path.display().to_string())?;
        summary.print(console)?;
    }
    match &summary.flaw {
        None => Ok(true),
        Some(flaw) => console.complain(flaw).map(|()| false),
    }
}

impl Summary {
    /// Reads all of a database. The verdict adds the flaws that only a full check finds.
    ///
    /// Errors: the system's. Damage is in the summary.
    pub(crate) fn read(file: &DbFile, verdict: Option<&Verdict>) -> Result<Self> {
        let read = match &file.store {
            Some(store) => store.sizes().and_then(|sizes| {
                let mut summary = file.look(|snapshot| Self::collect(|it| it.add(snapshot)))?;
                summary.sizes = Some(sizes);
                Ok(summary)
            }),
            None => file.consistent(|reading| Self::collect(|it| it.add_file(reading))),
        };
        let mut summary = match read {
            Ok(summary) => summary,
            Err(e) => match e.downcast_ref::<varve_backend::Error>() {
                Some(flaw) if flaw.is_corruption() => Self {
                    flaw: Some(flaw.to_string()),
                    ..Self::default()
                },
                _ => return Err(e),
            },
        };
        if summary.flaw.is_none() {
            summary.flaw = verdict.and_then(Verdict::error).map(str::to_owned);
        }
        summary.path.clone_from(&file.path);
        summary.file_bytes = match &summary.sizes {
            Some(sizes) => sizes.total_bytes,
            None if file.store.is_some() => 0,
            None => file.open()?.len()?,
        };
        Ok(summary)
    }

    /// What `add` finds, up to where damage ends it.
    fn collect(
        add: impl FnOnce(&mut Self) -> varve_backend::Result<()>,
    ) -> varve_backend::Result<Self> {
        let mut summary = Self::default();
        if let Err(flaw) = add(&mut summary) {
            if !flaw.is_corruption() {
                return Err(flaw);
            }
            summary.flaw = Some(flaw.to_string());
        }
        Ok(summary)
    }

    fn add_file(&mut self, reading: &Reading<'_>) -> varve_backend::Result<()> {
        let snapshot = &reading.snapshot;
        self.meta = reading.meta();
        self.add(snapshot)?;
        let free = snapshot.pages()?.into_iter();
        let free = free.filter(|page| page.kind == PageKind::Free).count();
        self.free_pages = Some(free as u64);
        Ok(())
    }

    fn add(&mut self, snapshot: &dyn Snapshot) -> varve_backend::Result<()> {
        for name in snapshot.buckets()? {
            let bucket = self.bucket(snapshot, name)?;
            self.buckets.push(bucket);
        }
        let meta = |key: &str| snapshot.get(schema::META, key.as_bytes());
        let number = |value: Option<Bytes>| {
            let bytes = value.and_then(|value| value[..].try_into().ok());
            bytes.map(u64::from_be_bytes)
        };
        let revision = |value: Option<Bytes>| {
            let row = value.and_then(|value| RowKey::decode(&value).ok());
            row.map(|row| row.revision.main)
        };
        self.consistent_index = number(meta(schema::META_CONSISTENT_INDEX)?);
        self.term = number(meta(schema::META_TERM)?);
        self.scheduled_compaction = revision(meta(schema::META_SCHEDULED_COMPACT)?);
        self.finished_compaction = revision(meta(schema::META_FINISHED_COMPACT)?);
        self.storage_version = meta(schema::META_STORAGE_VERSION)?;
        self.conf_state = meta(schema::META_CONF_STATE)?;
        self.cluster_version = snapshot.get(schema::CLUSTER, CLUSTER_VERSION)?;
        Ok(())
    }

    fn bucket(
        &mut self,
        snapshot: &dyn Snapshot,
        name: Bytes,
    ) -> varve_backend::Result<BucketSummary> {
        let mut bucket = BucketSummary {
            name,
            keys: 0,
            key_bytes: 0,
            value_bytes: 0,
        };
        let is_key = bucket.name == schema::KEY.as_bytes();
        let all = KeyRange::all();
        let mut pairs = snapshot.scan_bucket_name(&bucket.name, &all, Direction::Forward)?;
        while let Some((key, value)) = pairs.next()? {
            bucket.count(&key, &value);
            if is_key {
                self.rows.count(&key);
            }
        }
        Ok(bucket)
    }

    /// Prints it, indented, without the name of the file.
    pub(crate) fn print(&self, console: &mut Console<'_>) -> Result<()> {
        let bytes = self.file_bytes;
        match (&self.meta, &self.sizes) {
            (Some(meta), _) => {
                let free = self.free_pages.map(|free| format!(", {free} free"));
                writeln!(
                    console.out,
                    "  size        {bytes} bytes, {} pages of {} bytes{}\n  commit      {}",
                    meta.high_water,
                    meta.page_size,
                    free.unwrap_or_default(),
                    meta.txid,
                )?;
            }
            (None, Some(sizes)) => {
                let (files, live) = (sizes.segments, sizes.live_bytes);
                writeln!(
                    console.out,
                    "  size        {bytes} bytes, {files} segment files, {live} bytes in use"
                )?;
            }
            (None, None) => {
                writeln!(console.out, "  size        {bytes} bytes")?;
                return Ok(());
            }
        }
        let applied = match (self.consistent_index, self.term) {
            (None, _) => "unknown".to_owned(),
            (Some(index), None) => format!("index {index}"),
            (Some(index), Some(term)) => format!("index {index}, term {term}"),
        };
        writeln!(console.out, "  applied     {applied}")?;
        let revisions = match (self.rows.first, self.rows.last) {
            (Some(first), Some(last)) => {
                format!("{first} to {last}, {} tombstones", self.rows.tombstones)
            }
            _ => "none".to_owned(),
        };
        writeln!(console.out, "  revisions   {revisions}")?;
        if let Some(finished) = self.finished_compaction.or(self.scheduled_compaction) {
            let pending = self.scheduled_compaction.filter(|at| *at > finished);
            let pending = pending.map(|at| format!(", compaction to {at} pending"));
            writeln!(
                console.out,
                "  compacted   {finished}{}",
                pending.unwrap_or_default()
            )?;
        }
        for (name, text) in [
            ("cluster", &self.cluster_version),
            ("storage", &self.storage_version),
            ("members", &self.conf_state),
        ] {
            if let Some(text) = text {
                let text = printable(text).map_or_else(|| go_quoted(text), str::to_owned);
                writeln!(console.out, "  {name:<11} {text}")?;
            }
        }
        for name in ["voters", "learners"] {
            let ids = id::list(&self.conf_state().unwrap_or_default()[name]);
            if !ids.is_empty() {
                let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
                writeln!(console.out, "  {name:<11} {}", ids.join(" "))?;
            }
        }
        console.heading(&format!(
            "  {:<20} {:>10} {:>14} {:>14}",
            "bucket", "keys", "key bytes", "value bytes"
        ))?;
        for bucket in &self.buckets {
            let name = go_quoted(&bucket.name);
            writeln!(
                console.out,
                "  {name:<20} {:>10} {:>14} {:>14}",
                bucket.keys, bucket.key_bytes, bucket.value_bytes
            )?;
        }
        Ok(())
    }

    fn conf_state(&self) -> Option<Json> {
        serde_json::from_slice(self.conf_state.as_ref()?).ok()
    }

    /// The same as an object.
    pub(crate) fn json(&self) -> Json {
        let text = |text: &Option<Bytes>| text.as_ref().map(|text| bytes_value(text));
        json!({
            "kind": "database",
            "file": self.path.display().to_string(),
            "file_bytes": self.file_bytes,
            "page_bytes": self.meta.map(|meta| meta.page_size),
            "pages": self.meta.map(|meta| meta.high_water),
            "free_pages": self.free_pages,
            "segments": self.sizes.map(|sizes| sizes.segments),
            "live_bytes": self.sizes.map(|sizes| sizes.live_bytes),
            "transaction": self.meta.map(|meta| meta.txid),
            "consistent_index": self.consistent_index,
            "term": self.term,
            "first_revision": self.rows.first,
            "last_revision": self.rows.last,
            "tombstones": self.rows.tombstones,
            "scheduled_compaction": self.scheduled_compaction,
            "finished_compaction": self.finished_compaction,
            "storage_version": text(&self.storage_version),
            "cluster_version": text(&self.cluster_version),
            "conf_state": self.conf_state().map(id::with_hex_lists),
            "buckets": self.buckets.iter().map(BucketSummary::json).collect::<Vec<_>>(),
            "ok": self.flaw.is_none(),
            "flaw": self.flaw,
        })
    }
}

impl Rows {
    fn count(&mut self, key: &[u8]) {
        if let Ok(row) = RowKey::decode(key) {
            let main = row.revision.main;
            self.first = Some(self.first.map_or(main, |first| first.min(main)));
            self.last = self.last.max(Some(main));
            self.tombstones += u64::from(row.tombstone);
        }
    }
}

impl BucketSummary {
    fn count(&mut self, key: &[u8], value: &[u8]) {
        self.keys += 1;
        self.key_bytes += key.len() as u64;
        self.value_bytes += value.len() as u64;
    }

    /// The bucket as an object.
    pub(super) fn json(&self) -> Json {
        json!({
            "name": bytes_value(&self.name),
            "keys": self.keys,
            "key_bytes": self.key_bytes,
            "value_bytes": self.value_bytes,
        })
    }
}
