//! The whole state on its way to and from other members.
//!
//! Runs on the apply thread. Source: etcd `server/etcdserver/{server,snapshot_merge}.go`.
//!
//! # Failure model
//! Receiving: the database takes the place of the old one by a rename before anything in memory changes;
//! a crash before it leaves the received file for the next start (`bootstrap`), one after it the new
//! database. An error leaves the member stopped, never half restored.
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use varve_backend::Export;
use varve_mvcc::{StoreExport, schema};
use varve_proto::raftpb::Snapshot;
use varve_raftnode::membership::Cluster;
use varve_raftnode::{Fatal, StateExport};
use varve_v2store::Store as V2Store;

use super::compat;
use super::downgrade::Downgrade;
use super::state::Applier;
use super::stored_cluster;
use super::stored_versions::Storage;

/// An image as the transport reads it.
#[expect(missing_debug_implementations, reason = "`Export` is not `Debug`")]
pub struct Image(pub Box<dyn Export>);

impl Read for Image {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf).map_err(io::Error::other)
    }
}

impl Applier {
    /// The v2 store's JSON that a snapshot carries: the live tree for a member that stands in for etcd
    /// 3.5, membership and version alone otherwise.
    pub(super) fn v2_json(&self) -> Result<Bytes, Fatal> {
        let cluster = self.parts.cluster.read();
        let is_live = compat::v2_store_is_live(self.parts.compat);
        let json = if is_live && !self.parts.seeded.leaves_out_v2_keys() {
            cluster.complete_v2(&mut self.parts.v2.write())?;
            self.parts.v2.read().to_json()
        } else {
            let mut fresh = V2Store::new();
            cluster.complete_v2(&mut fresh)?;
            fresh.to_json()
        };
        Ok(Bytes::from(json))
    }

    /// The state at the last applied entry.
    pub(super) fn export_state(&mut self) -> Result<StateExport, Fatal> {
        let data = self.v2_json()?;
        let export = if self.parts.seeded.sends_before_commit() {
            StoreExport {
                image: self.parts.store.backend().export()?,
                revision: self.parts.store.revision(),
                consistent_index: Some(self.applied),
                term: None,
            }
        } else {
            self.parts.store.export()?
        };
        let index = export.consistent_index.unwrap_or_default();
        if index != self.applied {
            return Err(format!(
                "the database is at raft index {index}, but the applied index is {}",
                self.applied
            )
            .into());
        }
        tracing::info!(
            index,
            bytes = export.image.len(),
            "exporting a database snapshot for a lagging member"
        );
        Ok(StateExport {
            data,
            len: export.image.len(),
            reader: Box::new(Image(export.image)),
        })
    }

    /// Takes over a received database.
    pub(super) fn restore_state(
        &mut self,
        snapshot: &Snapshot,
        received: &Path,
    ) -> Result<(), Fatal> {
        let (index, term) = (snapshot.metadata.index, snapshot.metadata.term);
        tracing::info!(
            current_applied_index = self.applied,
            incoming_leader_snapshot_index = index,
            incoming_leader_snapshot_term = term,
            "applying snapshot"
        );
        #[cfg(feature = "failpoints")]
        fail::fail_point!("applyBeforeOpenSnapshot");
        let engine = self.parts.database.receive(received)?;
        self.parts.store.restore(engine)?;
        self.parts.database.discard_replaced();
        let backend = self.parts.store.backend();
        let view = backend.view();
        let stored = schema::consistent_index(&view)?.unwrap_or_default();
        if stored < index {
            // The next start must not look for the received file again.
            let mut txn = self.parts.store.write();
            txn.set_applied(index, term);
            txn.end();
            backend.force_commit()?;
        }
        self.parts.alarms.reload(&view)?;
        self.parts.auth.reload(&view)?;
        drop(view);
        self.restore_cluster(snapshot)?;
        self.parts.durable_index = index.max(stored);
        self.applied = index;
        tracing::info!(index, term, "applied snapshot");
        Ok(())
    }

    fn restore_cluster(&mut self, snapshot: &Snapshot) -> Result<(), Fatal> {
        let (cluster_id, local_id, max_learners) = {
            let cluster = self.parts.cluster.read();
            (cluster.cluster_id, cluster.local_id, cluster.max_learners)
        };
        let data = snapshot.data.as_ref().filter(|data| !data.is_empty());
        {
            let mut v2 = self.parts.v2.write();
            match data {
                // Those who watch it go on with the new state.
                Some(json) => v2.recover(json)?,
                None => *v2 = V2Store::new(),
            }
        }
        let store = &self.parts.store;
        let stored = stored_cluster::load(store, cluster_id, local_id)?;
        self.parts.v2_is_authority = stored.is_none();
        let mut cluster = match stored {
            Some(cluster) => cluster,
            None if data.is_some() => {
                Cluster::from_v2(&self.parts.v2.read(), cluster_id, local_id)?
            }
            None => stored_cluster::read(store, cluster_id, local_id)?,
        };
        cluster.max_learners = max_learners;
        let view = store.backend().view();
        if let Some(version) = cluster.version() {
            let downgrade = Downgrade::load(&view)?;
            compat::check_cluster_version(self.parts.compat, version, &downgrade)?;
        }
        self.parts.storage = Storage::of(&view, self.parts.compat, cluster.version())?;
        self.snapshot_wanted = self.parts.storage == Storage::Ahead;
        self.log_cluster = cluster.clone();
        self.parts.observer.membership_changed(&cluster);
        *self.parts.cluster.write() = cluster;
        self.set_checkpoint_persistence();
        Ok(())
    }
}
