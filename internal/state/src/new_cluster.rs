//! The data directory of a member whose new cluster begins with a given database.
//!
//! The log is what etcdutl writes: one conf change for each member, all committed in term 1, and a Raft snapshot after
//! them. The members of the cluster that the database comes from are forgotten.
//!
//! # Failure model
//! Everything is made in `DATA_DIR/tmp.member` and gets its name by one rename, so that a crash leaves a member or
//! none, and the same command can be given again. A log in a directory of its own gets its name after that. A crash in
//! between leaves a database without its log, with which no member starts.
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;
#[cfg(unix)]
use rustix::io::Errno;
use varve_backend::{Batch, Engine};
use varve_machine::StartError;
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::{
    Cluster, Member, cluster_id, conf_state_json, member_id, to_json,
};
use varve_v2store::{Store as V2Store, Time};
use varve_vfs::{DynFs, File, LockKind, OpenOptions, durable, is_link_or_mount};
use varve_wal::WalOptions;
use varve_wal::outline::FIRST_TERM;

use crate::database::Database;
use crate::initial_cluster::InitialCluster;
use crate::layout::{DataDir, MEMBER, SNAP, STAGED, WAL, unusable};

/// The default of `--initial-cluster-token`.
pub const DEFAULT_TOKEN: &str = "etcd-cluster";
const DIR_MODE: u32 = 0o700;
/// Ends the name of a staged WAL directory. A leftover one is deleted, so its name must not be one that an operator would use.
const STAGED_WAL_EXTENSION: &str = "varve-staging";

/// Who the member is, and who belongs to its cluster.
#[derive(Clone, Debug)]
pub struct Identity {
    members: Vec<Member>,
    own_id: u64,
    token: String,
    is_usual_token: bool,
}

impl Identity {
    /// The member with this name, of a cluster with this token.
    ///
    /// # Errors
    /// It is none of them, or two members have the same id.
    pub fn new(name: &str, cluster: &InitialCluster, token: &str) -> Result<Self, String> {
        let members = cluster.members(token)?;
        let own = members.iter().find(|member| member.name == name);
        let own_id = own.map(|member| member.id);
        let own_id = own_id.ok_or_else(|| format!("{name} is not a member of {cluster}"))?;
        Ok(Self {
            members,
            own_id,
            token: token.to_owned(),
            is_usual_token: token == DEFAULT_TOKEN,
        })
    }

    /// Declares that the member already had the token. Its data cannot show that once the founders have left or moved.
    pub fn keep_token(&mut self) {
        self.is_usual_token = true;
    }

    /// The ID of this member.
    pub fn member_id(&self) -> u64 {
        self.own_id
    }

    pub(super) fn member_ids(&self) -> BTreeSet<u64> {
        self.members.iter().map(|member| member.id).collect()
    }

    pub(super) fn cluster_id(&self) -> u64 {
        cluster_id(self.member_ids())
    }

    /// The IDs by which the cluster of `source` can address this member, which may have moved. There are none for a new
    /// token, with which the operator separates the two clusters. The default is never new, because added members
    /// usually run without a token.
    pub(super) fn former_ids(&self, source: &Cluster) -> Vec<u64> {
        let derive = |it: &Member| member_id(&it.peer_urls, &self.token, None);
        let is_known = |id| source.member(id).is_some() || source.is_removed(id);
        let keeps_token = self.is_usual_token || source.members().map(derive).any(is_known);
        let ids = source.members().map(|it| it.id);
        ids.filter(|_| keeps_token).collect()
    }

    fn conf_state(&self) -> ConfState {
        ConfState {
            voters: self.member_ids().into_iter().collect(),
            ..ConfState::default()
        }
    }
}

/// Where the member's data will stand.
#[derive(Debug)]
pub struct MemberPlace {
    pub(crate) data_dir: PathBuf,
    /// `--wal-dir`, which may be inside the data directory.
    wal_dir: Option<PathBuf>,
}

