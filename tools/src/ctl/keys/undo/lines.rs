//! Reads the JSON records that `varvectl export` and `etcd-dump-wal --deleted` write, in any order and layout.
//!
//! All input is parsed first, so that an invalid record changes nothing. The keys stay in memory, and the values go to an
//! unlinked file.
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::ops::Bound;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::undo::{Selection, Source};
use varve_kubernetes::identify;

use super::state::warn;
use crate::ctl::failure::{Exit, Failure};
use crate::go_text::{go_quoted, unhex};
use crate::id::Id;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Deleted,
    Missing,
    /// Deletions that could not be listed.
    Gap,
}

#[derive(Debug, Deserialize)]
struct Record {
    /// An exported key has none.
    kind: Option<Kind>,
    key: Option<Text>,
    range_end: Option<Text>,
    value: Option<Text>,
    lease: Option<String>,
    revision: Option<i64>,
    confirmed: Option<bool>,
    /// This marks etcdctl's JSON, whose base64 would pass for text.
    create_revision: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = r#"expected a string or {"hex": "..."}"#)]
enum Text {
    Plain(String),
    Binary { hex: String },
}

impl Text {
    fn into_bytes(self) -> Result<Bytes> {
        let hex = match self {
            Self::Plain(text) => return Ok(text.into()),
            Self::Binary { hex } => hex,
        };
        Ok(unhex(hex.as_bytes())
            .context("invalid hexadecimal text")?
            .into())
    }
}

/// Which records to restore.
pub(crate) struct Rules<'a> {
    /// All selected keys start with it.
    pub(crate) prefix: &'a [u8],
    pub(crate) keeps: &'a dyn Fn(&[u8]) -> bool,
    pub(crate) allows_unconfirmed: bool,
    /// Whether a key's last record wins, instead of its first.
    pub(crate) overwrites: bool,
}

/// A pair whose value is in the file.
struct Spooled {
    offset: u64,
    len: usize,
    lease: i64,
    revision: i64,
}

pub(crate) struct Lines {
    pairs: BTreeMap<Bytes, Spooled>,
    values: BufWriter<File>,
    pub(crate) value_bytes: u64,
    /// Each record that cannot be restored: its quoted key, and the reason.
    pub(crate) skipped: Vec<String>,
    /// Whether any value is a deleted key's.
    pub(crate) has_deletions: bool,
    has_objects: bool,
    has_opaque_objects: bool,
}

impl Lines {
    /// `-` is standard input.
    pub(crate) fn read(path: &Path, temp_dir: &Path, rules: &Rules<'_>) -> Result<Self, Failure> {
        let read = || {
            if path.as_os_str() == "-" {
                return Self::parse(&mut io::stdin().lock(), temp_dir, rules);
            }
            Self::parse(&mut File::open(path)?, temp_dir, rules)
        };
        read().map_err(|error| {
            Failure::new(
                Exit::Input,
                format!("failed to read {}: {error:#}", path.display()),
            )
        })
    }

    fn parse(input: &mut dyn Read, temp_dir: &Path, rules: &Rules<'_>) -> Result<Self> {
        let in_temp_dir = || {
            format!(
                "failed to write a temporary file in {}; use --temp-dir",
                temp_dir.display()
            )
        };
        let mut lines = Self {
            pairs: BTreeMap::new(),
            values: BufWriter::new(tempfile::tempfile_in(temp_dir).with_context(in_temp_dir)?),
            value_bytes: 0,
            skipped: Vec::new(),
            has_deletions: false,
            has_objects: false,
            has_opaque_objects: false,
        };
        let values = serde_json::Deserializer::from_reader(BufReader::new(input)).into_iter();
        let records = values.flat_map(|value| match value {
            Ok(Json::Array(records)) => records.into_iter().map(Ok).collect(),
            record => vec![record],
        });
        for (number, record) in (1_u64..).zip(records) {
            let invalid = || {
                format!(
                    "record {number} is not from `varvectl export` or `etcd-dump-wal --deleted`"
                )
            };
            let record = record
                .and_then(serde_json::from_value)
                .with_context(invalid)?;
            if let Some(value) = lines.add(record, rules).with_context(invalid)? {
                lines.values.write_all(&value).with_context(in_temp_dir)?;
                lines.value_bytes += value.len() as u64;
            }
        }
        lines.values.flush().with_context(in_temp_dir)?;
        Ok(lines)
    }

