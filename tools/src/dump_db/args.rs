//! The command line of `etcd-dump-db`.
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use crate::flags::values::duration;
use crate::flags::{self, Syntax};

const EXAMPLES: &str = "\
Examples:
  etcd-dump-db info /var/lib/etcd
  etcd-dump-db iterate-bucket --decode --limit 10 /var/lib/etcd key
  etcd-dump-db iterate-bucket --decode --json snapshot.db lease | jq .ttl
  etcd-dump-db hash-kv --rev 1234 /var/lib/etcd   # offline `endpoint hashkv`
  etcd-dump-db check /backup/member/snap/db       # check for corruption
  etcd-dump-db scan-keys corrupt.db 0             # salvage readable keys

PATH is a data directory, a snapshot directory, or a db, .snap.db or saved snapshot file.
Files are not modified or locked, so the member may be running.
Exit codes: 0 success, 1 corrupt or unreadable data, 2 usage error.";

/// Inspect the database of an etcd or Varve member.
#[derive(Debug, Parser)]
#[command(name = "etcd-dump-db", version, after_help = EXAMPLES)]
pub struct Cli {
    /// Time to keep retrying if a running member modifies the file during a read (0 retries
    /// indefinitely)
    #[arg(long, global = true, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(super) timeout: Duration,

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
    /// Scan all readable pages for key revisions, including stale ones; works on corrupt files
    ScanKeys {
        /// Data directory or database file
        path: PathBuf,
        /// First revision to show; 0 for all
        start_revision: i64,
    },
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
    },
}

/// What to show of a bucket.
#[derive(Args, Debug)]
pub(super) struct Iterate {
    /// Data directory or database file
    pub(super) path: PathBuf,
    /// Name of the bucket
    pub(super) bucket: String,
    /// Maximum number of key-value pairs (0 is no limit)
    #[arg(long, default_value_t = 0)]
    pub(super) limit: u64,
    /// Decode etcd's protobuf records
    #[arg(long)]
    pub(super) decode: bool,
    /// Print one JSON object per key-value pair
    #[arg(long)]
    pub(super) json: bool,
}
