//! The command line of `etcd-dump-wal`.
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Parser;

use super::replay::ReplayFlags;
use crate::flags::{self, Syntax};
use crate::objects::{ManifestFormat, ObjectFlags};

const EXAMPLES: &str = "\
Examples:
  etcd-dump-wal /var/lib/etcd                           # entries after the latest snapshot
  etcd-dump-wal --start-index 1 --entry-type IRRPut /var/lib/etcd
  etcd-dump-wal --key-prefix /registry/pods/ --json /var/lib/etcd | jq .request
  etcd-dump-wal --outcomes /var/lib/etcd                # what each entry did
  etcd-dump-wal --outcomes --base backup.db /var/lib/etcd
  etcd-dump-wal --deleted --key-prefix /app/ /var/lib/etcd > deleted.jsonl
  etcd-dump-wal --decode --kind Deployment --namespace shop /var/lib/etcd
  etcd-dump-wal --request-type lease_grant,lease_revoke /var/lib/etcd
  etcd-dump-wal --stat /var/lib/etcd                    # usage by request type
  etcd-dump-wal --verify --wal-dir /backup/member/wal   # check for corruption
  etcd-dump-wal --raw /var/lib/etcd                     # all records
  etcd-dump-wal 0000000000000003-00000000000186a1.wal   # one segment
  etcd-dump-wal --skip-corrupt /var/lib/etcd            # continue past corrupt records

Files are not modified or locked, so the member may be running.
Passwords, password hashes and tokens are masked in every output.
Exit codes: 0 success, 1 corrupt or unreadable data, 2 usage error.";

/// Inspect the write-ahead log (WAL) of an etcd or Varve member.
#[derive(Debug, Parser)]
#[command(name = "etcd-dump-wal", version, after_help = EXAMPLES)]
pub struct Cli {
    /// Data directory of the member, its member or WAL directory, or WAL segments (required unless --wal-dir is set)
    #[arg(value_name = "DATA_DIR", required_unless_present = "wal_dir")]
    pub(super) paths: Vec<PathBuf>,

    /// WAL directory [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    pub(super) wal_dir: Option<PathBuf>,

    /// First index to show, inclusive (exclusive in etcd-dump-logs 3.5 and 3.6) [default: the index
    /// after the latest snapshot; with a filter on keys, --outcomes or --deleted, the WAL's first]
    #[arg(long, value_name = "INDEX")]
    pub(super) start_index: Option<u64>,

    /// Index to stop at, exclusive
    #[arg(long, value_name = "INDEX")]
    pub(super) end_index: Option<u64>,

    /// Name of the .snap file to start from [default: the latest one recorded in the WAL]
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "start_index",
        requires = "paths"
    )]
    pub(super) start_snap: Option<String>,

    /// Types of entries to show, separated by commas: ConfigChange, Normal, Request,
    /// InternalRaftRequest, IRRRange, IRRPut, IRRDeleteRange, IRRTxn, IRRCompaction, IRRLeaseGrant,
    /// IRRLeaseRevoke, IRRLeaseCheckpoint
    #[arg(long, value_name = "TYPES", default_value = "Normal,ConfigChange")]
    pub(super) entry_type: String,

    /// Requests to show, separated by commas: the field's name in InternalRaftRequest (put, txn,
    /// lease_grant, auth_enable, ...), or v2, empty, conf_change, conf_change_v2, unknown
    #[arg(long, value_name = "TYPES", value_delimiter = ',')]
    pub(super) request_type: Vec<String>,

    /// Show only requests that affect keys with this prefix, including lease revocations and v2 requests
    #[arg(long, value_name = "PREFIX")]
    pub(super) key_prefix: Option<String>,

    #[command(flatten)]
    pub(super) objects: ObjectFlags,

    /// Show what each entry did: applied (with its revision, branch and changed keys), rejected,
    /// uncommitted, overwritten or unknown
    #[arg(long, group = "replay", conflicts_with_all = ["raw", "stat", "verify"])]
    pub(super) outcomes: bool,

    /// Print the last value of each deleted key, as JSON lines for `varvectl import`. --start-index
    /// and --end-index select the deletions, and --start-index also the values from before it
    #[arg(long, group = "replay", conflicts_with_all = ["raw", "stat", "verify", "stream_decoder",
        "members", "entry_type", "request_type"])]
    deleted: bool,

    /// With --deleted, print the Kubernetes objects as manifests for `kubectl apply`
    #[arg(long, short, value_name = "FORMAT", requires = "deleted", conflicts_with_all = ["decode", "json", "outcomes",
        "raw", "stat", "verify", "stream_decoder", "members", "entry_type", "request_type"])]
    pub(super) output: Option<ManifestFormat>,

    /// Snapshot to replay from, if the WAL no longer starts at the cluster's creation. With --deleted,
    /// it can be older than the WAL
    #[arg(long, value_name = "SNAPSHOT", requires = "replay")]
    pub(super) base: Option<PathBuf>,

    #[command(flatten)]
    pub(super) replay_flags: ReplayFlags,

    /// External decoder that reads one hex-encoded entry per line and writes STATUS|TEXT lines
    #[arg(long, value_name = "COMMAND", conflicts_with = "json")]
    pub(super) stream_decoder: Option<String>,

    /// Print the Kubernetes objects that each entry writes as YAML. With --json or --deleted, add
    /// them to the JSON
    #[arg(long, conflicts_with_all = ["raw", "stat", "verify"])]
    pub(super) decode: bool,

    /// Show member details with each configuration change
    #[arg(long, conflicts_with_all = ["raw", "json", "stat", "verify"])]
    pub(super) members: bool,

    /// Print every WAL record, including superseded ones
    #[arg(long, conflicts_with_all = ["start_snap", "stream_decoder", "entry_type", "request_type", "key_prefix", "kind", "namespace"])]
    raw: bool,

    /// Continue past corrupt records and missing segments, and report each gap
    #[arg(long, conflicts_with_all = ["stat", "verify"])]
    pub(super) skip_corrupt: bool,

    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,

    /// Show entry counts and sizes by request type, and segment usage
    #[arg(long, conflicts_with_all = ["raw", "stream_decoder"])]
    stat: bool,

    /// Verify checksums, indexes and terms; report the file and offset of any corruption
    #[arg(long, conflicts_with_all = ["raw", "stat", "stream_decoder", "start_index", "end_index",
        "start_snap", "entry_type", "request_type", "key_prefix", "kind", "namespace"])]
    verify: bool,
}

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    List,
    Deleted,
    Json,
    Raw,
    Stat,
    Verify,
}

impl Cli {
    /// Parses a command line, long options also with one dash, as Go programs take them.
    ///
    /// Errors are clap's, help included.
    pub fn parse_go_style(args: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        flags::parse(Syntax::Flag, args)
    }

    pub(super) fn prefix(&self) -> &[u8] {
        self.key_prefix.as_deref().unwrap_or_default().as_bytes()
    }

    /// Whether the listing starts at the WAL's first entry instead of its latest snapshot.
    pub(super) fn searches_all(&self) -> bool {
        self.start_snap.is_none() && (self.filters_keys() || self.outcomes || self.deleted)
    }

    pub(super) fn filters_keys(&self) -> bool {
        self.key_prefix.is_some() || self.objects.is_set()
    }

    pub(super) fn mode(&self) -> Mode {
        if self.raw {
            Mode::Raw
        } else if self.verify {
            Mode::Verify
        } else if self.stat {
            Mode::Stat
        } else if self.deleted {
            Mode::Deleted
        } else if self.json {
            Mode::Json
        } else {
            Mode::List
        }
    }
}

#[cfg(test)]
mod tests;
