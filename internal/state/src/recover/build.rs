//! Creates a member from the chosen data, with the replays that the restore commands use.
use std::error::Error;
use std::path::Path;

use varve_archive::{Origin, Position, Target};
use varve_backend::{Direction, KeyRange, copy};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::EngineKind;
use varve_machine::apply::v2_store::has_user_data;
use varve_mvcc::schema;
use varve_raftnode::membership::Cluster;
use varve_v2store::Store as V2Store;

use super::candidate::Method;
use super::provenance::Recovery;
use super::{Chosen, Provenance};
use crate::archive_replay::replay::{apply_chain, open};
use crate::database::{Database, EngineOptions};
use crate::layout::{DB, DataDir, REPLAY_SCRATCH, unusable};
use crate::new_cluster::{Changes, Identity, InitialState, MemberPlace, create_with};
use crate::replay::RollForward;
use crate::replay::offline::apply_entries;
use crate::side_file::SideFile;

type Failure = Box<dyn Error>;

/// What a source does not decide.
#[derive(Debug)]
pub struct NewCluster {
    pub identity: Identity,
    /// It must be random, so that no old member and no other recovery has it.
    pub cluster_id: u64,
    /// The result of [`super::Bump::revision`].
    pub revision: i64,
    pub engine: EngineKind,
}

/// The result of [`Chosen::build`].
#[derive(Clone, Debug)]
pub struct Built {
    /// The revision of the data, before the bump.
    pub old_revision: i64,
    pub revision: i64,
    /// The size that counts against the quota.
    pub bytes: u64,
    pub has_alarm: bool,
    pub warnings: Vec<String>,
    /// The old cluster's members, if they were replayed. Only then does an archive show them.
    pub old_members: Option<Cluster>,
}

/// The data before it is adopted by the new cluster.
struct Filled {
    position: Position,
    database: Option<Database>,
    v2: Option<V2Store>,
    members: Option<Cluster>,
    warnings: Vec<String>,
}

