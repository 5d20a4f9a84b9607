//! Keeps a promoted standby from returning to its old cluster through a stale `--wal-dir`.
use varve_raftnode::membership::Cluster;
use varve_state::data_dir::unusable;
use varve_state::database::Database;
use varve_state::{Promoted, StartError};

use super::Repair;
use super::stored::StoredState;
use crate::member::history::Depth;

/// Whether the data was replaced since the promotion. The receipt outlives the database that it describes.
fn is_replaced(promoted: &Promoted, members: &Cluster) -> bool {
    let id = promoted.member_id;
    members.members().next().is_some() && members.member(id).is_none() && !members.is_removed(id)
}

impl Repair<'_> {
    /// Fails if the WAL is another cluster's. Replaying it, or repairing from its peers, would undo the promotion.
    pub(super) fn check_promoted_wal(&self, database: &Database) -> Result<(), StartError> {
        let Some(promoted) = Promoted::of(&self.fs, &self.dir.root)? else {
            return Ok(());
        };
        let metadata = self.scan(Depth::Beginning)?.metadata;
        let Some(other) = metadata.filter(|wal| wal.cluster_id != promoted.cluster_id) else {
            return Ok(());
        };
        let members = StoredState::read(database, false)?.members;
        if members.is_some_and(|members| is_replaced(&promoted, &members)) {
            return Ok(());
        }
        Err(StartError::Other(format!(
            "the database was promoted to cluster {:x}, but the WAL in {} belongs to cluster {:x}; set --wal-dir to the \
             directory that the promoted member has used, or to an empty one if it has never run. If you discarded the \
             promoted database on purpose, delete {}",
            promoted.cluster_id,
            self.dir.wal.display(),
            other.cluster_id,
            Promoted::receipt_path(&self.dir.root).display()
        )))
    }

    /// Deletes the receipt once the member runs in another cluster, where it would block later repairs.
    pub(crate) fn remove_stale_receipt(&self, members: &Cluster) {
        let path = Promoted::receipt_path(&self.dir.root);
        let removed = Promoted::of(&self.fs, &self.dir.root).and_then(|promoted| {
            if promoted.is_some_and(|promoted| is_replaced(&promoted, members)) {
                self.fs.remove_file(&path).map_err(unusable(&path))?;
                tracing::info!(path = %path.display(), "deleted the promotion receipt of a replaced database");
            }
            Ok(())
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "failed to remove a stale promotion receipt");
        }
    }
}