impl MemberPlace {
    /// The log may stand elsewhere.
    pub fn new(data_dir: PathBuf, wal_dir: Option<&Path>) -> Self {
        let wal_dir = wal_dir.map(Path::to_owned);
        Self { data_dir, wal_dir }
    }

    /// The member that the data directory replaces. The runbooks and the advice restore `DIR` to `DIR.restored`, or move
    /// it to `DIR.old` first. A world-writable parent could hold anyone's directory.
    pub(crate) fn predecessor(&self, fs: &DynFs) -> Option<PathBuf> {
        let dir = fs.working_dir()?.join(&self.data_dir);
        if fs.metadata(dir.parent()?).ok()?.mode & 0o002 != 0 {
            return None;
        }
        let siblings = [dir.with_extension(""), dir.with_added_extension("old")];
        // Another user's directory may be a member too.
        let has_member = |sibling: &Path| match fs.metadata(&sibling.join(MEMBER)) {
            Ok(found) => found.is_dir,
            Err(error) => error.kind() == ErrorKind::PermissionDenied,
        };
        siblings.into_iter().find(|it| *it != dir && has_member(it))
    }

    fn resolved_wal(&self, fs: &DynFs) -> Option<PathBuf> {
        self.wal_dir.as_ref().map(|wal| resolve(fs, wal))
    }

    /// The WAL's path relative to the data directory, if it is inside, however the two are spelled.
    fn inner_wal(&self, fs: &DynFs) -> Option<PathBuf> {
        let Some(wal) = self.resolved_wal(fs) else {
            return Some(Path::new(MEMBER).join(WAL));
        };
        let inner = wal.strip_prefix(resolve(fs, &self.data_dir));
        inner.ok().map(Path::to_owned)
    }

    /// The entry that an interrupted restore may have added to the data directory, for a WAL outside `member`.
    fn staged_wal_entry(&self, fs: &DynFs) -> Option<String> {
        if !fs.exists(&self.data_dir.join(STAGED)).unwrap_or(false) {
            return None;
        }
        let wal = self.inner_wal(fs).filter(|wal| !wal.starts_with(MEMBER))?;
        let first = wal.iter().next()?.to_str()?;
        Some(if wal == Path::new(first) {
            format!(
                "{}.{first}.{STAGED_WAL_EXTENSION}",
                durable::TEMPORARY_PREFIX
            )
        } else {
            first.to_owned()
        })
    }

    /// An empty member that refuses to start leaves the record of its peers, and may advise a restore. An interrupted
    /// restore may have removed that record.
    fn has_unused_member(&self, fs: &DynFs) -> bool {
        let dir = DataDir::new(&self.data_dir, None);
        match fs.read_dir(&dir.member()).as_deref() {
            // The restore replaces the directory, which would take the member off its volume.
            _ if fs.working_dir().is_some() && is_link_or_mount(&dir.member()) => false,
            Ok([]) => fs.exists(&dir.staged()).unwrap_or(false),
            Ok([_]) => fs.exists(&dir.repair_journal()).unwrap_or(false),
            _ => false,
        }
    }

    /// Refuses directories that hold something.
    ///
    /// # Errors
    /// What etcdutl says of them.
    pub fn check_is_empty(&self, fs: &DynFs) -> Result<(), StartError> {
        let exists = |path| fs.exists(path).map_err(unusable(path));
        if exists(&self.data_dir)? {
            let names = fs.read_dir(&self.data_dir);
            let staged_wal = self.staged_wal_entry(fs);
            let is_leftover = |name| {
                name == STAGED
                    || name == MEMBER && self.has_unused_member(fs)
                    || Some(name) == staged_wal
            };
            if names.is_ok_and(|names| !names.into_iter().all(is_leftover)) {
                let dir = self.data_dir.display();
                let what = format!("data-dir \"{dir}\" not empty or could not be read");
                return Err(StartError::Other(what));
            }
        }
        let is_reserved = |wal: PathBuf| Path::new(MEMBER).join(SNAP).starts_with(wal);
        match self.wal_dir.as_ref().zip(self.resolved_wal(fs)) {
            Some((wal, _)) if self.inner_wal(fs).is_some_and(is_reserved) => {
                let what = format!("wal-dir \"{}\" would contain the database", wal.display());
                Err(StartError::Other(what))
            }
            Some((wal, resolved)) if fs.exists(&resolved).map_err(unusable(wal))? => {
                let what = format!("wal-dir \"{}\" exists", wal.display());
                Err(StartError::Other(what))
            }
            _ => Ok(()),
        }
    }
}

