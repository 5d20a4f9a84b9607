//! The command line of `etcd-dump-db`.
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use crate::flags::values::duration;
use crate::flags::{self, Syntax};
use crate::objects::{ManifestFormat, ObjectFlags};

const EXAMPLES: &str = "\
Examples:
  etcd-dump-db info /var/lib/etcd
  etcd-dump-db iterate-bucket --decode --limit 10 /var/lib/etcd key
  etcd-dump-db iterate-bucket --decode --json snapshot.db lease | jq .ttl
  etcd-dump-db hash-kv --rev 1234 /var/lib/etcd   # offline `endpoint hashkv`
  etcd-dump-db check /backup/member/snap/db       # check for corruption
  etcd-dump-db scan-keys corrupt.db 0             # list every readable revision
  etcd-dump-db get --raw snapshot.db /my/key > value.bin
  etcd-dump-db get --prefix /var/lib/etcd /registry/pods/
  etcd-dump-db get --prefix --namespace shop -o yaml snapshot.db /registry/ > shop.yaml
  etcd-dump-db history /var/lib/etcd /my/key
  etcd-dump-db size --depth 2 snapshot.db         # space by key prefix
  etcd-dump-db diff --keys-only yesterday.db /var/lib/etcd
  etcd-dump-db diff member-a.etcd member-b.etcd   # also finds where the WALs fork

PATH is a data directory or a directory in it, a database file or a saved snapshot.
A file may be compressed with gzip, zstd or zip.
Files are not modified and no writer is locked out, so the member may be running.
Exit codes: 0 success, 1 corrupt or unreadable data, 2 usage error.
`get` and `history` also exit with 1 if no key matches, and `diff` if its inputs differ.";

/// Inspect the database of an etcd or Varve member.
#[derive(Debug, Parser)]
#[command(name = "etcd-dump-db", version, after_help = EXAMPLES)]
pub struct Cli {
    /// Time to keep retrying if a running member's writes keep a read from progressing (0 retries
    /// indefinitely)
    #[arg(long, global = true, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(super) timeout: Duration,

    /// WAL directory to check for writes that the database lacks [default: member/wal in the data
    /// directory]
    #[arg(long, global = true, value_name = "DIR")]
    pub(super) wal_dir: Option<PathBuf>,

    #[command(subcommand)]
    pub(super) command: Command,
}

impl Cli {
    /// Parses a command line with the conventions of Go's cobra. Help is returned as an error.
    pub fn parse_go_style(args: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        flags::parse(Syntax::Cobra, args)
    }
}

/// What to print.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List all buckets
    ListBucket {
        /// Data directory or database file
        path: PathBuf,
        /// Print one JSON object per bucket, with statistics
        #[arg(long)]
        json: bool,
    },
    /// List a bucket's key-value pairs in reverse order
    IterateBucket(Iterate),
    /// Scan all readable pages or blocks for key revisions, including stale ones; works on corrupt files
    ScanKeys {
        /// Data directory or database file
        path: PathBuf,
        /// First revision to show; 0 for all
        start_revision: i64,
    },
    /// Print a key's value, or all keys with a prefix; works on corrupt files
    Get(Get),
    /// Print every stored revision of a key, oldest first; works on corrupt files
    History(Keys),
    /// Show the space used by each key prefix, largest first
    Size(Size),
    /// Compare the keys, auth, leases, membership, alarms and WALs of two members or snapshots
    Diff(Diff),
    /// Compute the hash of all buckets, like etcd's Hash RPC
    Hash {
        /// Data directory or database file
        path: PathBuf,
    },
    /// Compute the key-value history hash at a revision, like etcd's HashKV RPC
    HashKv {
        /// Data directory or database file
        path: PathBuf,
        /// Maximum revision to hash (0 is the latest)
        #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
        rev: i64,
    },
    /// Show sizes, buckets, revisions and the consistent index
    Info {
        /// Data directory or database file
        path: PathBuf,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
    },
    /// Check meta pages, trees, the freelist and records; report the file and offset of any
    /// corruption
    Check {
        /// Data directory or database file
        path: PathBuf,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
    },
    /// Verify the key index file against every row, and show its checkpoint
    Index {
        /// Data directory or database file
        path: PathBuf,
        /// Print the result as JSON
        #[arg(long)]
        json: bool,
    },
    /// List all pages, like `bbolt pages`
    Pages {
        /// Data directory or database file
        path: PathBuf,
    },
    /// Print the contents of pages, like `bbolt page`
    Page {
        /// Data directory or database file
        path: PathBuf,
        /// Page IDs
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u64>,
    },
    /// Print the page tree of each bucket
    Tree {
        /// Data directory or database file
        path: PathBuf,
        /// Bucket to show [default: all]
        bucket: Option<String>,
        /// Read BUCKET as hexadecimal, for a binary name
        #[arg(long, requires = "bucket")]
        hex: bool,
    },
}

