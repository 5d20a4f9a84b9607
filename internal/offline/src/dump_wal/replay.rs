//! Gathers the inputs of a replay, for `etcd-dump-wal`, `varvectl undo` and `varveutl restore`.
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Args;
use varve_state::layout::{DB, LSM};
use varve_state::replay::{Error, Inputs, Log, Role, Scratch, Stored};
use varve_vfs::RealFs;

use super::place::Place;
use crate::console::Console;
use crate::dump_db::DbFile;

/// How long the copy of a running member's database may go without progress.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The command that flattens these flags must have an argument or a group with the ID `replay`.
#[derive(Args, Clone, Debug)]
pub struct ReplayFlags {
    /// Continue if nothing proves that the snapshot belongs to the WAL, or that a restored entry has the
    /// effect that it had on the member. A contradiction still fails
    #[arg(long, requires = "replay")]
    pub allow_unproven: bool,
    /// Do not use the database in the WAL's data directory, for example because it is corrupt
    #[arg(long, requires = "replay")]
    pub ignore_database: bool,
    /// Directory for temporary copies of the databases and the WAL [default: $TMPDIR]
    #[arg(long, value_name = "DIR", requires = "replay")]
    pub temp_dir: Option<PathBuf>,
}

/// The databases that a replay starts from or is checked against.
#[derive(Debug)]
pub struct Bases {
    backup: Option<Stored>,
    pub(crate) database: Option<Stored>,
    pub(crate) scratch: Scratch,
    allows_unproven: bool,
}

impl Bases {
    /// The inputs of a replay of `log`, in which the entries that a database has applied now count as committed.
    pub fn inputs<'a>(&'a self, log: &'a mut Log) -> Inputs<'a> {
        for stored in self.backup.iter().chain(&self.database) {
            log.confirm(stored.index, stored.term);
        }
        Inputs {
            log,
            backup: self.backup.as_ref(),
            database: self.database.as_ref(),
            scratch: &self.scratch,
            allows_unproven: self.allows_unproven,
        }
    }
}

impl ReplayFlags {
    /// Copies the snapshot at `backup`, and the database of `member`.
    pub fn bases(
        &self,
        member: Option<&Place>,
        backup: Option<&Path>,
        console: &mut Console<'_>,
    ) -> Result<Bases> {
        let backup = backup.map(|path| {
            let file = self.locate(path)?;
            file.check_is_not_outvoted()?;
            self.copy_backup(&file, console)
        });
        let backup = backup.transpose()?;
        let database = member.map(|place| self.database(place, console));
        Ok(Bases {
            backup,
            database: database.transpose()?.flatten(),
            scratch: self.scratch(),
            allows_unproven: self.allow_unproven,
        })
    }

    pub fn scratch(&self) -> Scratch {
        let dir = self.temp_dir.clone().unwrap_or_else(std::env::temp_dir);
        Scratch::new(RealFs::shared(), &dir)
    }

    pub(crate) fn locate(&self, path: &Path) -> Result<DbFile> {
        DbFile::locate_in(path, READ_TIMEOUT, false, self.temp_dir.as_deref())
    }

    fn copy(&self, file: &DbFile, role: Role) -> Result<Stored, Error> {
        let copied = file.look(|tree| Ok(Stored::copy(tree, role, &self.scratch())));
        copied.map_err(|error| role.unreadable(&format_args!("{error:#}")))?
    }

    /// Copies the member's database, if it has a readable one that is not in doubt. Call this before the WAL is read, so that a running
    /// member's WAL has every entry that the copy has applied.
    pub(crate) fn database(
        &self,
        place: &Place,
        console: &mut Console<'_>,
    ) -> Result<Option<Stored>> {
        let dir = place.database.as_deref().filter(|_| !self.ignore_database);
        let may_exist = |path: PathBuf| path.try_exists().unwrap_or(true);
        let Some(dir) = dir.filter(|dir| may_exist(dir.join(DB)) || may_exist(dir.join(LSM)))
        else {
            return Ok(None);
        };
        let file = match self.locate(dir) {
            Ok(file) => file,
            Err(error) => {
                console.warn(&format_args!("{error:#}; continuing without the database"))?;
                return Ok(None);
            }
        };
        if let Some(doubt) = file.doubt() {
            console.warn(&format_args!("{doubt}; continuing without it"))?;
            return Ok(None);
        }
        match self.copy(&file, Role::Member) {
            Err(Error::Input(cause)) => {
                console.warn(&format_args!("{cause}; continuing without it"))?;
                Ok(None)
            }
            copied => copied.map(Some).map_err(|error| self.explain(error)),
        }
    }

    /// Copies a snapshot, when no WAL will supply the writes that it lacks.
    pub fn backup_alone(&self, path: &Path, console: &mut Console<'_>) -> Result<Stored> {
        let file = self.locate(path)?;
        file.check_is_restorable()?;
        file.warn_of_caveats(None, console)?;
        self.copy_backup(&file, console)
    }

    fn copy_backup(&self, file: &DbFile, console: &mut Console<'_>) -> Result<Stored> {
        file.check_is_etcds()?;
        file.check(console)?;
        self.copy(file, Role::Backup)
            .map_err(|error| self.explain(error))
    }

    /// Adds the flag that gets past an error.
    pub fn explain(&self, error: Error) -> anyhow::Error {
        match &error {
            Error::Unproven(_) => anyhow!("{error}; pass --allow-unproven to continue anyway"),
            Error::Contradiction { database, .. } if *database == Role::Member.name() => anyhow!(
                "{error}. The files are from different histories, or the database is wrong; \
                 --ignore-database leaves it out"
            ),
            Error::Contradiction { .. } => anyhow!(
                "{error}. They are from different histories. {}",
                Error::IF_RESTORED
            ),
            Error::Storage(cause) if cause.is_database_damage() => anyhow!(
                "failed to replay the WAL: {error}; if the member's database is corrupt, --ignore-database leaves it out"
            ),
            Error::Storage(_) => anyhow!(
                "failed to replay the WAL: {error}; temporary files are in {}, and --temp-dir selects another directory",
                self.scratch().dir().display()
            ),
            _ => error.into(),
        }
    }
}
