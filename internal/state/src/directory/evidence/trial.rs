//! Opens the files as a start would, without changing them. This finds the failures of a start with default flags.
use std::sync::Arc;

use varve_backend::{Engine, MemoryEngine};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;
use varve_raftnode::Bootstrapped;
use varve_vfs::DynFs;
use varve_wal::{RecordKind, Wal};

use super::contents::{Contents, decide, refuse_removed};
use super::examination::Examination;
use super::files::Files;
use super::wal_scan::follow;
use crate::apply::compat::may_serve_v2;
use crate::apply::stored_cluster::Rows;
use crate::apply::v2::version_in;
use crate::database::{Database, consistent_index};
use crate::directory::layout::{DataDir, unusable};
use crate::error::StartError;
use crate::stored_log::{membership_records, open_wal, open_wal_outline, v2_store};
use crate::stored_release::{StoredRelease, release_for};

impl Files {
    /// Call this if `found` has no [problem](super::Local::problem).
    pub fn trial_start(&self, found: &Examination) -> Result<(), StartError> {
        let Self { fs, dir, .. } = &self.dry_run()?;
        dir.identify(&self.fs)?;
        let database = Database {
            fs: fs.clone(),
            ..found.database.clone()
        };
        let own = database.inspect()?;
        let own = own.unwrap_or_else(|| Arc::new(MemoryEngine::new()));
        let mut boot = open_wal_outline(fs, dir, &database, &*own, self.brief_wal_options())?;
        let (mut engine, received): (&dyn Engine, _) =
            (&*own, dir.received_db(boot.snapshot_index));
        let newer;
        if consistent_index(engine)? < boot.snapshot_index {
            if !fs.exists(&received).map_err(unusable(&received))? {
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

        let mut rows = Rows::of_snapshot(&*engine.snapshot()?)?;
        (rows.cluster.cluster_id, rows.cluster.local_id) = (boot.cluster_id, boot.node_id);
        let records = membership_records((fs, dir), &boot, rows, &v2_store(&boot)?, applied)?;
        let release = StoredRelease::read(engine)?;
        let default_release = |boot: &Bootstrapped| {
            let version = release.version(boot);
            version.map(|version| version.map(release_for).unwrap_or_default())
        };
        let is_before_36 = |chosen| may_serve_v2(records.members(&chosen).version());
        // The outline has no requests, and only an upgrade from 3.5 is worth the memory for them.
        if records.resolve().is_some_and(is_before_36)
            && (!default_release(&boot)?.has_v2_api() || logs_upgrade((fs, dir), applied)?)
        {
            boot = open_wal(fs, dir, &database, &*own, self.brief_wal_options())?;
        }
        let (_, membership) = decide(Contents {
            records,
            release: &release,
            boot: &boot,
            compat: default_release(&boot)?,
            is_forced: false,
            gives_up_v2_keys: false,
        })?;

        let members = follow(
            membership.cluster,
            &found.scan.changes,
            applied..found.commit,
        );
        // The removal of the last voter is rejected.
        if members.voters().next().is_some() {
            refuse_removed(&members)?;
        }
        Ok(())
    }
}

/// Whether an entry after `applied` sets a cluster version that has no v2 API.
fn logs_upgrade(
    (fs, dir): (&DynFs, &DataDir),
    applied: u64,
) -> Result<bool, varve_raftnode::Error> {
    for record in Wal::open_all_read_only(fs, &dir.wal)?.records()? {
        let record = match record {
            Err(error) if error.is_repairable() => break,
            record => record?,
        };
        if record.kind == RecordKind::Entry
            && let Ok(entry) = Entry::decode(record.data)
            && entry.index > applied
            && version_in(&entry).is_some_and(|version| !release_for(version).has_v2_api())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
