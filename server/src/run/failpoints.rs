//! Lets etcd's robustness suite control Varve's failpoints through gofail's environment variables and HTTP API.
//!
//! The failpoints are `fail::fail_point!` calls in the storage, Raft and watch code. See `docs/robustness.md`.
//!
//! As with gofail, `GOFAIL_FAILPOINTS='NAME=TERM;NAME=TERM'` enables failpoints at startup, and
//! `GOFAIL_HTTP=127.0.0.1:PORT` serves `GET /`, `GET /NAME`, `GET /NAME/count`, `PUT /NAME`, `PUT /failpoints` and
//! `DELETE /NAME`. A term is `panic`, which aborts the process, `sleep(100)` in milliseconds, or `sleep("1s")`.
//! gofail's other actions and its modifiers are rejected.
//!
//! `GET /` lists the failpoints. They have etcd's names and mark the equivalent steps, of which these differ most:
//!
//! | Failpoint | Step in Varve |
//! |---|---|
//! | `raftBeforeLeaderSend` | The leader sends messages, concurrently with its own WAL write |
//! | `beforeWritebackBuf`, `afterWritebackBuf` | Making a write transaction visible to readers |
//! | `beforeStartDBTxn`, `afterStartDBTxn` | Freezing the open batch and starting the next one |
//! | `beforeCommit`, `afterCommit` | Committing frozen batches to the engine |
//! | `compactBeforeCommitBatch`, `compactAfterCommitBatch` | Adding one compaction step's deletions to the open batch |
//! | `defragBeforeRename` | `btree`: pages have moved, and the file is not yet truncated. `lsm`: new files are written but not yet in the manifest, or there was nothing to rewrite. |
//!
//! `compactAfterCommitScheduledCompact` and `raftAfterWALRelease` have no equivalent: Varve has no dedicated commit for
//! accepting a compaction, and releases no WAL as part of receiving a snapshot.
//!
//! The term `return` enables a seeded bug. `seededEarlyAck` acknowledges writes while their WAL records are still in
//! memory, and `seededDroppedEvent` omits every tenth revision from watches.
mod http;
mod registry;
mod setting;

use std::env;
use std::net::TcpListener;

use registry::Registry;

/// Applies `GOFAIL_FAILPOINTS`, and serves the HTTP API if `GOFAIL_HTTP` is set.
pub(super) fn start() -> Result<(), String> {
    let mut registry = Registry::default();
    let settings = setting::parse_list(&env::var("GOFAIL_FAILPOINTS").unwrap_or_default())
        .map_err(|error| format!("failed to parse GOFAIL_FAILPOINTS: {error}"))?;
    registry.enable(settings)?;
    let address = env::var("GOFAIL_HTTP").unwrap_or_default();
    if address.is_empty() {
        return Ok(());
    }
    TcpListener::bind(&address)
        .and_then(|listener| http::spawn(listener, registry))
        .map_err(|error| format!("failed to serve failpoints on {address}: {error}"))
}

/// The entry point of the fuzz target.
#[cfg(feature = "fuzzing")]
pub fn fuzz_settings(text: &str) {
    for setting in setting::parse_list(text).unwrap_or_default() {
        let written = format!("{}={}", setting.name, setting.term);
        assert_eq!(setting::parse_list(&written), Ok(vec![setting]));
    }
}
