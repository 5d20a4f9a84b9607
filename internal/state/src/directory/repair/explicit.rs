//! `varveutl repair`: the repairs that rest on an operator's knowledge, because the files do not prove them.

use varve_diagnosis::advice;
use varve_diagnosis::advice::Advice;
use varve_diagnosis::remedy::Subject;
use varve_machine::EngineKind;
use varve_machine::StartError;

use super::difference::has_more;
use super::rebuild::{Base, Failure};
use crate::database::check_received;
use crate::directory::{absolute, plan, subject};
use crate::evidence::{
    Damage, Db, Depth, Examination, Files, Finding, Image, Journal, Log, Objection, Owner, Pairing,
    StoredState, snapshot_files,
};
use crate::read_only::ReadOnlyFs;
use crate::start_advice::StartAdvice as _;

/// Where the member's data should come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A replay of the WAL, at once. The files do not always show that the member began from a backup, whose data the WAL
    /// lacks, or that an old etcd applied repeated grants differently.
    Wal,
    /// A peer or the archive, at the next start.
    Peers,
    /// The database file as it is, without its checksums.
    Database,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The member can start.
    Nothing,
    /// Complete an interrupted repair.
    Finish,
    From(Source),
    /// There is no repair, for this reason.
    Impossible(String),
}

#[derive(Debug)]
pub struct Plan {
    pub found: Examination,
    pub problem: Option<String>,
    pub remedy: Remedy,
}

const NOT_A_DATABASE: &str = "this command replaces only a database, and needs an intact WAL. Check --data-dir and \
    --wal-dir. Otherwise start the member: it recovers, or prints the next step";

impl Files {
    /// Reads the whole directory and plans its repair from `source`, or else from the safest one. Changes nothing.
    ///
    /// `flags` has the member's configuration file and token, for the command that an impossible plan suggests.
    pub fn plan(
        &self,
        source: Option<Source>,
        flags: Option<&Subject>,
    ) -> Result<Plan, StartError> {
        let (database, journal) = (self.database()?, Journal::read(&self.fs, &self.dir)?);
        let stored = StoredState::read(&database, true)?;
        let mut found = self.examine(database.clone(), stored, journal)?;
        if found.pairing == Pairing::Foreign {
            let alone = self.examine(database, StoredState::absent(), Journal::default())?;
            (found.target, found.commit) = (alone.target, alone.commit);
        }
        let local = found.local;
        let mut problem = local.problem().map(str::to_owned);
        let mut is_unusable =
            local.log == Log::Foreign || !matches!(local.database, Db::Empty | Db::Intact);
        let mut advice = NOT_A_DATABASE.to_owned();
        let objection = Objection::with_journal(&self.fs, &self.dir, &found.journal)?;
        let remedy = if matches!(
            objection,
            Some(Objection::Installing | Objection::Abandoning)
        ) {
            problem = Some("a repair was interrupted".to_owned());
            Remedy::Finish
        } else {
            let admit = || {
                let start = plan::Plan::read(self, None)?;
                if let Some(path) = &start.received {
                    plan::check_pages(&start.database, path)?;
                }
                start.admit(start.default_policy()?)
            };
            match problem.is_none().then(admit) {
                Some(Err(error @ StartError::DataDir { .. })) => return Err(error),
                Some(Err(error)) => {
                    is_unusable = !matches!(error, StartError::Unrecovered { .. })
                        && (error.is_database_damage() || error.is_log_damage());
                    advice = match error.next_step() {
                        Some(next) => self.advise(next, flags),
                        None => "no repair of the files helps".to_owned(),
                    };
                    problem = Some(error.to_string());
                }
                _ => {}
            }
            if let Some(outvoted) = objection
                && (problem.is_none() || local.finding == Finding::Outvoted)
            {
                problem.get_or_insert_with(|| outvoted.to_string());
                is_unusable = true;
            }
            match problem {
                None => Remedy::Nothing,
                Some(_) if is_unusable => self.choose(&found, source, flags)?,
                Some(_) => Remedy::Impossible(advice),
            }
        };
        Ok(Plan {
            found,
            problem,
            remedy,
        })
    }

    fn advise(&self, advice: Advice, flags: Option<&Subject>) -> String {
        // It names no recovery command: one that lacks an archive from the member's variables could choose older data.
        let member = Subject {
            engine: self.engine.map_or_default(|it| it.to_string()),
            config_file: flags.and_then(|it| it.config_file.as_deref().map(absolute)),
            ..subject(&self.dir)
        };
        advice.for_member(&member)
    }

