//! Parses the JSON of `varvectl export`, `etcd-dump-wal --deleted`, `etcd-dump-db get --json` and `etcdctl get -w json`.
//!
//! Only one record is in memory at a time. Each format rejects the fields that it does not know, because they could change
//! the meaning of the others: Consul's records also have a `key` and a `value`, but the value is base64.
use std::fmt;
use std::io::{BufRead, Read as _};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};
use varve_client::proto::mvccpb::KeyValue;

use crate::go_text::{go_quoted, unhex};
use crate::id::Id;

/// What `--decode` adds to a record. The value is complete without them.
const DECODED_FIELDS: [&str; 3] = ["object", "encrypted", "unreadable"];
/// What `etcd-dump-wal --deleted` tells its reader about a deletion.
const DELETION_FIELDS: [&str; 6] = [
    "exists",
    "put_index",
    "delete_index",
    "delete_revision",
    "last_value",
    "cause",
];
/// How much unexpected text an error shows.
const EXCERPT_BYTES: u64 = 60;

#[derive(Debug)]
pub(super) enum Record {
    Pair(KeyValue, Origin),
    /// A deleted key whose value is unknown, or with an end, a range of such keys.
    Missing {
        key: Bytes,
        end: Option<Bytes>,
    },
    /// Deletions that could not be listed.
    Gap,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// `ttl` is set if the lease is kine's.
    Export {
        ttl: Option<i64>,
    },
    Deleted {
        is_confirmed: bool,
    },
    Database,
    Range,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Deleted,
    Missing,
    Gap,
}

/// A line of `export` or `--deleted`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    /// An exported key has none.
    kind: Option<Kind>,
    key: Option<Text>,
    range_end: Option<Text>,
    value: Option<Text>,
    lease: Option<String>,
    ttl: Option<i64>,
    revision: Option<i64>,
    confirmed: Option<bool>,
    /// These mark the ends of an export. Varve 0.4 wrote neither.
    #[serde(default)]
    first: bool,
    #[serde(default)]
    last: bool,
    /// The number of records, in the last one.
    count: Option<u32>,
}

/// A row of `etcd-dump-db`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    key: Text,
    value: Text,
    lease: Option<String>,
    tombstone: bool,
    mod_revision: i64,
    #[serde(rename = "revision")]
    _revision: Option<IgnoredAny>,
    #[serde(rename = "create_revision")]
    _create_revision: Option<IgnoredAny>,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
}

/// An element of `kvs` in etcdctl's JSON, which omits empty and zero fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RangePair {
    key: String,
    value: String,
    lease: i64,
    mod_revision: i64,
    #[serde(rename = "create_revision")]
    _create_revision: Option<IgnoredAny>,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
}

/// The other fields of that response.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RangeRest {
    more: bool,
    #[serde(rename = "header")]
    _header: Option<IgnoredAny>,
    #[serde(rename = "count")]
    _count: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = r#"expected a string or {"hex": "..."}"#
)]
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

fn pair(key: Bytes, value: Bytes, lease: i64, mod_revision: i64) -> Result<KeyValue> {
    ensure!(!key.is_empty(), "the key is empty");
    Ok(KeyValue {
        key,
        value,
        lease,
        mod_revision,
        ..KeyValue::default()
    })
}

fn lease_id(text: Option<String>) -> Result<i64> {
    let id = text.map_or(Ok(Id(0)), |text| text.parse());
    Ok(id.map_err(anyhow::Error::msg)?.0.cast_signed())
}

/// Passes each record to `accept`. Returns the reason if the input shows that it lacks some keys.
pub(super) fn parse(
    input: &mut dyn BufRead,
    accept: &mut dyn FnMut(Record) -> Result<()>,
) -> Result<Option<&'static str>> {
    let mut parser = Parser {
        accept,
        count: 0,
        open_exports: 0,
        expected: 0,
        is_limited: false,
        failure: None,
    };
    while let Some(byte) = skip_whitespace(input)? {
        let number = parser.count + 1;
        if !b"{[".contains(&byte) {
            return Err(not_json(input).context(format!("record {number} is not JSON")));
        }
        let parsed = Values(&mut parser)
            .deserialize(&mut serde_json::Deserializer::from_reader(&mut *input));
        let number = parser.count + 1;
        match parsed {
            Ok(()) => {}
            Err(error) if error.is_io() => return Err(std::io::Error::from(error).into()),
            Err(error) if error.is_eof() => {
                bail!("record {number} is cut off, so the file is incomplete")
            }
            Err(error) => {
                return Err(parser
                    .failure
                    .unwrap_or_else(|| invalid(number, error.into())));
            }
        }
    }
    Ok(match parser.open_exports {
        1.. => {
            Some("it lacks the last record of its export, which failed, was killed or was filtered")
        }
        ..0 => Some("it lacks the first record of its export"),
        0 if parser.count < parser.expected => Some("it has fewer records than its export had"),
        0 => parser
            .is_limited
            .then_some("etcdctl's response has \"more\":true, because of --limit"),
    })
}

fn invalid(number: u64, error: anyhow::Error) -> anyhow::Error {
    error.context(format!(
        "record {number} is not from `varvectl export`, `etcdctl get -w json`, `etcd-dump-db get --json` or `etcd-dump-wal --deleted`"
    ))
}

/// Returns the next byte without consuming it.
fn skip_whitespace(input: &mut dyn BufRead) -> std::io::Result<Option<u8>> {
    loop {
        match input.fill_buf()?.first().copied() {
            Some(byte) if byte.is_ascii_whitespace() => input.consume(1),
            next => return Ok(next),
        }
    }
}