/// Creates a member around the database that `fill` writes into the staged `snap` directory, which it receives. The
/// cluster ID derives from the token.
///
/// # Errors
/// There is a member, `fill` failed, or the system refused. Nothing is left then, and the space is free.
pub fn create_on_engine<E: From<StartError>>(
    fs: &DynFs,
    place: &MemberPlace,
    identity: &Identity,
    fill: impl FnOnce(&Path) -> Result<Database, E>,
) -> Result<(), E> {
    create_with(fs, place, |staged| {
        let engine = fill(&staged.snap)?.open()?;
        adopt(&*engine, identity, None)?;
        engine.prepare_reopening();
        drop(engine);
        Ok(write_log(
            fs,
            staged,
            identity,
            identity.cluster_id(),
            V2Store::new(),
        )?)
    })
}

/// `fill` writes a database into the staged directories, and calls [`adopt`] and [`write_log`].
pub(super) fn create_with<T, E: From<StartError>>(
    fs: &DynFs,
    place: &MemberPlace,
    fill: impl FnOnce(&DataDir) -> Result<T, E>,
) -> Result<T, E> {
    let predecessor = place.predecessor(fs).filter(|_| !place.data_dir.exists());
    let _lock = lock(fs, &place.data_dir)?;
    if let Some(predecessor) = predecessor {
        varve_vfs::owner::inherit(&place.data_dir, &predecessor);
    }
    let member = place.data_dir.join(MEMBER);
    let stage = |dir: &Path| durable::stage_dir(&**fs, dir, DIR_MODE).map_err(unusable(dir));
    // What an interrupted restore has left may be all that keeps this member from founding a cluster.
    let is_retry = fs.exists(&place.data_dir.join(STAGED)).unwrap_or(true);
    let staged = if place.has_unused_member(fs) {
        restage(fs, place.data_dir.join(STAGED))?
    } else {
        stage(&member)?
    };
    let inner_wal = place.inner_wal(fs);
    let in_member = inner_wal
        .as_ref()
        .and_then(|wal| wal.strip_prefix(MEMBER).ok());
    // One rename places the member together with a WAL inside it.
    let separate_wal = place.resolved_wal(fs).filter(|_| in_member.is_none());
    let staged_wal = match &separate_wal {
        Some(wal) => {
            if fs.exists(wal).map_err(unusable(wal))? {
                return Err(unusable(wal)(ErrorKind::AlreadyExists.into()).into());
            }
            // Only the staged member shows that a staged WAL is a leftover.
            fs.sync_dir(&place.data_dir)
                .map_err(unusable(&place.data_dir))?;
            let is_new = |dir: &&Path| fs.working_dir().is_some() && !dir.exists();
            let new_parents: Vec<_> = wal.ancestors().skip(1).take_while(is_new).collect();
            let staged_wal = stage(&wal.with_added_extension(STAGED_WAL_EXTENSION))?;
            // The WAL is often below a mount point, which belongs to root.
            if fs.working_dir().is_some() {
                for dir in new_parents.into_iter().chain([&*staged_wal]) {
                    varve_vfs::owner::inherit(dir, &staged);
                }
            }
            staged_wal
        }
        None => staged.join(in_member.unwrap_or(WAL.as_ref())),
    };
    let mut guards_start = false;
    let made = (|| {
        let dir = DataDir::with_member(&place.data_dir, staged.clone(), Some(&staged_wal));
        fs.create_dir_all(&dir.snap, DIR_MODE)
            .map_err(unusable(&dir.snap))?;
        let output = fill(&dir)?;
        // A member that was waiting for its peers may have received data meanwhile. The rename then fails.
        if place.has_unused_member(fs) {
            // Until here, its record of the peers keeps the member from founding a cluster. Now the staged directory does.
            fs.sync_dir(&place.data_dir)
                .map_err(unusable(&place.data_dir))?;
            guards_start = true;
            fs.remove_dir_all(&member).map_err(unusable(&member))?;
        }
        durable::place_dir(&**fs, &staged, &member).map_err(unusable(&member))?;
        if let Some(wal) = &separate_wal {
            durable::place_dir(&**fs, &staged_wal, wal).map_err(unusable(wal))?;
        }
        // The server opens the path as it was written, which can pass through a missing directory before `..`.
        if let Some(wal) = &place.wal_dir
            && wal.components().any(|part| part == Component::ParentDir)
        {
            fs.create_dir_all(wal, DIR_MODE).map_err(unusable(wal))?;
        }
        Ok(output)
    })();
    if made.is_err() && !guards_start {
        // The first error is the one that matters; what stays is removed by the next attempt.
        for staged in [&staged, &staged_wal] {
            drop(fs.remove_dir_all(staged));
        }
        // The WAL's parents would make the data directory look used.
        let parents = inner_wal.iter().flat_map(|wal| wal.ancestors().skip(1));
        for parent in
            parents.filter(|parent| separate_wal.is_some() && parent.file_name().is_some())
        {
            let parent = place.data_dir.join(parent);
            if fs.read_dir(&parent).is_ok_and(|names| names.is_empty()) {
                drop(fs.remove_dir_all(&parent));
            }
        }
        if is_retry {
            drop(fs.create_dir_all(&staged, DIR_MODE));
        }
    }
    made
}

