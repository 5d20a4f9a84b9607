//! Repairs a member's data directory at startup (`docs/adr/0019-fault-tolerance.md`).
//!
//! A corrupt database is rebuilt, and the member keeps its ID. A member that lost WAL entries rejoins under a new ID.
//! Damage that is found at runtime is recorded in the `journal` and repaired by the next start. No file is moved before
//! its replacement is certain, and the journal makes the next start resume an interrupted repair.
pub(crate) mod database;
pub(crate) mod image;
mod journal;
mod quarantine;
mod rejoin;
pub(crate) mod scan;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::runtime::Handle;
use varve_backend::ErrorKind;
use varve_raftnode::membership::Member;
use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_state::database::{Database, EngineOptions};
use varve_vfs::DynFs;

use self::journal::{Damage, Journal};
use self::scan::LogScan;
use super::bootstrap::engine_options;
use super::join::FirstStart;
use super::unsynced::unsynced;
use super::{Meanwhile, Storage, discovery, lost};
use crate::config::{Config, EngineKind};
use crate::observe::metrics::Metrics;
use crate::peers::client::PeerClient;

/// Repairs in a row after which a member that never became ready gives up.
const MAX_ATTEMPTS: u32 = 3;
/// The pause between rounds of requests to the peers.
const RETRY: Duration = Duration::from_millis(200);

/// Access to the peers before the member runs.
pub(crate) struct Network<'a, 'm> {
    pub(crate) client: PeerClient,
    pub(crate) runtime: &'a Handle,
    pub(crate) meanwhile: &'a dyn Fn(bool) -> Meanwhile<'m>,
}

impl Network<'_, '_> {
    fn block_on<T>(&self, has_no_data: bool, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(async {
            tokio::select! {
                output = future => output,
                never = (self.meanwhile)(has_no_data) => match never {},
            }
        })
    }
}

