//! Applying the commits of the logs again that the manifest does not know.
//!
//! Used when a store is opened. What a commit changes, these functions change in the same way: both call
//! [`Content`](crate::content::Content).
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::Result;

use crate::content::caches::Caches;
use crate::content::part::{Added, Part, Summary};
use crate::content::run::{Run, Slot};
use crate::content::{Content, Edit};
use crate::file::{DataFile, corrupt};
use crate::format::block::Kind;
use crate::format::gone;
use crate::format::pairs::{OVERHEAD, Pairs};
use crate::format::wire::Reader;
use crate::log::{Log, Record};
use crate::manifest::{Loaded, MOST_BUCKETS, NAME, PartState};
use crate::version::Buckets;

/// The buckets that a manifest describes.
pub(crate) fn restore(
    loaded: &mut Loaded,
    dir: &Path,
    files: &BTreeMap<u64, Arc<DataFile>>,
    cache: &Arc<Caches>,
) -> Result<Buckets> {
    let mut buckets = Buckets::default();
    for bucket in &loaded.state.buckets {
        let mut runs = Vec::new();
        for parts in &bucket.runs {
            let slots: Result<Vec<Slot>> = parts
                .iter()
                .map(|part| slot(part, bucket.id, loaded, dir, files, cache))
                .collect();
            runs.push(Run::of(slots?));
        }
        let mut runs = runs.into_iter();
        let mut content = Content {
            greatest: bucket.greatest.clone(),
            growing: runs.next().unwrap_or_default(),
            others: runs.collect(),
            ..Content::new(bucket.id)
        };
        let changes = loaded.memory.remove(&bucket.id);
        content.memory.add(changes.unwrap_or_default());
        buckets.insert(bucket.name.clone(), content);
    }
    Ok(buckets)
}

fn slot(
    state: &PartState,
    bucket: u32,
    loaded: &Loaded,
    dir: &Path,
    files: &BTreeMap<u64, Arc<DataFile>>,
    cache: &Arc<Caches>,
) -> Result<Slot> {
    let file = files.get(&state.file).ok_or_else(|| {
        let found = format!("file {}", state.file);
        corrupt(&dir.join(NAME), 0, "part", "one of the listed files", found)
    })?;
    let summary = Summary {
        first: state.first.clone(),
        last: state.last.clone(),
        entries: state.entries,
        raw_bytes: state.raw_bytes,
        stored_bytes: state.stored_bytes,
    };
    let part = Part::stored(file, cache, bucket, summary, Some(state.extent));
    Ok(Slot::new(Arc::new(part), loaded.dead_of(state, dir)?))
}

/// What the replay of logs changes.
#[derive(Debug)]
pub(crate) struct Replay<'a> {
    pub(crate) buckets: Buckets,
    pub(crate) next_bucket: u32,
    /// The lookups that found a stored record.
    pub(crate) searches: u64,
    pub(crate) cache: &'a Arc<Caches>,
}

impl Replay<'_> {
    /// Applies all whole commits of a log.
    pub(crate) fn apply(&mut self, log: &mut Log<'_>, file: &Arc<DataFile>) -> Result<()> {
        while let Some(records) = log.next()? {
            self.buckets.stamp = records.last().and_then(Record::stamp);
            for record in records {
                if self.apply_record(&record, file)?.is_none() {
                    let expected = "changes to existing buckets";
                    return Err(file.corrupt(record.offset, "commit", expected, "others"));
                }
            }
        }
        Ok(())
    }

    fn apply_record(&mut self, record: &Record<'_>, file: &Arc<DataFile>) -> Result<Option<()>> {
        let header = &record.header;
        if header.kind == Kind::Buckets {
            return Ok(self.change_buckets(record));
        }
        let Some(content) = self.buckets.with_id_mut(header.bucket) else {
            return Ok(None);
        };
        let mut edit = Edit::default();
        match header.kind {
            Kind::Pairs => {
                let Some(pairs) = Pairs::new(record.body(), header.count) else {
                    return Ok(None);
                };
                let (first, last) = (pairs.key(0), pairs.key(pairs.len() - 1));
                let (Some(first), Some(last)) = (first, last) else {
                    return Ok(None);
                };
                if *first <= content.greatest[..] || last < first {
                    return Ok(None);
                }
                let beside = OVERHEAD * pairs.len();
                let added = Added {
                    offset: record.offset,
                    span: u32::try_from(header.span()).unwrap_or(u32::MAX),
                    first,
                    last,
                    entries: header.count,
                    raw_bytes: record.body().len().saturating_sub(beside) as u64,
                };
                content.append(file, self.cache, &[added]);
            }
            Kind::Loose => {
                let Some(pairs) = Pairs::new(record.body(), header.count) else {
                    return Ok(None);
                };
                for at in 0..pairs.len() {
                    let Some(pair) = pairs.get(at) else {
                        return Ok(None);
                    };
                    content.put_loose(pair.key, pair.value, &mut edit)?;
                }
            }
            Kind::Gone => {
                let mut keys = gone::Keys::new(record.body(), header.count);
                while let Some(key) = keys.next() {
                    let Ok(key) = key else { return Ok(None) };
                    content.delete(key, &mut edit)?;
                }
            }
            _ => return Ok(None),
        }
        if !edit.changes.is_sorted_by(|(a, _), (b, _)| a < b) {
            return Ok(None);
        }
        self.searches += edit.searches();
        content.memory.add(edit.changes);
        Ok(Some(()))
    }

    /// A bucket with a name is created; one without goes.
    fn change_buckets(&mut self, record: &Record<'_>) -> Option<()> {
        let mut body = Reader::new(record.body());
        for _ in 0..record.header.count {
            let (id, name) = (body.u32()?, body.counted()?);
            if name.is_empty() {
                self.buckets.remove_id(id);
            } else {
                let is_taken = self.buckets.with_id(id).is_some();
                if id >= MOST_BUCKETS || is_taken || self.buckets.get(name).is_some() {
                    return None;
                }
                self.next_bucket = self.next_bucket.max(id + 1);
                self.buckets
                    .insert(Bytes::copy_from_slice(name), Content::new(id));
            }
        }
        Some(())
    }
}
