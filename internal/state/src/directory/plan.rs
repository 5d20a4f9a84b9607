//! Turns a member's files into the state that it starts with: the database, the entries, the v2 base and the membership.
//!
//! The server executes the [`Plan`], `varve preflight` and `varveutl verify` print it, and `varve recover` runs it on
//! a copy. Nothing here writes. `docs/ARCHITECTURE.md` lists the policies in which the four differ.
use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use varve_backend::{Engine, MemoryEngine};
use varve_diagnosis::advice;
use varve_machine::CompatVersion;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_machine::apply::compat::may_serve_v2;
use varve_machine::apply::conf_change::{preview, promoted};
use varve_machine::apply::reconcile::Records;
use varve_machine::apply::stored_cluster::Rows;
use varve_machine::apply::v2::has_v2_keys_after;
use varve_machine::fingerprint::Fingerprint;
use varve_proto::raftpb::ConfState;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Cluster;
use varve_v2store::Store as V2Store;

use crate::database::{Database, consistent_index};
use crate::evidence::{Files, Pairing, applied_term};
use crate::layout::{DataDir, unusable};
use crate::start_advice::StartAdvice as _;
use crate::stored_log::{is_conf_change, membership_records, open_wal, v2_store};
use crate::stored_release::{StoredRelease, release_for};

mod base;

/// What a member starts with. It depends on no flag.
#[derive(Debug)]
pub struct Plan {
    pub dir: DataDir,
    pub database: Database,
    /// The member's database, or `received`, which is open for reading only.
    pub engine: Arc<dyn Engine>,
    /// A database from the leader that a crash has left uninstalled.
    pub received: Option<PathBuf>,
    /// The index and the term of the last entry in `engine`.
    pub applied: u64,
    pub(crate) applied_term: u64,
    /// The Raft snapshot that the replay starts from, and the entries after it.
    pub boot: Bootstrapped,
    /// The last usable entry of a WAL that ends before `applied`. The snapshot in `boot` is then not on disk yet.
    pub shortened_to: Option<u64>,
    /// The v2 store at that snapshot.
    pub v2: V2Store,
    pub records: Records,
    /// IDs that the files prove to have been members.
    pub known_members: BTreeSet<u64>,
    pub release: StoredRelease,
    /// Whether the WAL looks like another cluster's, or like one from before a restore. This is no proof.
    pub(crate) seems_unrelated: bool,
}

/// The flags that decide whether a member may execute a plan.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub compat: CompatVersion,
    pub is_forced: bool,
    pub gives_up_v2_keys: bool,
}

impl Plan {
    /// `own` is the open `database`, with its `fingerprint`, and `boot` is the open WAL.
    ///
    /// # Errors
    /// The files are unreadable or do not belong together.
    pub fn new(
        dir: &DataDir,
        database: &Database,
        own: Arc<dyn Engine>,
        fingerprint: Option<Fingerprint>,
        mut boot: Bootstrapped,
    ) -> Result<Self, StartError> {
        let (fs, mut engine, mut received) = (&database.fs, own, None);
        if !boot.is_new {
            Pairing::check((fs, dir), &*engine, fingerprint, &boot)?;
            base::start_after_restore(fs, dir, &mut boot)?;
            let (index, path) = (
                consistent_index(&*engine)?,
                dir.received_db(boot.snapshot_index),
            );
            let is_behind = index < boot.snapshot_index;
            if is_behind && !fs.exists(&path).map_err(unusable(&path))? {
                database.check_unused_file(&*engine, index)?;
                return Err(StartError::DatabaseBehind {
                    path: database.path(),
                    what: format!(
                        "the database is at raft index {index}, but the newest snapshot is at {} and {} does not exist",
                        boot.snapshot_index,
                        path.display()
                    ),
                });
            }
            database.check_unused_file(&*engine, index.max(boot.last_index()))?;
            if is_behind {
                engine = Arc::new(database.open_read_only(&path)?);
                received = Some(path);
            }
        }
        // Older etcd leaders do not advance the consistent index for every entry, but a received database does contain
        // everything up to its snapshot.
        let applied = consistent_index(&*engine)?.max(boot.snapshot_index);
        let applied_term = applied_term(&*engine)?.max(boot.snapshot_term());
        let mut rows = Rows::of_snapshot(&*engine.snapshot()?)?;
        (rows.cluster.cluster_id, rows.cluster.local_id) = (boot.cluster_id, boot.node_id);
        let mut seems_unrelated = base::has_unlogged_keys(&*engine, &boot, applied)?;
        let skipped =
            base::start_at_database(&mut boot, dir, database, &rows, applied, applied_term)?;

        // etcd 3.4 commits rows without the index, so they can be ahead of it.
        let known_members = (rows.cluster.members().map(|member| member.id))
            .chain(rows.cluster.removed())
            .chain(promoted(&boot.conf_changes_where(is_conf_change)))
            .chain([boot.node_id])
            .collect();
        let v2 = v2_store(&boot)?;
        let mut records = membership_records(fs, dir, &boot, rows, &v2, applied)?;
        if boot.last_index() == boot.snapshot_index {
            records.forget_runs_before_restore();
        }
        seems_unrelated |= skipped.had_other_voters || records.are_unrelated();
        Ok(Self {
            dir: dir.clone(),
            database: database.clone(),
            release: StoredRelease::read(&*engine)?,
            engine,
            received,
            applied,
            applied_term,
            boot,
            shortened_to: skipped.shortened_to,
            v2,
            records,
            known_members,
            seems_unrelated,
        })
    }