/// A member's data directory, and how to repair it.
pub(crate) struct Repair<'a> {
    pub(crate) config: &'a Config,
    pub(crate) fs: DynFs,
    pub(crate) dir: DataDir,
    pub(crate) options: EngineOptions,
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
        }
    }

    /// The member's database. If a repair has moved it away, the new one uses the same engine.
    pub(crate) fn database(&self) -> Result<Database, StartError> {
        let find = |engine| Database::find(&self.fs, &self.dir.snap, engine, self.options.clone());
        let found = find(self.config.engine)?;
        if self.config.engine.is_none()
            && self.journal().uses_lsm
            && !self.fs.exists(&found.path()).unwrap_or(true)
        {
            return find(Some(EngineKind::Lsm));
        }
        Ok(found)
    }

    fn is_enabled(&self, damage: Damage) -> bool {
        match damage {
            Damage::Database => self.config.auto_repair,
            Damage::Log => self.config.auto_rejoin && !self.config.force_new_cluster,
        }
    }

    /// Records a failure of the running member. Returns whether the next start will try to repair it.
    pub(crate) fn schedule(&self, error: &StartError, peers: &[Member]) -> bool {
        // A WAL that has lost entries opens normally, so the loss is recorded even if it cannot be repaired.
        let Some(damage) =
            Damage::of(error).filter(|damage| *damage == Damage::Log || self.is_enabled(*damage))
        else {
            return false;
        };
        let peer_urls = peers
            .iter()
            .flat_map(|peer| peer.peer_urls.clone())
            .collect();
        let journal = Journal {
            pending: Some(damage),
            cause: error.to_string(),
            peer_urls,
            ..self.journal()
        };
        self.save(&journal)
            .inspect_err(|error| tracing::error!(%error, "failed to schedule a repair"))
            .is_ok()
            && self.is_enabled(damage)
    }

    /// Carries out a repair that was scheduled or interrupted.
    pub(crate) fn resume(&self, network: &Network<'_, '_>) -> Result<(), StartError> {
        self.resume_installation()?;
        let Journal { pending, cause, .. } = self.journal();
        match pending {
            Some(Damage::Database) if self.config.auto_repair => {
                self.run(StartError::Damaged(cause), network)
            }
            Some(Damage::Log) if !self.config.force_new_cluster => {
                self.run(StartError::LogLost(cause), network)
            }
            _ => Ok(()),
        }
    }

    /// Runs even without `--auto-repair`, because the old database may have been moved away.
    fn resume_installation(&self) -> Result<(), StartError> {
        let mut journal = self.journal();
        let Some(image) = journal.installing.take() else {
            return Ok(());
        };
        if self.has_intact_log() && self.reinstall(&self.database()?, self.open_log()?, &image)? {
            journal.complete();
            tracing::warn!("completed an interrupted repair of the database");
        } else {
            journal.completed = None;
            tracing::warn!("the database that an interrupted repair prepared is no longer usable");
        }
        self.save(&journal)
    }

    /// Repairs the cause of `error`. Returns that error if it cannot.
    pub(crate) fn run(
        &self,
        error: StartError,
        network: &Network<'_, '_>,
    ) -> Result<(), StartError> {
        let damage = match Damage::of(&error) {
            Some(Damage::Database) if !self.has_intact_log() => Some(Damage::Log),
            damage => damage,
        };
        let Some(damage) = damage.filter(|damage| self.is_enabled(*damage)) else {
            return Err(error);
        };
        tracing::error!(%error, "the data directory is damaged; starting a repair");
        match self.repair(damage, &error, network) {
            Ok(()) => Ok(()),
            Err(failure) => {
                tracing::error!(error = %failure, "failed to repair the data directory");
                Err(error)
            }
        }
    }

    fn repair(
        &self,
        damage: Damage,
        cause: &StartError,
        network: &Network<'_, '_>,
    ) -> Result<(), StartError> {
        let mut journal = self.journal();
        if journal.attempts >= MAX_ATTEMPTS {
            return Err(StartError::Other(format!(
                "the member was repaired {MAX_ATTEMPTS} times without becoming ready; check the disk, and delete {} to try again",
                self.journal_path().display()
            )));
        }
        let database = self.database()?;
        let has_database = self.fs.exists(&database.path()).unwrap_or(false);
        if has_database
            && let Err(StartError::Backend(error)) = database.open()
            && matches!(error.kind(), ErrorKind::Locked { .. })
        {
            return Err(error.into());
        }
        let scan = LogScan::read(&self.fs, &self.dir);
        journal.pending = Some(damage);
        journal.cause = cause.to_string();
        journal.uses_lsm = database.kind == EngineKind::Lsm;
        journal.peer_urls.extend(scan.peer_urls.iter().cloned());
        match damage {
            Damage::Database => self.rebuild_database(&database, &scan, &mut journal, network)?,
            Damage::Log => self.abandon_log(&scan, &mut journal, network)?,
        }
        journal.complete();
        self.save(&journal)
    }

    fn has_intact_log(&self) -> bool {
        varve_raftnode::has_wal(&self.fs, &self.dir.wal).unwrap_or(true)
            && !self.open_log().is_err_and(|error| error.is_log_damage())
    }

    /// The peer URLs of the other members, as far as the flags and the journal know them.
    fn peer_urls(&self, journal: &Journal) -> BTreeSet<String> {
        let initial = self.config.initial_cluster.members("").unwrap_or_default();
        let others = initial
            .into_iter()
            .filter(|member| member.name != self.config.name)
            .flat_map(|member| member.peer_urls);
        let own = self.own_urls();
        others
            .chain(journal.peer_urls.iter().cloned())
            .filter(|url| !own.contains(url))
            .collect()
    }

    fn own_urls(&self) -> Vec<String> {
        self.config
            .initial_advertise_peer_urls
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    /// Whether a start without a WAL asks the cluster for a new ID.
    pub(crate) fn may_rejoin(&self) -> bool {
        let journal = self.journal();
        self.is_enabled(Damage::Log) && (journal.had_log || !self.peer_urls(&journal).is_empty())
    }

    /// Determines the identity of a member that has no WAL.
    pub(crate) fn first_start(&self, network: &Network<'_, '_>) -> Result<FirstStart, StartError> {
        let journal = self.journal();
        if self.may_rejoin() {
            if let Some(learner) =
                network.block_on(!journal.had_log, self.rejoin(&journal, &network.client))?
            {
                return Ok(learner);
            }
            lost::restore_if_empty(self.config, &self.fs, &self.dir, &self.options)?;
        }
        network.block_on(
            !journal.had_log,
            discovery::first_start(self.config, &network.client),
        )
    }

    /// Counts a repair that preceded this start.
    pub(crate) fn report(&self, metrics: &Metrics) {
        if let Some(action) = self.journal().completed {
            metrics.faults().count(action);
        }
    }
}
