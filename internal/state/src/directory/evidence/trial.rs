//! Opens the files as a start would, without changing them. This finds the failures that no flag can avoid.
use std::sync::Arc;

use varve_backend::{Engine, MemoryEngine};
use varve_mvcc::schema;

use super::examination::Examination;
use super::files::Files;
use super::wal_scan::follow;
use crate::apply::compat::check_cluster_version;
use crate::apply::downgrade::Downgrade;
use crate::apply::stored_cluster::Rows;
use crate::compat_version::CompatVersion;
use crate::database::{Database, consistent_index};
use crate::error::StartError;
use crate::stored_log::{membership_records, open_wal_outline, v2_store};

impl Files {
    /// Call this if `found` has no [problem](super::Local::problem).
    pub fn trial_start(&self, found: &Examination) -> Result<(), StartError> {
        let Self { fs, dir, .. } = &self.dry_run()?;
        if fs.exists(&dir.proxy()).unwrap_or(false) {
            let path = dir.root.clone();
            return Err(StartError::ProxyDir { path });
        }
        let database = Database {
            fs: fs.clone(),
            ..found.database.clone()
        };
        let own = database.inspect()?;
        let own = own.unwrap_or_else(|| Arc::new(MemoryEngine::new()));
        let boot = open_wal_outline(fs, dir, &database, &*own, self.brief_wal_options())?;
        let (mut engine, received): (&dyn Engine, _) =
            (&*own, dir.received_db(boot.snapshot_index));
        let newer;
        if consistent_index(engine)? < boot.snapshot_index {
            if !fs.exists(&received).unwrap_or(true) {
                return Err(StartError::DatabaseBehind {
                    path: database.path(),
                    what: "the database is older than the Raft snapshot".to_owned(),
                });
            }
            newer = database.open_read_only(&received)?;
            engine = &newer;
        }
        let applied = consistent_index(engine)?.max(boot.snapshot_index);
        database.check_unused_file(&*own, applied.max(boot.last_index()))?;

        let snapshot = engine.snapshot()?;
        let mut rows = Rows::of_snapshot(&*snapshot)?;
        (rows.cluster.cluster_id, rows.cluster.local_id) = (boot.cluster_id, boot.node_id);
        if let Some(version) = rows.cluster.version() {
            let other = |error: &dyn std::fmt::Display| StartError::Other(error.to_string());
            let downgrade = snapshot.get(schema::CLUSTER, b"downgrade")?;
            let downgrade = downgrade.map_or(Ok(Downgrade::default()), |json| {
                serde_json::from_slice(&json)
            });
            let [.., newest] = CompatVersion::ALL;
            check_cluster_version(newest, version, &downgrade.map_err(|error| other(&error))?)
                .map_err(|error| other(&error))?;
        }
        let records = membership_records((fs, dir), &boot, rows, &v2_store(&boot)?, applied)?;
        let chosen = records.resolve().ok_or_else(|| records.mismatch())?;
        let members = records.into_membership(&chosen).cluster;
        let members = follow(members, &found.scan.changes, applied..found.commit);
        // The removal of the last voter is rejected.
        if members.is_removed(boot.node_id) && members.voters().next().is_some() {
            let what = "the member has been permanently removed from the cluster";
            return Err(StartError::Other(what.to_owned()));
        }
        Ok(())
    }
}
