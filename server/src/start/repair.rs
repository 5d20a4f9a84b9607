//! Automatic recovery at startup (`docs/adr/0023-recovery.md`).
//!
//! It has three steps, which the server, `varve preflight` and the simulator share:
//!
//! 1. Collect evidence without writing: the `case` from the files, and the `survey` from the peers.
//! 2. Decide on a plan, with [`varve_state::directory::decision`].
//! 3. `execute` it with the steps in [`varve_state::directory::repair`].
//!
//! A running member only records its `findings`. The next start verifies them before it acts.
//!
//! Members that were restored separately first reach an `agreement` on their cluster.
pub(crate) mod agreement;
mod blank;
mod case;
mod execute;
mod explain;
mod findings;
mod forced;
mod listen;
mod network;
mod sources;
mod startup;
pub(crate) mod survey;

use varve_machine::StartError;
pub(crate) use varve_state::directory::decision::REJOIN_WAIT;
use varve_state::evidence::{Files, Journal};
use varve_state::layout::DataDir;

pub(crate) use self::execute::Recovered;
pub(crate) use self::findings::Ended;
pub(crate) use self::forced::Asker;
#[cfg(feature = "stepped")]
pub(crate) use self::network::Wait;
pub(crate) use self::network::{HttpNetwork, listed_as};
pub(crate) use self::startup::Startup;
use super::Storage;
use super::bootstrap::{engine_options, wal_options};
use super::unsynced::unsynced;
use crate::config::Config;
use crate::member::history::token_hash;

/// A member's files and flags.
pub(crate) struct Repair<'a> {
    pub(crate) config: &'a Config,
    pub(crate) files: Files,
}

impl std::ops::Deref for Repair<'_> {
    type Target = Files;

    fn deref(&self) -> &Files {
        &self.files
    }
}

impl<'a> Repair<'a> {
    pub(crate) fn new(config: &'a Config, storage: &Storage) -> Self {
        let mut options = engine_options(config);
        options.custom.clone_from(&storage.custom_engine);
        let files = Files {
            fs: if config.unsafe_no_fsync {
                unsynced(storage.fs.clone())
            } else {
                storage.fs.clone()
            },
            dir: DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
            engine: config.engine,
            options,
            wal: wal_options(config),
        };
        Self { config, files }
    }

    /// The same files with other flags.
    pub(crate) fn with_config<'c>(&self, config: &'c Config) -> Repair<'c> {
        let files = self.files.clone();
        Repair { config, files }
    }

    pub(crate) fn own_urls(&self) -> Vec<String> {
        self.config.peer_urls()
    }

    fn token_hash(&self) -> u64 {
        token_hash(&self.config.initial_cluster_token)
    }

    /// The journal, without what it knows about a cluster with another token.
    pub(crate) fn journal(&self) -> Result<Journal, StartError> {
        let mut journal = Journal::read(&self.fs, &self.dir)?;
        if journal
            .token
            .is_some_and(|token| token != self.token_hash())
        {
            (journal.cluster_id, journal.peer_urls) = Default::default();
        }
        Ok(journal)
    }
}
