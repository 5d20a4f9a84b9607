//! Founds a cluster with the data of an embedded database.
use std::path::Path;
use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::Db;
use varve_state::database::Database;
use varve_state::{Changes, Identity, MemberPlace, StartError, create_on_engine};

use super::builder::ServerBuilder;
use super::server::Server;
use crate::config::{Config, EngineKind};
use crate::start::Storage;
use crate::start::bootstrap::engine_options;

impl ServerBuilder {
    /// Like [`start`](Self::start), but first creates the data directory with a copy of the `varve_mvcc::Db` at `path`.
    /// The member is the only one of a new cluster, which others can [`join`](Self::join).
    ///
    /// The copy has the keys, their revisions and their history. A TTL becomes a lease for the remaining time. The `Db`
    /// must be closed, and its files do not change.
    ///
    /// # Errors
    /// The data directory is not empty: call this once, and restart the member with [`start`](Self::start). A copy that
    /// fails or is interrupted leaves no member behind, and can be repeated.
    pub fn start_from_db(self, path: impl AsRef<Path>) -> Result<Server, StartError> {
        let path = path.as_ref();
        // The member's ID depends on its peer port.
        let bound = self.bind()?;
        create_member(bound.settings.storage(), &bound.config, path).map_err(|cause| {
            StartError::Other(format!("failed to start from {}: {cause}", path.display()))
        })?;
        bound.start()
    }
}

fn create_member(storage: Storage, config: &Config, db: &Path) -> Result<(), StartError> {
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
    let fs = &storage.fs;
    let place = MemberPlace::new(config.data_dir.clone(), config.wal_dir.as_deref());
    place.check_is_empty(fs).map_err(|cause| {
        StartError::Other(format!("{cause}; to restart a member, call start()"))
    })?;
    let mut options = engine_options(config);
    options.custom = storage.custom_engine;
    // The conversion is staged too, so that its failure leaves no member on the wrong engine.
    create_on_engine(fs, &place, &identity, Changes::default(), |snap, file| {
        let wanted = Database::find(fs, snap, config.engine, options)?;
        let options = BtreeOptions {
            mmap: false,
            ..BtreeOptions::default()
        };
        let engine: Arc<dyn Engine> = Arc::new(BtreeEngine::open(fs.clone(), file, options)?);
        Db::copy_for_server(db, &engine)?;
        drop(engine);
        if wanted.kind == EngineKind::Btree {
            return Ok(None);
        }
        let copy = Database {
            kind: EngineKind::Btree,
            ..wanted.clone()
        };
        copy.convert(wanted.kind, &mut |_| ())?;
        Ok(Some(wanted))
    })
}
