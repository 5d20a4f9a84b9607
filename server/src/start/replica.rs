//! What a member replicates: its store, and the state machine over it.
//!
//! Made from an opened data directory before any thread runs; by `start`, and by `stepped` for a member
//! that has no threads.
use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::RwLock;
use varve_backend::{Backend, BackendOptions};
use varve_machine::apply::conf_change::{Verdicts, learner_count};
use varve_machine::apply::reconcile::Membership;
use varve_machine::apply::stored_cluster::ClusterView;
use varve_machine::apply::stored_versions::Storage;
use varve_machine::apply::v2_store::{V2View, WallClock, has_user_data};
use varve_machine::apply::waiters::Waiters;
use varve_machine::apply::{Alarms, Applier, ApplierParts, LocalOptions};
use varve_machine::auth::AuthStore;
use varve_machine::{Seeded, StartError};
use varve_mvcc::schema;
use varve_mvcc::store::{Store, StoreOptions};
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::database::{Database, consistent_index};
pub(crate) use varve_state::directory::plan::refuse_removed;
use varve_state::directory::plan::{Plan, Policy};
use varve_state::forced::Forced;
use varve_state::layout::DataDir;
use varve_state::recover::Bump;
use varve_v2store::Store as V2Store;

use crate::config::{Config, EngineKind};
use crate::duties::unlisted_voters::UnlistedVoters;
use crate::member::digest::Pins;
use crate::member::events::AppliedObserver;
use crate::member::fence::Fence;
use crate::observe::metrics::Metrics;
use crate::peers::links::MemberLinks;
use crate::runtime::system_time;
use crate::start::bootstrap::Opened;
use crate::start::force;

/// A store and the log that goes with it.
pub(crate) struct Stored {
    pub(crate) store: Store,
    pub(crate) boot: Bootstrapped,
    /// Raft index that the database contains.
    pub(crate) durable_index: u64,
    /// See [`Opened::remotes`].
    pub(crate) remotes: Vec<Member>,
    pub(crate) membership: Membership,
    /// IDs that the files or the joined cluster prove to have been members.
    pub(crate) known_members: BTreeSet<u64>,
    pub(crate) unlisted_voters: UnlistedVoters,
    /// Unless this is off, the member may not run before [`Self::complete_force`].
    pub(super) pending_bump: Bump,
    v2: V2Store,
}

/// A state machine, and what it shares with the rest of the member.
pub(crate) struct Replica {
    pub(crate) applier: Applier,
    pub(crate) boot: Bootstrapped,
    pub(crate) cluster: ClusterView,
    pub(crate) alarms: Alarms,
    pub(crate) auth: AuthStore,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) v2: V2View,
    pub(crate) pins: Arc<Pins>,
    pub(crate) fence: Arc<Fence>,
}

impl Stored {
    /// Executes the plan, if the flags admit it.
    pub(crate) fn open(
        opened: Opened,
        config: &Config,
        backend: BackendOptions,
        options: StoreOptions,
    ) -> Result<Self, StartError> {
        let Opened {
            plan,
            own,
            remotes,
            unfinished_force,
            ..
        } = opened;
        let is_forced = config.force_new_cluster && !plan.boot.is_new || unfinished_force.is_some();
        let admitted = plan.admit(Policy {
            compat: config.compat,
            is_forced,
            gives_up_v2_keys: config.skip_v2_check,
        });
        let Plan {
            dir,
            database,
            mut engine,
            applied: durable_index,
            mut boot,
            v2,
            records,
            mut known_members,
            ..
        } = plan;
        if let Some(received) = &plan.received {
            drop(engine);
            engine = database.receive(received)?;
            drop(own);
            database.discard_replaced();
        }
        let stored_index = consistent_index(&*engine)?;
        let backend = Backend::open(engine, backend)?;
        backend.defer_commits_on_shortage();
        let store = Store::open(backend, options)?;
        // Only these two checks use every compaction's hash. Any other caller gets the newest on request.
        if config.corruption.compact_hash.is_none() && !config.serve_as_learner {
            store.defer_compaction_hashes();
        }
        varve_state::database::init_auth_revision(&store)?;
        if database.kind == EngineKind::Btree && stored_index > 0 {
            // Checksums that this start computed are stored only by a commit. Without one, a restart would compute them
            // again, over whatever has become corrupt since.
            let (key, index) = (schema::META_CONSISTENT_INDEX, stored_index.to_be_bytes());
            let mut txn = store.write();
            txn.put_raw(schema::META, key.into(), index.to_vec().into());
            txn.end();
        }
        // As in etcd, a running member's file has every bucket, which tools that read it rely on.
        store.backend().commit_or_defer()?;
        if stored_index < durable_index {
            // The next start must not look for the received file again.
            let mut txn = store.write();
            txn.set_applied(durable_index, boot.snapshot_term());
            txn.end_durable()?;
        }
        // Only now, because `varveutl repair-members` needs the received database in place.
        let conf_state = admitted?;
        if let Some(log_index) = plan.shortened_to {
            tracing::warn!(
                database_index = durable_index,
                log_index,
                "the database is ahead of the WAL; resuming from the database's index, without any v2 writes after the WAL's end"
            );
            boot.save_restart()?;
        }
        known_members.extend(remotes.iter().map(|member| member.id));
        let unlisted_voters = if is_forced {
            Vec::new()
        } else {
            records.unlisted_voters()
        };
        let unlisted_voters = UnlistedVoters::new(unlisted_voters, &database.fs, &dir.wal);
        let membership = records.into_membership(&conf_state);
        boot.set_configuration(durable_index, conf_state);
        // Last, because it appends to the WAL.
        let pending_bump = if is_forced {
            force::remove_others(&mut boot, (&store, durable_index), config, unfinished_force)?
        } else {
            Bump::Off
        };
        Ok(Self {
            store,
            boot,
            durable_index,
            remotes,
            membership,
            known_members,
            unlisted_voters,
            pending_bump,
            v2,
        })
    }

