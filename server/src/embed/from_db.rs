//! Founds a cluster with the data of an embedded database.
mod directory;

use std::path::Path;
use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::StartError;
use varve_mvcc::Db;
use varve_state::database::Database;
use varve_state::evidence::Files;
use varve_state::layout::DB;
use varve_state::{Identity, MemberPlace, create_on_engine};

use super::builder::ServerBuilder;
use super::server::Server;
use crate::config::{Config, EngineKind};
use crate::start::repair::Repair;

impl ServerBuilder {
    /// Like [`start`](Self::start), but first creates the data directory with a copy of the `varve_mvcc::Db` at `path`.
    /// The member is the only one of a new cluster, which others can [`join`](Self::join).
    ///
    /// The copy has the keys, their revisions and their history. A TTL becomes a lease for the remaining time. The `Db`
    /// must be closed, and its files do not change.
    ///
    /// # Errors
    /// The data directory already has a member: call this once, and restart the member with [`start`](Self::start). If the
    /// copy or the start fails, no member is left behind, and the call can be repeated.
    pub fn start_from_db(self, path: impl AsRef<Path>) -> Result<Server, StartError> {
        let path = path.as_ref();
        // The member's ID depends on its peer port.
        let bound = self.bind()?;
        // This keeps a temporary directory until the member has been discarded.
        let settings = bound.settings.clone();
        let files = Repair::new(&bound.config, &settings.storage()).files;
        create_member(&files, &bound.config, path).map_err(|cause| {
            StartError::Other(format!("failed to start from {}: {cause}", path.display()))
        })?;
        // The application may continue with its `Db`, which would outdate the copy.
        bound
            .start()
            .map_err(|error| match directory::discard(&files) {
                Ok(()) => error,
                Err(cause) => StartError::Other(format!(
                    "{error}; also failed to delete the new member in {}: {cause}",
                    files.dir.root.display()
                )),
            })
    }
}

fn create_member(files: &Files, config: &Config, db: &Path) -> Result<(), StartError> {
    // Other initial members would share the cluster's ID, but not its data.
    if config.initial_cluster.len() != 1
        || !config.initial_cluster_is_new
        || config.discovery.is_some()
        || config.join.is_some()
    {
        return Err(StartError::Other(
            "the member must be the only one of a new cluster; let the others join it afterwards"
                .to_owned(),
        ));
    }
    let (name, cluster) = (&config.name, &config.initial_cluster);
    let identity = cluster
        .verify(name, &config.initial_advertise_peer_urls)
        .and_then(|()| Identity::new(name, cluster, &config.initial_cluster_token))
        .map_err(StartError::Other)?;
    directory::prepare(files, db)?;
    // The start moves the WAL to `--wal-dir`, which may be a mount point and so cannot be staged.
    let (fs, place) = (&files.fs, MemberPlace::new(config.data_dir.clone(), None));
    // The conversion is staged too, so that its failure leaves no member on the wrong engine.
    create_on_engine(fs, &place, &identity, |snap| {
        let wanted = Database::find(fs, snap, config.engine, files.options.clone())?;
        let options = BtreeOptions {
            mmap: false,
            ..BtreeOptions::default()
        };
        let engine: Arc<dyn Engine> = Arc::new(BtreeEngine::open_unverified(
            fs.clone(),
            snap.join(DB),
            options,
        )?);
        Db::copy_for_server(db, &engine)?;
        drop(engine);
        if wanted.kind == EngineKind::Btree {
            return Ok(wanted);
        }
        let copy = Database {
            kind: EngineKind::Btree,
            ..wanted.clone()
        };
        copy.convert(wanted.kind, &mut |_| ())?;
        Ok(wanted)
    })
}
