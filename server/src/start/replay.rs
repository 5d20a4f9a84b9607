//! A moment of the past: the database of an archive, and what happened after it.
//!
//! Called by `varveutl restore`, and by a member that has lost its data directory. The entries go through the state
//! machine that every member has, without consensus, clients or a network.
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use varve_backend::{Direction, Engine as _, KeyRange};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::schema;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType};
use varve_raftnode::{Fatal, Reconfigure, StateMachine as _};
use varve_vfs::{DynFs, RealFs};

use super::bootstrap::{self, Opening, wal_options};
use super::data_dir::DataDir;
use super::new_cluster::{Changes, Identity, MemberPlace, create};
use super::replica::{self, Stored};
use super::store_failure::StoreFailure;
use super::{backend_options, store_options};
use crate::apply::Database;
use crate::apply::engine::EngineOptions;
use crate::config::{Config, Environment, InitialCluster, Parsed};
use crate::duties::archive::{ArchiveError, Chain, Moment, shown};
use crate::error::StartError;
use crate::observe::metrics::Metrics;
use crate::peers::links::MemberLinks;
use crate::seeded::Seeded;

/// What to make of an archive.
#[derive(Debug)]
pub struct Rewind<'a> {
    /// Where the new member's data will stand.
    pub place: &'a MemberPlace,
    /// Who it is.
    pub identity: &'a Identity,
    /// What it begins with.
    pub to: Moment,
    /// Refuse what a cluster with other members had: they may still run.
    pub only_if_alone: bool,
    /// Raises the revision by this much and calls everything up to there compacted, for clients that saw later ones.
    pub revision_bump: Option<i64>,
}

/// How far a replay came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    /// The store's revision.
    pub revision: i64,
    /// When the last entry was applied, in milliseconds since 1970.
    pub time_ms: u64,
    /// Entries that were applied after the database.
    pub entries: u64,
}

/// Why a moment cannot be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The archive has a gap before it, is damaged, or ends too early.
    #[error(
        "{missing}; the nearest earlier recovery point is revision {} at {}",
        reached.revision, shown(reached.time_ms)
    )]
    NotReached {
        /// What is in the way.
        missing: ArchiveError,
        /// Up to where everything is there.
        reached: Reached,
    },
    /// The archive's database.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The member's directory.
    #[error(transparent)]
    Member(#[from] StartError),
    /// The archived cluster had more members than the one that is to be made.
    #[error("at revision {} the cluster had other members: {others}", reached.revision)]
    NotAlone {
        /// Their ids.
        others: String,
        /// Up to where everything is there.
        reached: Reached,
    },
    /// An entry does not apply.
    #[error("failed to apply entry {index}: {error}")]
    Entry {
        /// Its index.
        index: u64,
        /// Why.
        error: Fatal,
    },
}

/// Members are those of the new cluster, whatever the old one did with its own.
struct FixedMembers;

impl Reconfigure for FixedMembers {
    fn apply_conf_change(&mut self, _: u64, _: ConfChangeV2) -> Result<ConfState, Fatal> {
        Err("unexpected membership change during archive replay".into())
    }
}

/// Who belonged to the archived cluster.
#[derive(Debug, Default)]
struct OldMembers(BTreeSet<u64>);

impl OldMembers {
    fn of(fs: &DynFs, database: &Path) -> Result<Self, StartError> {
        let options = BtreeOptions {
            read_only: true,
            ..BtreeOptions::default()
        };
        let engine = BtreeEngine::open(fs.clone(), database, options)?;
        let snapshot = engine.snapshot()?;
        let mut rows = snapshot.scan(schema::MEMBERS, &KeyRange::all(), Direction::Forward)?;
        let mut ids = BTreeSet::new();
        while let Some((key, _)) = rows.next()? {
            let key = String::from_utf8_lossy(&key);
            ids.extend(u64::from_str_radix(&key, 16));
        }
        Ok(Self(ids))
    }

    /// Takes note of a change, and returns the entry without it: the new cluster has its own members.
    fn settle(&mut self, entry: Entry) -> Entry {
        if entry.r#type == EntryType::EntryNormal as i32 {
            return entry;
        }
        let data = entry.data.clone().unwrap_or_default();
        if let Ok(change) = ConfChange::decode(data) {
            match change.r#type() {
                ConfChangeType::ConfChangeRemoveNode => self.0.remove(&change.node_id),
                _ => self.0.insert(change.node_id),
            };
        }
        Entry {
            r#type: EntryType::EntryNormal as i32,
            data: None,
            ..entry
        }
    }
}

