//! Creates a member from the chosen data, and decides its revision and its cluster ID.
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use varve_archive::{Origin, Position, Target};
use varve_backend::{Direction, Engine, KeyRange, copy};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::apply::stored_cluster::Rows;
use varve_machine::apply::v2_store::has_user_data;
use varve_machine::{EngineKind, StartError};
use varve_mvcc::schema;
use varve_raftnode::Fatal;
use varve_raftnode::membership::to_json;
use varve_vfs::durable;

use super::candidate::Method;
use super::provenance::Recovery;
use super::source::{Stopped, Wal, check_version, hash_contents, last_position};
use super::{Bump, Chosen, Provenance};
use crate::archive_replay::outcome::ReplayError;
use crate::archive_replay::replay::replay;
use crate::database::{Database, EngineOptions};
use crate::layout::{DB, DataDir, REPLAY_SCRATCH, unusable};
use crate::new_cluster::{Identity, MemberPlace, adopt, create_with, write_log};
use crate::replay::offline::Recovered;
use crate::replay::{Error as WalError, RollForward};

/// Takes the place of the revision in a restore's ID.
const ANY_REVISION: i64 = -1;

/// How the new cluster gets its ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterId {
    /// For a recovery, so that no old member and no other recovery has it.
    Random(u64),
    /// For a restore, which the operator may repeat on each member. It depends on the token, the members, the data
    /// and the new revision, so members that differ in any of these reject each other.
    Derived,
}

/// What a source does not decide.
#[derive(Debug)]
pub struct NewCluster {
    pub identity: Identity,
    pub cluster_id: ClusterId,
    pub bump: Bump,
    pub now: SystemTime,
    pub engine: EngineKind,
    /// For the conversion to `engine`.
    pub options: EngineOptions,
    /// The address space to map a B+tree file into. With 0, it is not mapped.
    pub map_bytes: u64,
}

/// The result of [`Chosen::build`].
#[derive(Clone, Debug)]
pub struct Built {
    /// The data, with its revision before the bump. Only the build finds the members of an archive.
    pub data: Recovered,
    pub cluster_id: u64,
    pub revision: i64,
    /// The size that counts against the quota.
    pub bytes: u64,
    pub has_alarm: bool,
    restore_id: Option<u64>,
}

