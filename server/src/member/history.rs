//! What a running member reports about its log, so that a peer can compare the two by content.
use varve_archive::Position;
use varve_raftnode::Node;
use varve_raftnode::membership::{Cluster, member_id};
use varve_state::evidence::{Depth, LogScan};
use varve_state::layout::DataDir;
use varve_state::recover::Provenance;
use varve_vfs::DynFs;

use crate::peers::routes::History;

pub(crate) fn token_hash(token: &str) -> u64 {
    member_id(&[], token, None)
}

/// A running member's response to a member whose log is committed up to `commit`. Reads the WAL.
///
/// Also returns the complete anchor, which is only for a member: its fingerprint may test a guess of a password.
pub(crate) fn report(
    (fs, dir): (&DynFs, &DataDir),
    (node, revision): (&Node, i64),
    (cluster, token): (impl FnOnce() -> Cluster, &str),
    commit: u64,
    is_current: bool,
) -> Result<(History, Option<Position>), varve_wal::Error> {
    // Past the durable index, the WAL can still hold entries that were replaced.
    let committed = node.published().durable().get();
    // In this order, the membership has every change up to the index.
    let (applied, cluster) = (node.published().applied().get(), cluster());
    let is_voter = cluster.voters().any(|voter| voter.id == cluster.local_id);
    let is_one_of_two = is_voter && cluster.voters().count() == 2;
    let depth = if commit == 0 && !is_one_of_two {
        Depth::Beginning
    } else {
        Depth::Fingerprints
    };
    let scan = LogScan::read(fs, &dir.wal, depth)?;
    let last_index = scan.last_index().max(committed);
    let index = commit.min(committed);
    let history = History {
        anchor: scan.public_at(index),
        committed,
        last_index,
        last_term: scan.at(last_index).map_or(0, |last| last.term),
        origin: scan.origin(),
        is_current,
        token: token_hash(token),
        members: cluster.members().cloned().collect(),
        removed: cluster.removed().collect(),
        is_one_of_two: is_one_of_two && !scan.may_bypass(cluster.local_id, applied),
        terms: if is_one_of_two {
            scan.terms()
        } else {
            Vec::new()
        },
        revision,
        provenance: Provenance::read(fs, dir, cluster.cluster_id),
    };
    Ok((history, scan.at(index)))
}