/// Makes a path of the real file system absolute, and resolves its links and `..`. It need not exist.
fn resolve(fs: &DynFs, path: &Path) -> PathBuf {
    let Some(mut resolved) = fs.working_dir() else {
        return path.to_owned();
    };
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    resolved
}

/// [`durable::stage_dir`] for a destination that still exists.
fn restage(fs: &DynFs, staged: PathBuf) -> Result<PathBuf, StartError> {
    if fs.exists(&staged).map_err(unusable(&staged))? {
        fs.remove_dir_all(&staged).map_err(unusable(&staged))?;
    }
    fs.create_dir_all(&staged, DIR_MODE)
        .map_err(unusable(&staged))?;
    Ok(staged)
}

/// Keeps a concurrent restore from deleting this one's staging directory as a leftover. Returns `None` on a file
/// system that cannot lock directories.
pub(crate) fn lock(fs: &DynFs, dir: &Path) -> Result<Option<Box<dyn File>>, StartError> {
    durable::create_dir_all(&**fs, dir, DIR_MODE).map_err(unusable(dir))?;
    let opened = fs.open(dir, OpenOptions::read_only());
    match opened.and_then(|handle| handle.try_lock(LockKind::Flock).map(|()| handle)) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(StartError::Other(format!(
            "another restore into {} is in progress",
            dir.display()
        ))),
        Err(error) if is_locking_unsupported(&error) => Ok(None),
        locked => locked.map(Some).map_err(unusable(dir)),
    }
}

/// NFS returns `EBADF` for an exclusive lock on a read-only descriptor, and `ENOLCK` if it has no lock manager.
fn is_locking_unsupported(error: &std::io::Error) -> bool {
    #[cfg(unix)]
    if let Some(Errno::BADF | Errno::NOLCK) = Errno::from_io_error(error) {
        return true;
    }
    matches!(
        error.kind(),
        ErrorKind::Unsupported | ErrorKind::IsADirectory
    )
}