/// Makes the data directory of a member whose new cluster begins with a moment of an archived one. `copied` is told of
/// the bytes that are copied of its database.
///
/// # Errors
/// There is no member then, and the space is free.
pub fn rewind(
    wanted: &Rewind<'_>,
    chain: &mut Chain,
    copied: &mut dyn FnMut(u64),
) -> Result<Reached, ReplayError> {
    let fs = RealFs::shared();
    let mut outcome = None;
    let changes = Changes {
        revision_bump: wanted.revision_bump,
        ..Changes::default()
    };
    create(&fs, wanted.place, wanted.identity, changes, |database| {
        let scratch = database.with_file_name("tmp.replay");
        let mut members = begin(&fs, chain, &scratch, copied)?;
        let reached = replay(&scratch, chain, &mut members, wanted.to)?;
        let others = members.0.iter().filter(|id| **id != wanted.identity.own_id);
        let others: Vec<String> = others.map(|id| format!("{id:x}")).collect();
        if wanted.only_if_alone && !others.is_empty() {
            let others = others.join(", ");
            return Err(ReplayError::NotAlone { others, reached });
        }
        let unusable = |source| StartError::DataDir {
            path: scratch.clone(),
            source,
        };
        fs.rename(&scratch.join("member/snap/db"), database)
            .and_then(|()| fs.remove_dir_all(&scratch))
            .map_err(unusable)?;
        outcome = Some(reached);
        Ok(())
    })?;
    outcome.ok_or_else(|| StartError::Other("no entries were replayed".to_owned()).into())
}

/// Makes a member whose only purpose is to go on from the archive's database. It is alone in its cluster: its log has
/// one entry, so that none of the archive's is taken for one that it has.
fn begin(
    fs: &DynFs,
    chain: &Chain,
    scratch: &Path,
    copied: &mut dyn FnMut(u64),
) -> Result<OldMembers, ReplayError> {
    let alone = InitialCluster::parse("replay=http://localhost:2380");
    let identity = alone.and_then(|alone| Identity::new("replay", &alone, ""));
    let identity = identity.map_err(StartError::Other)?;
    let place = MemberPlace::new(scratch.to_owned(), None);
    let mut members = OldMembers::default();
    create(fs, &place, &identity, Changes::default(), |database| {
        chain.copy_base(fs, database, copied)?;
        members = OldMembers::of(fs, database)?;
        Ok::<_, ReplayError>(())
    })?;
    Ok(members)
}

/// Applies to the stopped member in `data_dir` what follows in the archive, up to a moment. Its database is the one that
/// the chain begins with.
///
/// # Errors
/// The directory is of no use after one.
fn replay(
    data_dir: &Path,
    chain: &mut Chain,
    members: &mut OldMembers,
    to: Moment,
) -> Result<Reached, ReplayError> {
    let fs: DynFs = RealFs::shared();
    let config = Config {
        data_dir: data_dir.to_owned(),
        ..defaults()?
    };
    let metrics = Arc::new(Metrics::new(&config));
    let dir = DataDir::new(data_dir, None);
    let database = Database::find(&fs, &dir.snap, None, EngineOptions::of(&config))?;
    let opened = bootstrap::open(&Opening {
        fs: &fs,
        dir: &dir,
        config: &config,
        database: &database,
        wal: wal_options(&config),
        first: &|| Err(StartError::Other("the WAL is missing".to_owned())),
    })?;
    let backend = backend_options(&config, &metrics, &StoreFailure::default());
    let options = store_options(&config, &metrics);
    let stored = Stored::open(opened, (&dir, &database), backend, options)?;
    let (store, links) = (stored.store.clone(), MemberLinks::none(stored.boot.node_id));
    let clock = Arc::new(|| SystemTime::now().into());
    let replica = replica::assemble(
        stored,
        &config,
        &metrics,
        links,
        database,
        clock,
        Seeded::default(),
    )?;
    let mut applier = replica.applier;

    let mut reached = Reached {
        revision: store.revision(),
        time_ms: chain.base_moment().1,
        entries: 0,
    };
    let is_there = |reached: &Reached| match to {
        Moment::Revision(revision) => reached.revision >= revision,
        Moment::Time(_) | Moment::Latest => false,
    };
    while !is_there(&reached) {
        let missing = |missing| ReplayError::NotReached { missing, reached };
        let Some(frame) = chain.next_frame().map_err(missing)? else {
            // Perhaps nothing happened after the last entry.
            reached.time_ms = reached.time_ms.max(chain.idle_until_ms());
            let missing = |missing| ReplayError::NotReached { missing, reached };
            chain.end(to).map_err(missing)?;
            break;
        };
        if let Moment::Time(time_ms) = to
            && frame.time_ms > time_ms
        {
            break;
        }
        for entry in frame.entries {
            let index = entry.index;
            let applied = applier.apply(&[members.settle(entry)], &mut FixedMembers);
            applied.map_err(|error| ReplayError::Entry { index, error })?;
            reached = Reached {
                revision: store.revision(),
                time_ms: frame.time_ms,
                entries: reached.entries + 1,
            };
            if is_there(&reached) {
                break;
            }
        }
    }
    store.close().map_err(StartError::from)?;
    Ok(reached)
}

/// A server's configuration without flags, but for the quota: what was written once is written again.
fn defaults() -> Result<Config, StartError> {
    let args = ["--quota-backend-bytes=-1".to_owned()];
    match Config::parse(&args, &Environment::default()) {
        Ok(Parsed::Run(run)) => Ok(run.config),
        Ok(other) => Err(StartError::Other(format!("{other:?}"))),
        Err(error) => Err(StartError::Other(error.to_string())),
    }
}