    fn choose(
        &self,
        found: &Examination,
        source: Option<Source>,
        flags: Option<&Subject>,
    ) -> Result<Remedy, StartError> {
        let (local, members) = (found.local, found.members());
        let has_peers = members.members().any(|m| Some(m.id) != found.member_id());
        let files = snapshot_files(&self.fs, &self.dir)?;
        let newest = files.iter().map(|file| file.index).fold(0, u64::max);
        let source = match source {
            Some(source) => source,
            None if local.log == Log::Foreign => {
                return Ok(Remedy::Impossible(
                    "use the --wal-dir that this member last ran with. Only if this WAL is right and the database is \
                     not, pass --from peers or --from wal"
                        .to_owned(),
                ));
            }
            None if has_peers => Source::Peers,
            None => Source::Wal,
        };
        let objection = match source {
            _ if !matches!(local.log, Log::Intact | Log::Foreign)
                || matches!(local.finding, Finding::LostEntries | Finding::Replaced) =>
            {
                Some(NOT_A_DATABASE.to_owned())
            }
            Source::Database => match (&found.stored.corruption, found.database.kind) {
                (Some(_), EngineKind::Btree) if local.log == Log::Intact => {
                    ReadOnlyFs::strictly(&self.fs, |fs| check_received(fs, &found.database.path()))?
                        .err()
                        .map(|_| self.advise(advice::BROKEN_FILES, flags))
                        .map(|advice| format!("the database's pages are broken. {advice}"))
                }
                _ => Some(
                    "--from database needs a btree file that fails only its checksums".to_owned(),
                ),
            },
            _ if newest > found.scan.last_index()
                && !self.exists(&self.dir.received_db(newest))? =>
            {
                Some(format!(
                    "the WAL ends at index {}, but {} has a Raft snapshot at {newest}, so the WAL is stale. Use the \
                     --wal-dir that this member last ran with. To give up the later writes, move the newer .snap files aside",
                    found.scan.last_index(),
                    self.dir.snap.display()
                ))
            }
            Source::Wal => found.wal_objection().map(|reason| {
                // A recovery would serve a second cluster beside them.
                let advice = if has_peers {
                    advice::PEERS_HAVE_DATA
                } else {
                    advice::WAL_IS_TOO_SHORT
                };
                format!("{reason}. {}", self.advise(advice, flags))
            }),
            Source::Peers => None,
        };
        Ok(objection.map_or(Remedy::From(source), Remedy::Impossible))
    }

    /// Carries out a plan. It can be interrupted at any step, and then planned again.
    ///
    /// # Errors
    /// The member is running, a write fails, or the WAL's replay contradicts the database. The old files are kept.
    pub fn carry_out(&self, plan: Plan) -> Result<(), StartError> {
        let mut found = plan.found;
        let source = match plan.remedy {
            Remedy::Nothing => return Ok(()),
            Remedy::Finish if self.resume()? => return Ok(()),
            Remedy::Finish => {
                let what =
                    "the interrupted repair's files are no longer usable; repeat this command";
                return Err(StartError::Other(what.to_owned()));
            }
            Remedy::Impossible(reason) => return Err(StartError::Other(reason)),
            Remedy::From(source) => source,
        };
        self.dir.prepare(&self.fs)?;
        let boot = self.lock_log()?;
        if Owner::of(&self.scan(Depth::Fingerprints)?) != Owner::of(&found.scan) {
            let what = "the WAL has changed meanwhile; stop the member first";
            return Err(StartError::Other(what.to_owned()));
        }
        found.journal.attempts = 0;
        match source {
            Source::Database => self.drop_checksums(&mut found),
            Source::Peers => self.save(&Journal {
                pending: Some(Damage::Database),
                cause: plan.problem.unwrap_or_default(),
                owner: Owner::of(&found.scan),
                is_approved: true,
                is_outvoted: found.local.finding == Finding::Outvoted,
                durable_index: 0,
                ..found.journal
            }),
            Source::Wal => {
                self.plan_quarantine(&found.database.files())?;
                match self.rebuild_unproven(&found) {
                    Ok(image) => self.install(&mut found, boot, &image),
                    Err(failure) => {
                        self.remove_scratch()?;
                        let what =
                            format!("failed to rebuild the database from the WAL: {failure}");
                        Err(StartError::Other(what))
                    }
                }
            }
        }
    }

    fn rebuild_unproven(&self, found: &Examination) -> Result<Image, Failure> {
        if found.pairing == Pairing::Foreign {
            return self.replay(found, Base::Empty);
        }
        let advise = |reason: &dyn std::fmt::Display| {
            let path = found.database.path();
            format!(
                "{reason}. To give up what only the database has, move {} aside and repeat this command",
                path.display()
            )
        };
        // The target is an earlier index if the database's membership is unreadable.
        let index = found.stored.index.unwrap_or_default().max(found.target.0);
        let image = self.replay_to(found, Base::Empty, index)?;
        let image = self
            .compare(found, image)
            .map_err(|failure| advise(&failure))?;
        if found.stored.index == Some(index) && has_more(&found.database, &self.image_path(&image))?
        {
            return Err(advise(&"the database has data from before the WAL's first entry").into());
        }
        if index == found.target.0 {
            return Ok(image);
        }
        self.replay(found, Base::Empty)
    }
}