/// A restored database is defragmented if that saves both this many bytes and this fraction of it.
const MIN_RECLAIM_BYTES: u64 = 64 << 10;
const RECLAIM_DIVISOR: u64 = 20;

/// Makes the database that of the new cluster, which continues at `revision` if one is given.
pub(super) fn adopt(
    engine: &dyn Engine,
    identity: &Identity,
    revision: Option<i64>,
) -> Result<(), StartError> {
    let mut batch = Batch::new();
    for bucket in [schema::MEMBERS, schema::MEMBERS_REMOVED] {
        batch.delete_bucket(bucket);
        batch.create_bucket(bucket);
    }
    for member in &identity.members {
        let key = Bytes::from(format!("{:x}", member.id));
        batch.put(schema::MEMBERS, key, to_json(member).into());
    }
    let conf_state = conf_state_json(&identity.conf_state()).to_string();
    batch.put(
        schema::META,
        schema::META_CONF_STATE.into(),
        conf_state.into(),
    );
    continue_at(
        &mut batch,
        (identity.members.len() as u64, FIRST_TERM),
        revision,
    );
    engine.commit(&batch)?;
    // A snapshot has the free and thin pages of its source, which would count against the new cluster's quota.
    if engine.space_estimates().reclaimable_bytes
        > MIN_RECLAIM_BYTES.max(engine.sizes().total_bytes / RECLAIM_DIVISOR)
    {
        engine.reclaim()?;
    }
    Ok(())
}

/// Sets the applied entry. Raises the store's revision with a row that has no key, and schedules the compaction of all
/// earlier ones, as etcdutl does.
pub(crate) fn continue_at(batch: &mut Batch, (index, term): (u64, u64), revision: Option<i64>) {
    let mut meta = |name: &'static str, value: &[u8]| {
        batch.put(schema::META, name.into(), Bytes::copy_from_slice(value));
    };
    meta(schema::META_CONSISTENT_INDEX, &index.to_be_bytes());
    meta(schema::META_TERM, &term.to_be_bytes());
    if let Some(revision) = revision {
        let row = RowKey::put(Revision::new(revision, 0)).encode();
        meta(schema::META_SCHEDULED_COMPACT, &row);
        batch.put(schema::KEY, row, Bytes::new());
    }
}

/// Writes the beginning of the cluster's log, and a raft snapshot behind it, which carries over the user data in `v2`.
pub(super) fn write_log(
    fs: &DynFs,
    DataDir { snap, wal, .. }: &DataDir,
    identity: &Identity,
    cluster_id: u64,
    mut v2: V2Store,
) -> Result<(), StartError> {
    fs.sync_dir(snap).map_err(unusable(snap))?;
    let members = &identity.members;
    let options = WalOptions {
        prefill: false,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let own_id = identity.own_id;
    let mut log = varve_raftnode::create(fs, wal, snap, &[], own_id, cluster_id, options)?;
    log.write_restored_members(members)?;
    let mut cluster = Cluster::new(cluster_id, own_id);
    for member in members {
        cluster.restore_member(member.clone());
    }
    let other = |e: varve_v2store::Error| StartError::Other(e.to_string());
    for old_membership in ["/0/members", "/0/removed_members"] {
        if v2.entry(old_membership).is_some() {
            v2.delete(old_membership, true, true, Time::from_unix_nanos(0))
                .map_err(other)?;
        }
    }
    cluster.complete_v2(&mut v2).map_err(other)?;
    let index = log.last_index();
    log.continue_behind(
        index,
        FIRST_TERM,
        identity.conf_state(),
        v2.to_json().into(),
    )?;
    Ok(())
}

#[cfg(test)]
mod tests;
