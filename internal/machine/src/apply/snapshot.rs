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
use varve_mvcc::schema;
use varve_mvcc::store::StoreExport;
use varve_proto::raftpb::{ConfChangeSingle, ConfChangeType, ConfState, Snapshot};
use varve_raftnode::{Fatal, PendingExport};
use varve_v2store::Store as V2Store;

use super::compat;
use super::conf_change::{conf_state, sorted};
use super::downgrade::Downgrade;
use super::reconcile::Records;
use super::state::Applier;
use super::stored_cluster::Rows;
use super::stored_versions::Storage;
use super::v2_store::has_user_data;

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
    /// 3.5, membership and version alone otherwise. Keys stay as long as the cluster can have a member that serves them.
    pub(super) fn v2_json(&self) -> Result<Bytes, Fatal> {
        let cluster = self.parts.cluster.read();
        let is_live = compat::v2_store_is_live(self.local.compat)
            || compat::may_serve_v2(cluster.version()) && has_user_data(&self.parts.v2.read());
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
    pub(super) fn export_state(&mut self) -> Result<PendingExport, Fatal> {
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
        Ok(PendingExport::new(data, move || {
            let bytes = export.image.len();
            tracing::info!(
                index,
                bytes,
                "exporting a database snapshot for a lagging member"
            );
            (bytes, Box::new(Image(export.image)))
        }))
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
        let previous = self.parts.cluster.read().clone();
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
        let rows = Rows::of_store(store, previous.cluster_id, previous.local_id)?;
        if data.is_none() {
            rows.cluster.complete_v2(&mut self.parts.v2.write())?;
        }
        let records = Records::new(rows, &snapshot.metadata, &self.parts.v2.read(), &[])?;
        let received = sorted(snapshot.metadata.conf_state.clone());
        // This member may have proven a configuration that the leader's rows contradict.
        let is_known = received.voters == conf_state(&previous).voters;
        let resolved = records
            .resolve()
            .or_else(|| is_known.then(|| received.clone()));
        let Some(resolved) = resolved.filter(|state| state.voters == received.voters) else {
            return Err(format!(
                "in the leader's snapshot, {}; upgrade or repair the leader, and start this member again",
                records.mismatch()
            )
            .into());
        };
        self.learner_corrections = learner_changes(&received, &resolved);
        self.parts.observer.raft_configured(&received);
        let membership = records.into_membership(&resolved);
        let cluster = &membership.cluster;
        let view = store.backend().view();
        if let Some(version) = cluster.version() {
            let downgrade = Downgrade::load(&view)?;
            compat::check_cluster_version(self.local.compat, version, &downgrade)?;
        }
        self.parts.storage = Storage::of(&view, self.local.compat, cluster.version())?;
        self.adopt(membership);
        Ok(())
    }
}

fn learner_changes(from: &ConfState, to: &ConfState) -> Vec<ConfChangeSingle> {
    let mut changes = Vec::new();
    for (with, without, kind) in [
        (from, to, ConfChangeType::ConfChangeRemoveNode),
        (to, from, ConfChangeType::ConfChangeAddLearnerNode),
    ] {
        let ids = with
            .learners
            .iter()
            .filter(|id| !without.learners.contains(id));
        changes.extend(ids.map(|&node_id| ConfChangeSingle {
            r#type: kind.into(),
            node_id,
        }));
    }
    changes
}
