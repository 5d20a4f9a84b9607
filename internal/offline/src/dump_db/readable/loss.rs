//! Describes data that is lost or in doubt.
use std::fmt;

use serde_json::{Value as Json, json};
use varve_backend::Bucket;

/// What a loss affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LossKind {
    /// A file is corrupt. The effect on buckets, if any, is a separate loss.
    File,
    /// The snapshot's SHA-256 does not match.
    Checksum,
    /// Records in a bucket may be missing, outdated or deleted.
    Bucket(Bucket),
    /// A bucket that is not in etcd's schema.
    UnknownBucket,
    /// All or some of the changes in each revision of an inclusive range.
    Revisions { first: i64, last: i64 },
    /// A lease that keys are attached to.
    Lease(i64),
    /// WAL entries that the database has not applied, as an inclusive range.
    Entries { first: u64, last: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) kind: LossKind,
    message: String,
}

impl Loss {
    pub(crate) fn new(kind: LossKind, message: impl fmt::Display) -> Self {
        let message = message.to_string();
        Self { kind, message }
    }

    pub(super) fn in_bucket(bucket: Bucket, cause: &str) -> Self {
        Self::new(
            LossKind::Bucket(bucket),
            format!("bucket {bucket}: {cause}"),
        )
    }

    pub(crate) fn json(&self) -> Json {
        let mut object = match self.kind {
            LossKind::File => json!({"kind": "file"}),
            LossKind::Checksum => json!({"kind": "checksum"}),
            LossKind::Bucket(bucket) => json!({"kind": "bucket", "bucket": bucket.name()}),
            LossKind::UnknownBucket => json!({"kind": "unknown_bucket"}),
            LossKind::Revisions { first, last } => {
                json!({"kind": "revisions", "first": first, "last": last})
            }
            LossKind::Lease(id) => json!({"kind": "lease", "lease": format!("{id:x}")}),
            LossKind::Entries { first, last } => {
                json!({"kind": "wal_entries", "first": first, "last": last})
            }
        };
        object["message"] = json!(self.message);
        object
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A count with its noun, such as `1 key` or `2 keys`.
pub(crate) fn plural(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
