//! The command line of `etcd-dump-wal`.
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Parser;

use crate::flags::{self, Syntax};

const EXAMPLES: &str = "\
Examples:
  etcd-dump-wal /var/lib/etcd                           # entries after the latest snapshot
  etcd-dump-wal --start-index 1 --entry-type IRRPut /var/lib/etcd
  etcd-dump-wal --key-prefix /registry/pods/ --json /var/lib/etcd | jq .request
  etcd-dump-wal --request-type lease_grant,lease_revoke /var/lib/etcd
  etcd-dump-wal --stat /var/lib/etcd                    # usage by request type
  etcd-dump-wal --verify --wal-dir /backup/member/wal   # check for corruption
  etcd-dump-wal --raw /var/lib/etcd                     # all records
  etcd-dump-wal 0000000000000003-00000000000186a1.wal   # one segment
  etcd-dump-wal --skip-corrupt /var/lib/etcd            # continue past corrupt records

Files are not modified or locked, so the member may be running.
Exit codes: 0 success, 1 corrupt or unreadable data, 2 usage error.";

/// Inspect the write-ahead log (WAL) of an etcd or Varve member.
#[derive(Debug, Parser)]
#[command(name = "etcd-dump-wal", version, after_help = EXAMPLES)]
pub struct Cli {
    /// Data directory of the member, or a single .wal file (required unless --wal-dir is set)
    #[arg(value_name = "DATA_DIR", required_unless_present = "wal_dir")]
    pub(super) data_dir: Option<PathBuf>,

    /// WAL directory [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,

    /// First index to show, inclusive (exclusive in etcd-dump-logs 3.5 and 3.6) [default: the index
    /// after the latest snapshot]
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
        requires = "data_dir"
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

    /// Show only requests that affect keys with this prefix
    #[arg(long, value_name = "PREFIX")]
    pub(super) key_prefix: Option<String>,

    /// External decoder that reads one hex-encoded entry per line and writes STATUS|TEXT lines
    #[arg(long, value_name = "COMMAND", conflicts_with = "json")]
    pub(super) stream_decoder: Option<String>,

    /// Print the Kubernetes objects that each entry writes, field by field
    #[arg(long, conflicts_with_all = ["raw", "json", "stat", "verify"])]
    pub(super) decode: bool,

    /// Show member details with each configuration change
    #[arg(long, conflicts_with_all = ["raw", "json", "stat", "verify"])]
    pub(super) members: bool,

    /// Print every WAL record, including superseded ones
    #[arg(long, conflicts_with_all = ["start_snap", "stream_decoder", "entry_type", "request_type", "key_prefix"])]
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
        "start_snap", "entry_type", "request_type", "key_prefix"])]
    verify: bool,
}

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    List,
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

    pub(super) fn wal_dir(&self) -> PathBuf {
        let below = || self.data_dir.clone().unwrap_or_default().join("member/wal");
        self.wal_dir.clone().unwrap_or_else(below)
    }

    /// The path that was given in place of a directory, if it is a file.
    pub(super) fn segment(&self) -> Option<&PathBuf> {
        let given = self.wal_dir.as_ref().or(self.data_dir.as_ref());
        given.filter(|path| {
            path.is_file() || (path.extension() == Some("wal".as_ref()) && !path.exists())
        })
    }

    pub(super) fn mode(&self) -> Mode {
        if self.raw {
            Mode::Raw
        } else if self.verify {
            Mode::Verify
        } else if self.stat {
            Mode::Stat
        } else if self.json {
            Mode::Json
        } else {
            Mode::List
        }
    }
}

#[cfg(test)]
mod tests;