    /// Plans for a tool, without locking or repairing the WAL. `own` is the open database, if the caller has locked it.
    pub fn read(files: &Files, own: Option<Arc<dyn Engine>>) -> Result<Self, StartError> {
        let files = files.dry_run()?;
        let (Files { fs, dir, .. }, mut database) = (&files, files.database()?);
        database.options.btree.mmap = false;
        dir.identify(fs)?;
        let own = match own {
            Some(own) => own,
            None => database
                .inspect()?
                .unwrap_or_else(|| Arc::new(MemoryEngine::new())),
        };
        let boot = open_wal(fs, dir, &database, &*own, files.brief_wal_options())?;
        let fingerprint = Fingerprint::read(&*own.snapshot()?)?;
        Self::new(dir, &database, own, fingerprint, boot)
    }

    /// The policy of a start without flags.
    pub fn default_policy(&self) -> Result<Policy, StartError> {
        let version = self.release.version(&self.boot)?;
        Ok(Policy {
            compat: version.map_or_default(release_for),
            is_forced: false,
            gives_up_v2_keys: false,
        })
    }

    /// Returns the Raft configuration that the member starts with.
    ///
    /// # Errors
    /// The member has lost entries that it acknowledged to its peers, the records of the membership conflict, the cluster
    /// is too new, v2 keys would be lost, or the member was removed.
    pub fn admit(&self, policy: Policy) -> Result<ConfState, StartError> {
        let (Self { records, boot, .. }, compat) = (self, policy.compat);
        let listed = records.rows.cluster.members().map(|member| member.id);
        if let Some(last) = self.shortened_to
            && !policy.is_forced
            && !listed.eq([boot.node_id])
        {
            return Err(StartError::LogLost(format!(
                "{}: the database is at raft index {}, but the WAL in {} ends at {last}: this member lost entries \
                 that it acknowledged to its cluster, or its database was replaced by a newer one",
                self.database.path().display(),
                self.applied,
                self.dir.wal.display(),
            )));
        }
        let conf_state = if policy.is_forced {
            records.resolve_for_new_cluster()
        } else {
            records.resolve().ok_or_else(|| {
                StartError::unrecovered(None, records.mismatch(), advice::MEMBER_LISTS_DIFFER)
            })?
        };
        let cluster = records.members(&conf_state);
        self.release.check(compat, &cluster)?;
        // Once the cluster is upgraded to 3.6, no member can serve or delete them.
        if !policy.gives_up_v2_keys
            && !compat.has_v2_api()
            && may_serve_v2(cluster.version())
            && has_v2_keys_after(self.v2.clone(), boot)?
        {
            return Err(StartError::Other(format!(
                "the data directory contains v2 API keys, which etcd {compat} does not support and this member would lose: \
                 start it with --compat-version 3.5, and add --enable-v2 if you want to delete them. To give them up, \
                 set --v2-deprecation=write-only-skip-check"
            )));
        }
        let committed = self.applied + 1..=boot.commit_index();
        let changes = boot
            .conf_changes_where(|entry| is_conf_change(entry) && committed.contains(&entry.index));
        refuse_removed(&preview(
            cluster,
            &changes,
            Some(&|id| self.known_members.contains(&id)),
        ))?;
        Ok(conf_state)
    }

    /// The B+tree file that the member starts from, unless it starts from another engine's store.
    pub fn btree_file(&self) -> Option<PathBuf> {
        let own = (self.database.kind == EngineKind::Btree).then(|| self.database.path());
        self.received.clone().or(own)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.received {
            Some(path) => write!(f, "the received database {}", path.display())?,
            None => f.write_str("the database")?,
        }
        let last = self.shortened_to.unwrap_or(self.boot.last_index());
        write!(
            f,
            " has applied WAL entries up to index {} of {last}",
            self.applied
        )
    }
}

/// Checks every page of a B+tree file. One that etcd wrote has no checksums, and a scan could miss rows in a broken tree.
pub fn check_pages(database: &Database, path: &Path) -> Result<(), StartError> {
    let mut errors = database.open_read_only(path)?.check().errors.into_iter();
    errors.next().map_or(Ok(()), |error| Err(error.into()))
}

/// The rule of [`Plan::admit`] that a peer's verdict on a conf change can affect, so it is repeated after the replay.
pub fn refuse_removed(cluster: &Cluster) -> Result<(), StartError> {
    if cluster.is_removed(cluster.local_id) {
        let reason = format!(
            "the member has been permanently removed from the cluster: {:x}; its data directory cannot \
             be used again",
            cluster.local_id
        );
        return Err(StartError::unrecovered(None, reason, advice::REMOVED));
    }
    Ok(())
}
