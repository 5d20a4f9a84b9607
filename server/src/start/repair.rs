//! Automatic recovery at startup (`docs/adr/0019-fault-tolerance.md`).
//!
//! It has three steps, which the server, `varve preflight` and the simulator share:
//!
//! 1. Collect evidence without writing: `case` and `stored` from the files, `survey` from the peers.
//! 2. `decide` on a plan.
//! 3. `execute` it. The `journal` records each irreversible step first, so that the next start can finish it.
//!
//! A running member only records what it found. The next start verifies that finding before it acts on it.
mod case;
mod cross_check;
mod decide;
mod donor_check;
mod evidence;
mod execute;
mod explain;
mod grants;
mod identity;
mod image;
mod install;
mod journal;
mod network;
mod partner;
mod quarantine;
mod restored_wal;
mod sources;
mod startup;
mod stored;
pub(crate) mod survey;
mod wal_owner;

use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_state::database::{Database, EngineOptions};
use varve_vfs::DynFs;
use varve_wal::WalOptions;

pub(crate) use self::execute::Ended;
pub(crate) use self::network::HttpNetwork;
#[cfg(feature = "stepped")]
pub(crate) use self::network::Wait;
pub(crate) use self::startup::Startup;
use super::Storage;
use super::bootstrap::{engine_options, wal_options};
use super::unsynced::unsynced;
use crate::config::{Config, EngineKind};

/// A member's data directory, and how to open it.
pub(crate) struct Repair<'a> {
    pub(crate) config: &'a Config,
    pub(crate) fs: DynFs,
    pub(crate) dir: DataDir,
    pub(crate) options: EngineOptions,
    pub(crate) wal: WalOptions,
}

impl<'a> Repair<'a> {
    pub(crate) fn new(config: &'a Config, storage: &Storage) -> Self {
        let mut options = engine_options(config);
        options.custom.clone_from(&storage.custom_engine);
        Self {
            config,
            fs: if config.unsafe_no_fsync {
                unsynced(storage.fs.clone())
            } else {
                storage.fs.clone()
            },
            dir: DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
            options,
            wal: wal_options(config),
        }
    }

    /// The member's database. If a repair has moved it away, the new one uses the same engine.
    pub(crate) fn database(&self) -> Result<Database, StartError> {
        let find = |engine| Database::find(&self.fs, &self.dir.snap, engine, self.options.clone());
        let found = find(self.config.engine)?;
        if self.config.engine.is_none()
            && self.journal()?.uses_lsm
            && !self.fs.exists(&found.path()).unwrap_or(true)
        {
            return find(Some(EngineKind::Lsm));
        }
        Ok(found)
    }

    pub(crate) fn own_urls(&self) -> Vec<String> {
        let urls = &self.config.initial_advertise_peer_urls;
        urls.iter().map(ToString::to_string).collect()
    }
}