#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(transparent)]
    Archive(#[from] ReplayError),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Snapshot(Fatal),
    #[error(transparent)]
    Member(#[from] StartError),
}

impl NewCluster {
    /// With the default revision and engine.
    pub fn new(identity: Identity, cluster_id: ClusterId, now: SystemTime) -> Self {
        Self {
            identity,
            cluster_id,
            bump: Bump::default(),
            now,
            engine: EngineKind::Btree,
            options: EngineOptions::default(),
            map_bytes: 0,
        }
    }

    fn is_restore(&self) -> bool {
        self.cluster_id == ClusterId::Derived
    }

    fn has_peers(&self) -> bool {
        self.identity.member_ids().len() > 1
    }

    /// `seed` is the token's cluster ID, combined with any hash of the contents.
    fn cluster_id(
        &self,
        seed: u64,
        position: Position,
        revision: Option<i64>,
        is_replayed: bool,
    ) -> u64 {
        match (self.cluster_id, revision) {
            (ClusterId::Random(id), _) => id,
            (ClusterId::Derived, Some(revision)) => position.cluster_id(seed, revision),
            // etcd has no such restore, and it can reach another point on each member.
            (ClusterId::Derived, None) if is_replayed && self.has_peers() => {
                position.cluster_id(seed, 0)
            }
            (ClusterId::Derived, None) => self.identity.cluster_id(),
        }
    }
}

impl Built {
    /// The `--bump-revision` with which a restore of the same data gives this result.
    pub fn bump(&self) -> i64 {
        self.revision - self.data.position.revision
    }
}

impl Chosen<'_> {
    /// Creates the member in `place`. A failure leaves none behind. `progress` receives the bytes copied so far.
    pub fn build(
        &self,
        place: &MemberPlace,
        new: &NewCluster,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Built, BuildError> {
        let fs = &self.survey.request.fs;
        create_with(fs, place, |staged| {
            let replayed = match (self.stopped(), self.candidate.method) {
                (Some(member), _) => Some(member.copy_to(&staged.snap, progress)?),
                (_, Method::Database) => self.roll_forward(&staged.db(), progress)?,
                _ => Some(self.replay(staged, &new.identity, progress)?),
            };
            let mut built = self.adopt(staged, replayed, new)?;
            self.record(staged, &built, new)?;
            let database = Database::find(fs, &staged.snap, None, new.options.clone())?;
            if database.kind != new.engine {
                built.bytes = database.convert(new.engine, &mut |_| ())?.bytes_after;
            }
            let v2 = Some(std::mem::take(&mut built.data.v2)).filter(has_user_data);
            write_log(
                fs,
                staged,
                &new.identity,
                built.cluster_id,
                v2.unwrap_or_default(),
            )?;
            Ok(built)
        })
    }

    /// The member whose files are copied. Any other source gives a B+tree file without checksums.
    fn stopped(&self) -> Option<&Stopped> {
        let (member, _) = self.base().member.as_ref()?;
        (self.candidate.method == Method::Member).then_some(member)
    }

    /// Gives the database its new members and revision. `replayed` is `None` for a snapshot that nothing was applied to.
    fn adopt(
        &self,
        staged: &DataDir,
        replayed: Option<Recovered>,
        new: &NewCluster,
    ) -> Result<Built, StartError> {
        let options = BtreeOptions {
            initial_map_bytes: new.map_bytes,
            // Opening reads every page once, and mapped pages would stay in the process's memory.
            mmap: new.map_bytes > 0,
            ..BtreeOptions::default()
        };
        let fs = self.survey.request.fs.clone();
        let engine: Arc<dyn Engine> = match self.stopped() {
            Some(member) => member.database_in(&staged.snap).open()?,
            None => Arc::new(BtreeEngine::open_unverified(fs, staged.db(), options)?),
        };
        let (snapshot, is_replayed) = (engine.snapshot()?, replayed.is_some());
        let mut data = replayed.unwrap_or_default();
        if !is_replayed {
            data.position = last_position(&*snapshot)?;
        }
        let (position, (_, planned)) = (data.position, self.candidate.log_end);
        if planned > 0 && position.index != planned {
            return Err(StartError::Other(format!(
                "the data has changed since the plan: it ends at index {} and revision {}",
                position.index, position.revision
            )));
        }
        let highest = self.survey.highest_revision().max(position.revision);
        // The members of one restore must agree, although each replaces another directory.
        let is_exact = new.is_restore() && new.bump != Bump::Clock;
        let bumped = if is_exact { position.revision } else { highest };
        let revision = new
            .bump
            .revision(bumped, new.now)
            .map_err(StartError::Other)?;
        if let Some(revision) = revision.filter(|it| *it <= highest) {
            data.warnings.push(format!(
                "the new cluster continues at revision {revision}, but an earlier one has reached {highest}. Omit \
                 --bump-revision unless no client remembers that"
            ));
        }
        // Only a warning, because the etcd release that saved a snapshot can use its restore.
        let version = snapshot.get(schema::CLUSTER, b"clusterVersion")?;
        if let Err(error) =
            check_version(version.as_deref().map(String::from_utf8_lossy).as_deref())
        {
            data.warnings.push(error.to_string());
        }
        let has_alarm = snapshot
            .scan(schema::ALARM, &KeyRange::all(), Direction::Forward)?
            .next()?
            .is_some();
        if data.members.is_none() {
            // The new members replace these rows, so their corruption is no obstacle.
            match Rows::of_snapshot(&*snapshot) {
                Ok(rows) => data.members = Some(rows.cluster),
                Err(error) => data
                    .warnings
                    .push(format!("failed to read the old members: {error}")),
            }
        }
        let is_shared = new.is_restore() && new.has_peers();
        let mut seed = new.identity.cluster_id();
        // An archive's position identifies its whole history. Snapshots with different contents can share a position.
        if is_shared && self.base().archive.is_none() {
            seed ^= hash_contents(&*snapshot)?;
        }
        drop(snapshot);
        adopt(&*engine, &new.identity, revision)?;
        engine.prepare_reopening();
        Ok(Built {
            data,
            cluster_id: new.cluster_id(seed, position, revision, is_replayed),
            revision: revision.unwrap_or(position.revision),
            bytes: engine.sizes().total_bytes,
            has_alarm,
            restore_id: is_shared.then(|| position.cluster_id(seed, ANY_REVISION)),
        })
    }

    /// Writes the side files that say where the data is from.
    fn record(&self, staged: &DataDir, built: &Built, new: &NewCluster) -> Result<(), ReplayError> {
        let (fs, base, position) = (&self.survey.request.fs, self.base(), built.data.position);
        if let Some(archived) = &base.archive
            && archived.checks.reject_repeated_restore
            && new.has_peers()
        {
            let chain = archived.chain.borrow();
            chain.check_identity_is_new(built.cluster_id, new.identity.member_id())?;
        }
        // A restore of a snapshot does not know the member's archive.
        if !new.is_restore() || base.archive.is_some() {
            self.origin(position, built.cluster_id)
                .save(fs, &staged.member())?;
        }
        let mut source_end = self.served().end;
        if source_end.1 == 0 && base.unserved.is_none() {
            source_end = (position.term, position.index);
        }
        let (source_revision, served_revision) = match &base.unserved {
            Some(it) => (it.provenance.source_revision, it.served_revision),
            None => (position.revision, position.revision),
        };
        let source_members = base.members().or(built.data.members.as_ref());
        let recovery = Recovery {
            provenance: Provenance {
                cluster_id: built.cluster_id,
                revision: built.revision,
                source_cluster_id: self.served().cluster_id,
                source_end,
                source_revision,
                restore_id: built.restore_id,
            },
            source_members: source_members.cloned(),
            replaced_members: self.survey.own_members().cloned(),
            served_revision: served_revision.max(self.survey.own_end().revisions.0),
            is_restore: new.is_restore(),
            former_ids: source_members.map_or_default(|it| new.identity.former_ids(it)),
        };
        let path = staged.provenance();
        let written = durable::write_file(&**fs, &path, to_json(&recovery).as_bytes(), 0o600);
        Ok(written.map_err(unusable(&path))?)
    }

    /// Begins with a snapshot or a database, which it writes to `path` as a B+tree file.
    fn roll_forward(
        &self,
        path: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Option<Recovered>, BuildError> {
        let (request, base) = (self.survey.request, self.base());
        let mut wal = None;
        if let Some(given) = &base.snapshot {
            let mut given = given.borrow_mut();
            (given.copy)(path).map_err(BuildError::Snapshot)?;
            wal = given.wal.take();
        } else if let Some(database) = &base.database {
            let mut write = || {
                let options = BtreeOptions::default();
                let engine = BtreeEngine::open_unverified(request.fs.clone(), path, options)?;
                copy(&*database.engine.snapshot()?, &engine, progress)?;
                engine.close()
            };
            write().map_err(StartError::from)?;
        }
        if let Some(surveyed) = self.candidate.wal_in(&self.survey.sources) {
            wal = Some(RollForward {
                log: surveyed.log()?,
                database: None,
                scratch: request.scratch.clone(),
                target: match request.target {
                    Target::Latest => Target::Index(self.candidate.log_end.1),
                    target => target,
                },
                // The candidate has its proof. An entry on which etcd's releases differ becomes a warning.
                allows_unproven: true,
                includes_uncommitted: !request.committed_only,
            });
        }
        let rolled = wal.map(|mut it| it.apply_to(&request.fs, path));
        Ok(rolled.transpose()?)
    }

    /// Begins with the archive, or else with the empty state.
    fn replay(
        &self,
        staged: &DataDir,
        identity: &Identity,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Recovered, BuildError> {
        let (fs, scratch) = (&self.survey.request.fs, staged.snap.join(REPLAY_SCRATCH));
        fs.create_dir_all(&scratch, 0o700)
            .map_err(unusable(&scratch))?;
        let wal = self.candidate.wal_in(&self.survey.sources);
        let log = wal.map(Wal::log).transpose()?;
        let wal = log.as_ref().map(|log| (log, self.candidate.log_end.1));
        let (archived, mut total) = (self.base().archive.as_ref(), 0);
        let mut chain = archived.map(|it| it.chain.borrow_mut());
        let mut add = |bytes| {
            total += bytes;
            progress(total);
        };
        let replayed = replay(fs, &scratch, chain.as_deref_mut(), wal, false, &mut add)?;
        drop(chain);
        archived.map_or(Ok(()), |it| it.check_members(&replayed, identity))?;
        (fs.rename(&scratch.join(DB), &staged.db()))
            .and_then(|()| fs.remove_dir_all(&scratch))
            .map_err(unusable(&scratch))?;
        Ok(replayed)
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
            Some(archived) => archived.chain.borrow().origin(position),
            None => Origin::outside(&self.base().name, position, nonce),
        };
        // The archive may be unreadable now, and a snapshot does not name its cluster.
        origin.replacing_all(request.archive.is_some())
    }
}