    /// Applies the log, bumps the revision and closes the files.
    pub(super) fn complete_force(
        self,
        config: &Config,
        database: Database,
    ) -> Result<(), StartError> {
        let (known, limit) = (self.known_members, config.max_learners);
        let forced = Forced {
            database,
            store: self.store,
            applied: self.durable_index,
            boot: self.boot,
            v2: self.v2,
            membership: self.membership,
            // As a member decides that reaches no peer.
            verdicts: Box::new(move |_, id, cluster: &Cluster| {
                known.contains(&id) || learner_count(cluster) < limit
            }),
            local: local_options(config, Arc::new(|| system_time().into())),
        };
        let revision = forced.bump(self.pending_bump, system_time())?;
        tracing::warn!(
            revision,
            "bumped the revision and compacted all earlier ones, because the removed voters may have had later writes"
        );
        Ok(())
    }
}

/// The state machine over an opened store.
pub(crate) fn assemble(
    stored: Stored,
    config: &Config,
    metrics: &Arc<Metrics>,
    (links, verdicts): (MemberLinks, Box<dyn Verdicts>),
    database: Database,
    clock: WallClock,
    seeded: Seeded,
) -> Result<Replica, StartError> {
    let Stored {
        store,
        boot,
        durable_index,
        membership,
        v2,
        ..
    } = stored;
    if let Some(quota_bytes) = config.quota_bytes() {
        tell_quota(quota_bytes, database.kind);
    }
    // etcd 3.6 does not start from a snapshot with v2 keys, even if the log deletes them.
    let needs_snapshot = !config.compat.has_v2_api() && has_user_data(&v2);
    let cluster = Arc::new(RwLock::new(membership.cluster.clone()));
    let view = store.backend().view();
    let alarms = Alarms::load(&view)?;
    let auth = AuthStore::load(&view, config.auth.simple_ttl, config.auth.bcrypt_cost)?;
    let storage = Storage::of(&view, config.compat, cluster.read().version())?;
    drop(view);
    let waiters = Arc::new(Waiters::default());
    let v2 = Arc::new(RwLock::new(v2));
    let pins = Pins::new(store.clone(), database.kind, config.quota_bytes());
    pins.set_conf_state(&boot.conf_state);
    let dir = DataDir::with_member(&config.data_dir, varve_vfs::parent_dir(&database.dir), None);
    let fence = Arc::new(Fence::load(database.fs.clone(), dir, &membership.cluster)?);
    let parts = ApplierParts {
        store,
        cluster: Arc::clone(&cluster),
        v2: Arc::clone(&v2),
        storage,
        alarms: alarms.clone(),
        auth: auth.clone(),
        waiters: Arc::clone(&waiters),
        observer: Box::new(AppliedObserver {
            metrics: Arc::clone(metrics),
            links,
            pins: Arc::clone(&pins),
            fence: Arc::clone(&fence),
            slow: config.warning_apply_duration,
        }),
        verdicts,
        durable_index,
        database: Box::new(database),
        seeded,
    };
    let adds_voters = membership.adds_voters;
    let mut applier = Applier::new(parts, membership, local_options(config, clock));
    if adds_voters {
        // A snapshot makes the correction final, so a quorum of the corrected voters must first commit an entry.
        applier.defer_snapshot(boot.last_index() + 1);
    }
    if needs_snapshot {
        applier.request_snapshot();
    }
    Ok(Replica {
        applier,
        boot,
        cluster,
        alarms,
        auth,
        waiters,
        v2,
        pins,
        fence,
    })
}

fn local_options(config: &Config, clock: WallClock) -> LocalOptions {
    LocalOptions {
        clock,
        compat: config.compat,
        persist_lease_checkpoints: config.lease_checkpoints.persist,
        quota_bytes: config.quota_bytes(),
    }
}

/// Says what a large quota means, which depends on the engine.
fn tell_quota(quota_bytes: u64, engine: EngineKind) {
    /// As etcd has it.
    const RECOMMENDED_MAXIMUM: u64 = 8 << 30;
    match engine {
        EngineKind::Lsm => tracing::info!(
            quota_bytes,
            "the backend quota applies to live data and the key index, not to file sizes"
        ),
        EngineKind::Btree if quota_bytes > RECOMMENDED_MAXIMUM => tracing::warn!(
            "quota-backend-bytes {quota_bytes} is above the recommended maximum {RECOMMENDED_MAXIMUM}"
        ),
        _ => {}
    }
}
