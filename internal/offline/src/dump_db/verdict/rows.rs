//! Checks the rows that a member decodes at startup.
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use varve_backend::{Bucket, Direction, KeyRange, Result, Snapshot};
use varve_backend_btree::{LeafValue, PageContent};
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::mvccpb::KeyValue;

use super::{Fault, Severity};
use crate::dump_db::file::Reading;
use crate::dump_db::readable::is_loadable;

/// The faults of each severity that are listed.
const MAX_FAULTS: usize = 1000;

/// Collects faults, so that many tolerable ones cannot hide a fatal one.
#[derive(Default)]
struct Faults {
    listed: Vec<Fault>,
    fatal: usize,
    suspect: usize,
}

impl Faults {
    fn check(&mut self, path: &Path, key: &[u8], value: Bytes, page_at: Option<u64>) {
        let Some((severity, cause)) = fault(key, value) else {
            return;
        };
        let count = match severity {
            Severity::Fatal => &mut self.fatal,
            _ => &mut self.suspect,
        };
        *count += 1;
        if *count <= MAX_FAULTS {
            let page = page_at.map(|at| format!(" in the page at offset {at}"));
            let (path, key, page) = (path.display(), key.escape_ascii(), page.unwrap_or_default());
            self.listed
                .push((severity, format!("{path}: row {key}{page}: {cause}")));
        }
    }
}

/// Checks the buckets other than `key`.
pub(super) fn in_records(path: &Path, snapshot: &dyn Snapshot) -> Result<Vec<Fault>> {
    let mut faults = Vec::new();
    for bucket in schema::ALL_BUCKETS {
        if bucket == schema::KEY {
            continue;
        }
        let limit = faults.len() + MAX_FAULTS;
        let mut records = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = records.next()? {
            if faults.len() < limit && !is_loadable(bucket, &key, &value) {
                let severity = severity_of_record(bucket, &key);
                let (path, key) = (path.display(), key.escape_ascii());
                let fault =
                    format!("{path}: bucket {bucket}: failed to decode the record \"{key}\"");
                faults.push((severity, fault));
            }
        }
    }
    Ok(faults)
}

fn severity_of_record(bucket: Bucket, key: &[u8]) -> Severity {
    match (bucket, std::str::from_utf8(key).unwrap_or_default()) {
        // A restore replaces these.
        (schema::MEMBERS | schema::MEMBERS_REMOVED, _)
        | (schema::META, schema::META_CONSISTENT_INDEX | schema::META_TERM) => Severity::Suspect,
        // etcd does not start with these either.
        (schema::LEASE | schema::AUTH_USERS | schema::ALARM, _) => Severity::Fatal,
        _ => Severity::Overridable,
    }
}

/// Checks the `key` bucket.
pub(super) fn in_any(path: &Path, snapshot: &dyn Snapshot) -> Result<Vec<Fault>> {
    let mut faults = Faults::default();
    let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
    while let Some((key, value)) = rows.next()? {
        faults.check(path, &key, value, None);
    }
    Ok(faults.listed)
}

/// Like [`in_any`], but names each fault's page, which takes a slower walk.
pub(super) fn in_tree(path: &Path, reading: &Reading<'_>) -> Result<Vec<Fault>> {
    let snapshot = &reading.snapshot;
    if in_any(path, snapshot)?.is_empty() {
        return Ok(Vec::new());
    }
    let is_key = |name: &[u8]| name == schema::KEY.as_bytes();
    let (mut pages, mut holder) = (Vec::new(), 0);
    snapshot.tree(&mut |page| {
        match page.id {
            Some(id) if page.bucket.is_empty() => holder = id,
            _ => {}
        }
        if page.bucket.len() == 1 && is_key(&page.bucket[0]) {
            pages.push(page.id.unwrap_or(holder));
        }
        true
    })?;
    let mut faults = Faults::default();
    for id in pages {
        let PageContent::Leaf(items) = snapshot.page(id)?.content else {
            continue;
        };
        for (key, value) in items {
            let rows = match value {
                LeafValue::InlineBucket { pairs, .. } if is_key(&key) => pairs,
                LeafValue::Value(value) => vec![(key, value)],
                _ => continue,
            };
            for (key, value) in rows {
                faults.check(path, &key, value, Some(id * reading.engine.page_size()));
            }
        }
    }
    Ok(faults.listed)
}

/// No member starts with a row that it cannot decode.
fn fault(key: &[u8], value: Bytes) -> Option<Fault> {
    let row = match RowKey::decode(key) {
        Ok(row) => row,
        Err(error) => return Some((Severity::Fatal, error.to_string())),
    };
    // `snapshot restore --bump-revision` writes a row without a value.
    let is_placeholder = value.is_empty();
    let found = match KeyValue::decode(value) {
        Ok(kv) => kv.mod_revision,
        Err(error) => return Some((Severity::Fatal, format!("failed to decode value: {error}"))),
    };
    let main = row.revision.main;
    (!row.tombstone && !is_placeholder && found != main).then(|| {
        let cause = format!("record has revision {found}, expected {main}");
        (Severity::Suspect, cause)
    })
}
