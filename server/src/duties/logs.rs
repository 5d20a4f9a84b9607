//! Compares a running member's log with a peer's.
use std::path::Path;
use std::time::Duration;

use varve_machine::StartError;
use varve_raftnode::membership::Member;
use varve_state::evidence::{Depth, LogScan, Overlap};
use varve_vfs::DynFs;

use crate::member::core::Core;
use crate::peers::client::{PeerClient, PeerError};
use crate::peers::routes::{self, History, HistoryRequest};
use crate::runtime::spawn_blocking;

/// Covers a read of the peer's WAL.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The peer's log up to this member's commit index. Returns `None` if the peer is etcd.
pub(super) async fn history(
    client: &PeerClient,
    cluster_id: u64,
    peer: &Member,
    commit: u64,
) -> Result<Option<History>, PeerError> {
    let request = routes::request(routes::HISTORY, cluster_id, &HistoryRequest { commit });
    client.call_member(peer, request, TIMEOUT).await
}

pub(super) async fn scan(fs: &DynFs, wal: &Path) -> Result<LogScan, StartError> {
    let (fs, wal) = (fs.clone(), wal.to_owned());
    let scan = spawn_blocking(move || LogScan::read(&fs, &wal, Depth::Fingerprints)).await;
    let scan = scan.map_err(|error| StartError::Other(error.to_string()))?;
    Ok(scan.map_err(varve_raftnode::Error::from)?)
}

/// Compares the last entry that both members have committed. Returns `None` if either log cannot be read.
pub(super) async fn compare(core: &Core, peer: &Member) -> Option<(Overlap, History)> {
    let (commit, (fs, dir)) = (core.node().published().durable().get(), core.files());
    let theirs = history(core.peer_client(), core.header().cluster_id, peer, commit);
    let theirs = theirs.await.ok()??;
    let overlap = match theirs.anchor {
        Some(anchor) => scan(fs, &dir.wal).await.ok()?.compare(anchor),
        None => Overlap::None,
    };
    Some((overlap, theirs))
}

/// Whether the peer has committed another entry than this member's oldest request. Returns `None` if either log cannot be read.
///
/// A second bootstrap repeats the IDs, the terms and the indexes, so Raft can append the same entries to both logs.
pub(super) async fn began_differently(core: &Core, peer: &Member) -> Option<bool> {
    let (commit, (fs, dir)) = (core.node().published().durable().get(), core.files());
    let scan = scan(fs, &dir.wal).await.ok()?;
    let mut committed = (scan.first_index()?..=commit).filter_map(|index| scan.at(index));
    let oldest = committed.find(|position| position.has_fingerprint())?;
    let theirs = history(
        core.peer_client(),
        core.header().cluster_id,
        peer,
        oldest.index,
    );
    let anchor = theirs.await.ok()?.and_then(|theirs| theirs.anchor);
    Some(anchor.is_some_and(|anchor| scan.compare(anchor) == Overlap::Different))
}