    /// Returns the value to append to the file.
    fn add(&mut self, record: Record, rules: &Rules<'_>) -> Result<Option<Bytes>> {
        if record.kind == Some(Kind::Gap) {
            self.skipped
                .push("a gap: other keys may have been deleted, as its record explains".to_owned());
            return Ok(None);
        }
        ensure!(
            record.create_revision.is_none(),
            "it has a create_revision, as the base64 output of `get -w json` does"
        );
        let key = record.key.context("it has no key")?.into_bytes()?;
        ensure!(!key.is_empty(), "the key is empty");
        let mut skip = |reason: &str| self.skipped.push(format!("{}: {reason}", go_quoted(&key)));
        let lease = record
            .lease
            .map_or(Ok(Id(0)), |lease| lease.parse())
            .map_err(anyhow::Error::msg)?;
        match (record.kind, record.value, record.range_end) {
            (Some(Kind::Missing), _, Some(end)) => {
                let (end, first) = (end.into_bytes()?, rules.prefix.max(&key[..]));
                if first.starts_with(rules.prefix) && (end[..] == [0] || first < &end[..]) {
                    skip(&format!(
                        "the range up to {} may have had other keys",
                        go_quoted(&end)
                    ));
                }
            }
            _ if !(rules.keeps)(&key) => {}
            (Some(Kind::Missing), ..) => {
                skip("its value is not in the WAL (etcd-dump-wal --base SNAPSHOT)");
            }
            (_, None, _) => bail!("it has no value"),
            (kind, ..)
                if !record.confirmed.unwrap_or(kind.is_none()) && !rules.allows_unconfirmed =>
            {
                skip("its value is unconfirmed (--unconfirmed)");
            }
            _ if self.pairs.contains_key(&key) && !rules.overwrites => {
                skip("an earlier record has this key (--overwrite)");
            }
            (kind, Some(value), _) => {
                let value = value.into_bytes()?;
                let spooled = Spooled {
                    offset: self.value_bytes,
                    len: value.len(),
                    lease: lease.0.cast_signed(),
                    revision: record.revision.unwrap_or(0),
                };
                self.pairs.insert(key, spooled);
                let object = identify(&value);
                self.has_objects |= object.is_some();
                self.has_opaque_objects |= kind.is_some() && matches!(object, Some(Err(_)));
                self.has_deletions |= kind.is_some();
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    pub(crate) fn has_values(&self) -> bool {
        !self.pairs.is_empty()
    }

    /// Call this before writing. A running controller would replace a skipped object, such as a volume claim, by an empty one.
    pub(crate) fn check_objects(&self, controllers_stopped: bool) -> Result<(), Failure> {
        if self.has_opaque_objects {
            warn(
                "encrypted or unreadable objects cannot be checked for a deletionTimestamp; list them with --start-index",
            );
        }
        if self.has_objects && !self.skipped.is_empty() && !controllers_stopped {
            let text = format!(
                "nothing was written, because Kubernetes could replace the {} skipped objects; include them, remove their \
                 records, or stop every controller manager and operator and add --controllers-stopped",
                self.skipped.len()
            );
            return Err(Failure::new(Exit::Error, text));
        }
        Ok(())
    }

    /// A file may lack keys that existed, so only its own keys are compared with the cluster.
    pub(crate) fn into_source(self) -> (Selection, impl Fn() -> Source + Send + Sync) {
        let keys = Selection::Keys(Arc::new(self.pairs.keys().cloned().collect()));
        let (pairs, values) = (Arc::new(self.pairs), Arc::new(self.values));
        let source = move || {
            let (pairs, values) = (Arc::clone(&pairs), Arc::clone(&values));
            let mut after = Bound::<Bytes>::Unbounded;
            Source::pairs(std::iter::from_fn(move || {
                let (key, spooled) = pairs.range((after.clone(), Bound::Unbounded)).next()?;
                after = Bound::Excluded(key.clone());
                let mut value = vec![0; spooled.len];
                let read = values.get_ref().read_exact_at(&mut value, spooled.offset);
                Some(read.map(|()| KeyValue {
                    key: key.clone(),
                    value: value.into(),
                    lease: spooled.lease,
                    mod_revision: spooled.revision,
                    ..KeyValue::default()
                }))
            }))
        };
        (keys, source)
    }
}

#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(mut input: &[u8]) {
    let rules = Rules {
        prefix: b"",
        keeps: &|_| true,
        allows_unconfirmed: false,
        overwrites: false,
    };
    drop(Lines::parse(&mut input, &std::env::temp_dir(), &rules));
}