fn not_json(input: &mut dyn BufRead) -> anyhow::Error {
    let mut text = Vec::new();
    if let Err(error) = input.take(EXCERPT_BYTES).read_until(b'\n', &mut text) {
        return error.into();
    }
    let is_terminal = text.starts_with(b"Exported ") || text.contains(&0x1b);
    let advice = if is_terminal {
        "; a terminal or `2>&1` has mixed the export's messages into its output"
    } else {
        ""
    };
    anyhow!("found {}{advice}", go_quoted(text.trim_ascii_end()))
}

struct Parser<'a> {
    accept: &'a mut dyn FnMut(Record) -> Result<()>,
    count: u64,
    /// First records less last ones, so that their order does not matter.
    open_exports: i64,
    /// The number of records that the exports say they have.
    expected: u64,
    is_limited: bool,
    /// Why a visitor stopped. Serde's errors can carry only text.
    failure: Option<anyhow::Error>,
}

impl Parser<'_> {
    fn emit<E: de::Error>(&mut self, record: Result<Option<Record>>) -> Result<(), E> {
        let record = record.map_err(|error| invalid(self.count + 1, error));
        let accepted = record.and_then(|record| {
            self.count += u64::from(record.is_some());
            record.map_or(Ok(()), &mut self.accept)
        });
        accepted.map_err(|error| {
            self.failure = Some(error);
            E::custom("stopped")
        })
    }

    /// `fields` lacks any `kvs`.
    fn object(&mut self, mut fields: Map<String, Json>, has_pairs: bool) -> Result<Option<Record>> {
        if has_pairs || fields.contains_key("header") {
            self.is_limited |= RangeRest::deserialize(fields)?.more;
            return Ok(None);
        }
        fields.retain(|name, _| !DECODED_FIELDS.contains(&&**name));
        if let Some(bucket) = fields.remove("bucket") {
            ensure!(bucket == "key", "it is a row of the bucket {bucket}");
            let row = Row::deserialize(fields)?;
            ensure!(!row.tombstone, "it is a deletion, as in a key's history");
            let (key, value) = (row.key.into_bytes()?, row.value.into_bytes()?);
            let pair = pair(key, value, lease_id(row.lease)?, row.mod_revision)?;
            return Ok(Some(Record::Pair(pair, Origin::Database)));
        }
        ensure!(
            !fields.contains_key("flags"),
            "it has the field `flags`, as the base64 output of `consul kv export` does"
        );
        ensure!(
            !fields.contains_key("create_revision"),
            "it has the field `create_revision`, so it may be base64; pass the whole output of `get -w json`"
        );
        if fields.contains_key("kind") {
            fields.retain(|name, _| !DELETION_FIELDS.contains(&&**name));
        }
        self.line(Line::deserialize(fields)?).map(Some)
    }

    fn line(&mut self, line: Line) -> Result<Record> {
        self.open_exports += i64::from(line.first) - i64::from(line.last);
        self.expected += u64::from(line.count.unwrap_or(0));
        if line.kind == Some(Kind::Gap) {
            return Ok(Record::Gap);
        }
        let key = line.key.context("it has no key")?.into_bytes()?;
        if line.kind == Some(Kind::Missing) {
            let end = line.range_end.map(Text::into_bytes).transpose()?;
            return Ok(Record::Missing { key, end });
        }
        ensure!(
            line.ttl.is_none() || line.lease.is_some(),
            "it has a ttl, but no lease"
        );
        let origin = match (line.kind, line.confirmed) {
            (None, None | Some(true)) => Origin::Export { ttl: line.ttl },
            (_, confirmed) => Origin::Deleted {
                is_confirmed: confirmed == Some(true),
            },
        };
        let value = line.value.context("it has no value")?.into_bytes()?;
        let pair = pair(
            key,
            value,
            lease_id(line.lease)?,
            line.revision.unwrap_or(0),
        )?;
        Ok(Record::Pair(pair, origin))
    }
}

/// Visits a record, a response, or an array of them.
struct Values<'p, 'a>(&'p mut Parser<'a>);

impl<'de> DeserializeSeed<'de> for Values<'_, '_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Values<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while elements.next_element_seed(Values(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        let (mut fields, mut has_pairs) = (Map::new(), false);
        while let Some(name) = entries.next_key::<String>()? {
            if name == "kvs" {
                entries.next_value_seed(RangePairs(self.0))?;
                has_pairs = true;
            } else if fields.contains_key(&name) {
                return Err(de::Error::custom(format!(
                    "it has the field {name:?} twice"
                )));
            } else {
                fields.insert(name, entries.next_value()?);
            }
        }
        let record = self.0.object(fields, has_pairs);
        self.0.emit(record)
    }
}

/// Visits the `kvs` of a response.
struct RangePairs<'p, 'a>(&'p mut Parser<'a>);

impl<'de> DeserializeSeed<'de> for RangePairs<'_, '_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for RangePairs<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let (mut has_keys, mut has_values) = (false, false);
        while let Some(it) = elements.next_element::<RangePair>()? {
            (has_keys, has_values) = (true, has_values || !it.value.is_empty());
            let decode = |text| {
                BASE64
                    .decode(text)
                    .map(Bytes::from)
                    .context("invalid base64")
            };
            let read = || {
                pair(
                    decode(&it.key)?,
                    decode(&it.value)?,
                    it.lease,
                    it.mod_revision,
                )
            };
            self.0
                .emit(read().map(|pair| Some(Record::Pair(pair, Origin::Range))))?;
        }
        if has_keys && !has_values {
            self.0.failure = Some(anyhow!(
                "no key in etcdctl's response has a value, as with --keys-only; to copy empty values, use `varvectl export`"
            ));
            return Err(de::Error::custom("stopped"));
        }
        Ok(())
    }
}
