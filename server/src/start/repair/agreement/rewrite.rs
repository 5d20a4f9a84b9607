//! Turns an unserved member's files into another result of the same restore.
//!
//! The results differ in three places: the revision of the database's last row and of its compaction, the cluster ID in
//! the WAL, and `member/recovered`. No key changes, and nothing is copied.
//!
//! # Failure model
//! The journal records the adoption first. Each place is then replaced atomically, and a start that finds the record
//! repeats all three steps before it does anything else.
use std::io::{self, ErrorKind::NotFound};

use bytes::Bytes;
use varve_backend::{Batch, Engine};
use varve_machine::StartError;
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_state::evidence::{Adoption, Examination, LogScan};
use varve_state::layout::unusable;
use varve_state::recover::Provenance;
use varve_state::side_file::SideFile;
use varve_vfs::parent_dir;
use varve_wal::outline::Outline;
use varve_wal::{SegmentName, Wal, WalOptions};

use crate::start::repair::Repair;

/// The directory for the new WAL. It is inside the old one, which may be a volume of its own.
const STAGED_WAL: &str = "tmp.adopt";

impl Repair<'_> {
    /// Returns false, and changes nothing, if the database has neither of the two revisions.
    pub(super) fn adopt(
        &self,
        found: &mut Examination,
        adoption: Adoption,
    ) -> Result<bool, StartError> {
        // Its lock keeps other processes out until the end.
        let engine = found.database.open()?;
        let Some(batch) = move_revision(&*engine, adoption)? else {
            return Ok(false);
        };
        found.journal.adopting = Some(adoption);
        self.save(&found.journal)?;
        if let Some(path) = found.database.index_file()? {
            match self.fs.remove_file(&path) {
                Err(error) if error.kind() != NotFound => Err(error),
                _ => self.fs.sync_dir(&parent_dir(&path)),
            }
            .map_err(unusable(&path))?;
        }
        engine.commit(&batch)?;
        self.replace_wal(&found.scan, adoption.cluster_id)?;
        self.update_provenance(adoption)?;
        found.journal.adopting = None;
        self.save(&found.journal)?;
        engine.prepare_reopening();
        tracing::info!(
            cluster_id = %format_args!("{:x}", adoption.cluster_id),
            revision = adoption.revision,
            "adopted the cluster ID and the revision of a member that was restored from the same data"
        );
        Ok(true)
    }

    fn replace_wal(&self, scan: &LogScan, cluster_id: u64) -> Result<(), StartError> {
        let (fs, wal) = (&self.fs, &self.dir.wal);
        let staged = wal.join(STAGED_WAL);
        if fs.exists(&staged).map_err(unusable(&staged))? {
            fs.remove_dir_all(&staged).map_err(unusable(&staged))?;
        }
        let write = || {
            let old = Outline::beginning(fs, wal)?;
            let metadata = Metadata {
                cluster_id,
                ..old.metadata
            };
            let options = WalOptions {
                prefill: false,
                inline_pipeline: true,
                ..WalOptions::default()
            };
            let mut new = Wal::create(fs, &staged, &metadata.encode_to_vec(), options)?;
            new.save(Some(&scan.hard_state), &scan.changes, true)?;
            for snapshot in old.snapshots.iter().filter(|it| it.index > 0) {
                new.save_snapshot(snapshot)?;
            }
            new.close()
        };
        write().map_err(varve_raftnode::Error::from)?;
        let install = || {
            // Later segments hold only the terms of failed campaigns.
            let names = fs.read_dir(wal)?;
            let mut old: Vec<_> = names
                .iter()
                .filter_map(|it| SegmentName::parse(it))
                .collect();
            old.sort_unstable();
            while let Some(last) = old.pop_if(|last| *last != SegmentName::FIRST) {
                fs.remove_file(&last.path_in(wal))?;
                fs.sync_dir(wal)?;
            }
            let first = SegmentName::FIRST;
            fs.rename(&first.path_in(&staged), &first.path_in(wal))?;
            fs.sync_dir(wal)?;
            fs.remove_dir_all(&staged)?;
            fs.sync_dir(wal)
        };
        install().map_err(unusable(wal))
    }

    fn update_provenance(&self, adoption: Adoption) -> Result<(), StartError> {
        type Record = serde_json::Map<String, serde_json::Value>;
        let record = SideFile::PROVENANCE.read::<Record>(&self.fs, &self.dir)?;
        let Some(mut record) = record.found() else {
            return Ok(());
        };
        record.insert("cluster_id".to_owned(), adoption.cluster_id.into());
        record.insert("revision".to_owned(), adoption.revision.into());
        SideFile::PROVENANCE.write(&self.fs, &self.dir, &record)?;
        // That only logs a failure, but late members depend on the record.
        if Provenance::read(&self.fs, &self.dir, adoption.cluster_id).is_none() {
            let cause = "failed to update the record of the restore; check that the volume is writable and has free space";
            return Err(unusable(&self.dir.member())(io::Error::other(cause)));
        }
        Ok(())
    }
}

/// The changes that give the database the adopted revision, or `None` if it is not compacted at either one.
fn move_revision(engine: &dyn Engine, adoption: Adoption) -> Result<Option<Batch>, StartError> {
    let [old, new] = [adoption.old_revision, adoption.revision]
        .map(|revision| RowKey::put(Revision::new(revision, 0)).encode());
    let (snapshot, mut batch) = (engine.snapshot()?, Batch::new());
    let scheduled = snapshot.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    if !scheduled.is_some_and(|row| row == old || row == new) {
        return Ok(None);
    }
    // A member that has run may have finished the compaction.
    for key in [
        schema::META_SCHEDULED_COMPACT,
        schema::META_FINISHED_COMPACT,
    ] {
        if snapshot.get(schema::META, key.as_bytes())?.as_ref() == Some(&old) {
            batch.put(
                schema::META,
                Bytes::from_static(key.as_bytes()),
                new.clone(),
            );
        }
    }
    if let Some(value) = snapshot.get(schema::KEY, &old)? {
        batch.delete(schema::KEY, old);
        batch.put(schema::KEY, new, Bytes::copy_from_slice(&value));
    }
    Ok(Some(batch))
}

#[cfg(test)]
mod tests;