/// What to show of a bucket.
#[derive(Args, Debug)]
pub(super) struct Iterate {
    /// Data directory or database file
    pub(super) path: PathBuf,
    /// Name of the bucket, or OUTER/INNER for a nested one
    pub(super) bucket: String,
    /// Read each name in BUCKET as hexadecimal, for binary names
    #[arg(long)]
    pub(super) hex: bool,
    /// Maximum number of key-value pairs (0 is no limit)
    #[arg(long, default_value_t = 0)]
    pub(super) limit: u64,
    #[command(flatten)]
    pub(super) objects: ObjectFlags,
    /// Decode etcd's protobuf records
    #[arg(long)]
    pub(super) decode: bool,
    /// Print one JSON object per key-value pair
    #[arg(long)]
    pub(super) json: bool,
    /// Do not mask the password hashes in the undecoded records of the bucket authUsers
    #[arg(long)]
    pub(super) show_password_hashes: bool,
}

/// Selects keys in a database.
#[derive(Args, Debug)]
pub(super) struct Keys {
    /// Data directory or database file
    pub(super) path: PathBuf,
    /// Key to look up
    pub(super) key: OsString,
    /// Select all keys that start with KEY
    #[arg(long)]
    pub(super) prefix: bool,
    /// Look in this keyspace of an embedded database
    #[arg(long, value_name = "NAME")]
    pub(super) keyspace: Option<String>,
    /// Read KEY as hexadecimal, for binary keys
    #[arg(long)]
    pub(super) hex: bool,
    #[command(flatten)]
    pub(super) objects: ObjectFlags,
    /// Print Kubernetes objects as YAML. With --json, add them to the JSON
    #[arg(long)]
    pub(super) decode: bool,
    /// Print one JSON object per revision
    #[arg(long)]
    pub(super) json: bool,
}

/// The flags of `get`.
#[derive(Args, Debug)]
pub(super) struct Get {
    #[command(flatten)]
    pub(super) keys: Keys,
    /// Revision to read at (0 is the latest)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub(super) rev: i64,
    /// Print only the value's exact bytes, without a newline
    #[arg(long, conflicts_with_all = ["prefix", "json", "decode"])]
    pub(super) raw: bool,
    /// Print Kubernetes objects as manifests for `kubectl apply`
    #[arg(long, short, value_name = "FORMAT", conflicts_with_all = ["raw", "json", "decode"])]
    pub(super) output: Option<ManifestFormat>,
}

/// The flags of `size`.
#[derive(Args, Debug)]
pub(super) struct Size {
    /// Data directory or database file
    pub(super) path: PathBuf,
    /// Look in this keyspace of an embedded database
    #[arg(long, value_name = "NAME")]
    pub(super) keyspace: Option<String>,
    /// Count only keys with this prefix, and group them by the segments after it
    #[arg(long)]
    pub(super) prefix: Option<OsString>,
    #[command(flatten)]
    pub(super) objects: ObjectFlags,
    /// Number of key segments to group by
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) depth: u32,
    /// ASCII character that separates key segments
    #[arg(long, value_name = "CHAR", default_value = "/", value_parser = separator)]
    pub(super) separator: u8,
    /// Maximum number of prefixes to show (0 is no limit)
    #[arg(long, default_value_t = 0)]
    pub(super) limit: usize,
    /// Print one JSON object per prefix
    #[arg(long)]
    pub(super) json: bool,
}

/// The flags of `diff`.
#[derive(Args, Debug)]
pub(super) struct Diff {
    /// First data directory, database file, WAL directory or WAL segment
    pub(super) first: PathBuf,
    /// Second data directory, database file, WAL directory or WAL segment
    pub(super) second: PathBuf,
    /// Compare only keys
    #[arg(long)]
    keys_only: bool,
    /// Compare only keys with this prefix
    #[arg(long)]
    pub(super) prefix: Option<OsString>,
    #[command(flatten)]
    pub(super) objects: ObjectFlags,
    /// Compare only keys, at this revision of both databases (0 is the latest of each)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub(super) rev: i64,
    /// Compare only keys and values, not revisions, versions or leases
    #[arg(long)]
    pub(super) values_only: bool,
    /// Print one JSON object per difference
    #[arg(long)]
    pub(super) json: bool,
}

impl Diff {
    /// The other state has neither prefixes nor revisions.
    pub(super) fn is_keys_only(&self) -> bool {
        self.keys_only
            || self.prefix.is_some()
            || self.rev != 0
            || self.values_only
            || self.objects.is_set()
    }
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err("expected one ASCII character"),
    }
}