impl Chosen<'_> {
    /// Creates the data directory `root`, with its WAL in `member/wal`. `progress` receives the bytes copied so far.
    pub fn build(
        &self,
        root: &Path,
        new: &NewCluster,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Built, Failure> {
        let (fs, revision) = (&self.survey.request.fs, new.revision);
        let place = MemberPlace::new(root.to_owned(), None);
        let changes = Changes {
            revision_bump: Some(1),
            ..Changes::default()
        };
        let (old_revision, old_members, warnings) =
            create_with(fs, &place, changes, |member_dir, path| {
                let Filled {
                    position,
                    database,
                    v2,
                    members,
                    warnings,
                } = self.fill(member_dir, path, progress)?;
                let (_, planned) = self.candidate.log_end;
                if planned > 0 && position.index != planned || position.revision >= revision {
                    return Err(Failure::from(format!(
                        "the data has changed since the plan: it ends at index {} and revision {}",
                        position.index, position.revision
                    )));
                }
                self.origin(position, new.cluster_id).save(fs, member_dir)?;
                let initial = InitialState {
                    identity: new.identity.clone(),
                    database,
                    cluster_id: new.cluster_id,
                    revision: revision - 1,
                    v2: v2.filter(has_user_data),
                };
                Ok((initial, (position.revision, members, warnings)))
            })?;

        let dir = DataDir::new(root, None);
        let unserved = self.base().unserved.as_ref();
        let (source_revision, served_revision) = unserved
            .map_or((old_revision, old_revision), |it| {
                (it.provenance.source_revision, it.served_revision)
            });
        let recovery = Recovery {
            provenance: Provenance {
                cluster_id: new.cluster_id,
                revision,
                source_cluster_id: self.cluster_id(),
                source_end: self.served().end,
                source_revision,
                restore_id: None,
            },
            source_members: self.members().or(old_members.as_ref()).cloned(),
            replaced_members: self.survey.own_members().cloned(),
            served_revision: served_revision.max(self.survey.own_end().revision),
        };
        SideFile::PROVENANCE.write(fs, &dir, &recovery)?;

        let find = || Database::find(fs, &dir.snap, None, EngineOptions::default());
        if find()?.kind != new.engine {
            find()?.convert(new.engine, &mut |_| ())?;
        }
        let engine = find()?.inspect()?.ok_or("the new database is missing")?;
        let snapshot = engine.snapshot()?;
        let has_alarm = snapshot
            .scan(schema::ALARM, &KeyRange::all(), Direction::Forward)?
            .next()?
            .is_some();
        Ok(Built {
            old_revision,
            revision,
            bytes: engine.sizes().total_bytes,
            has_alarm,
            old_members,
            warnings,
        })
    }

    /// `path` is the B+tree file in `member_dir`.
    fn fill(
        &self,
        member_dir: &Path,
        path: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Filled, Failure> {
        match (self.candidate.method, &self.base().member) {
            (Method::Member, Some((member, _))) => {
                let (database, replayed) = member.copy_to(member_dir, false, progress)?;
                let mut position = Position::default();
                (position.index, position.revision) =
                    (replayed.recency.index, replayed.recency.revision);
                Ok(Filled {
                    position,
                    database: Some(database),
                    v2: Some(replayed.v2),
                    members: None,
                    warnings: Vec::new(),
                })
            }
            (Method::Database, _) => self.roll_forward(path, progress),
            _ => self.replay(path, progress),
        }
    }

    fn roll_forward(&self, path: &Path, progress: &mut dyn FnMut(u64)) -> Result<Filled, Failure> {
        let (request, base) = (self.survey.request, self.base().database.as_ref());
        let base = base.expect("the method needs a database");
        let engine =
            BtreeEngine::open_unverified(request.fs.clone(), path, BtreeOptions::default())?;
        copy(&*base.engine.snapshot()?, &engine, progress)?;
        engine.close()?;
        drop(engine);
        let (mut position, mut warnings) = (base.position, Vec::new());
        if let Some(wal) = self.candidate.wal_in(&self.survey.sources) {
            let mut roll = RollForward {
                log: wal.log()?,
                database: None,
                scratch: &request.scratch,
                target: Target::Index(self.candidate.log_end.1),
                // The candidate has its proof. An entry on which etcd's releases differ becomes a warning.
                allows_unproven: true,
                includes_uncommitted: true,
                revision_bump: None,
            };
            let rolled = roll.apply_to(&request.fs, path)?;
            (position, warnings) = (rolled.position, rolled.warnings);
        }
        Ok(Filled {
            position,
            database: None,
            v2: None,
            members: None,
            warnings,
        })
    }

    /// Begins with the archive, or else with the empty state.
    fn replay(&self, path: &Path, progress: &mut dyn FnMut(u64)) -> Result<Filled, Failure> {
        let (fs, scratch) = (&self.survey.request.fs, path.with_file_name(REPLAY_SCRATCH));
        fs.create_dir_all(&scratch, 0o700)
            .map_err(unusable(&scratch))?;
        let mut applier = if let Some(archived) = &self.base().archive {
            let (mut chain, mut total) = (archived.restore()?, 0);
            let mut progress = |bytes| {
                total += bytes;
                progress(total);
            };
            let mut base = chain.fetch_base(fs, &scratch.join(DB), &mut progress)?;
            let mut applier = open(fs, &scratch, Some(&base), false)?;
            apply_chain(&mut applier, &mut chain, &mut base, &mut progress)?;
            applier
        } else {
            open(fs, &scratch, None, false)?
        };
        if let Some(wal) = self.candidate.wal_in(&self.survey.sources) {
            for entry in wal
                .log()?
                .between(applier.applied, self.candidate.log_end.1)
            {
                apply_entries(&mut applier, &[entry?])?;
            }
        }
        let mut position = Position::default();
        (position.index, position.revision) = (applier.applied, applier.parts.store.revision());
        applier.parts.store.close()?;
        let v2 = std::mem::take(&mut *applier.parts.v2.write());
        let members = applier.parts.cluster.read().clone();
        drop(applier);
        (fs.rename(&scratch.join(DB), path))
            .and_then(|()| fs.remove_dir_all(&scratch))
            .map_err(unusable(&scratch))?;
        Ok(Filled {
            position,
            database: None,
            v2: Some(v2),
            members: Some(members),
            warnings: Vec::new(),
        })
    }

    /// Makes the new cluster supersede the old one in the member's archive, whatever the source of the data.
    fn origin(&self, position: Position, nonce: u64) -> Origin {
        let (request, sources) = (self.survey.request, &self.survey.sources);
        let own = sources.get(1).filter(|_| request.archive.is_some());
        let archived = own
            .into_iter()
            .chain([self.base()])
            .find_map(|it| it.archive.as_ref());
        let origin = match archived {
            Some(archived) => archived.chain.origin(position),
            None => Origin::outside(&self.base().name, position, nonce),
        };
        // The archive may be unreadable now, and a snapshot does not name its cluster.
        origin.replacing_all(request.archive.is_some())
    }
}
