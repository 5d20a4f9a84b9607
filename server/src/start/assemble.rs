//! Opens a recovered data directory and builds the member on it. A server and a simulation differ only in their
//! [`Surroundings`], and in how they run the Raft node.
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_backend::BackendOptions;
use varve_diagnosis::advice;
use varve_machine::apply::conf_change::Verdicts;
use varve_machine::apply::v2_store::V2View;
use varve_machine::auth::TokenProvider;
use varve_machine::{Seeded, StartError};
use varve_mvcc::store::{Store, StoreOptions};
use varve_raftnode::{Bootstrapped, Node, NodeConfig, RequestIds, StateMachine};
use varve_state::StartAdvice as _;
use varve_state::database::Database;
use varve_state::recover::Bump;

use super::bootstrap::{self, Opening};
use super::host::MemberHost;
use super::join::FirstStart;
use super::options::{backend_options, node_config, store_options};
use super::reclaim::give_back_unused;
use super::repair::{HttpNetwork, Repair};
use super::replica::{self, Stored};
use super::store_failure::StoreFailure;
use super::{discovery, log, release};
use crate::config::Config;
use crate::duties::fork_check::ForkCheck;
use crate::duties::unlisted_voters::UnlistedVoters;
use crate::member::core::{Core, CoreParts};
use crate::member::events::{LeaderElected, MemberObserver};
use crate::observe::metrics::Metrics;
use crate::peers::client::PeerClient;
use crate::peers::links::{Links, MemberLinks};
use crate::runtime::{system_time, unix_ms};

/// An opened data directory.
pub(crate) struct Parts {
    /// The flags, completed from the directory.
    pub(crate) config: Config,
    pub(crate) stored: Stored,
    metrics: Arc<Metrics>,
    database: Database,
    store_failure: StoreFailure,
    fork_check: Arc<ForkCheck>,
}

/// What a member uses besides its files.
pub(crate) struct Surroundings {
    pub(crate) links: Arc<dyn Links>,
    pub(crate) client: PeerClient,
    pub(crate) verdicts: Box<dyn Verdicts>,
    pub(crate) request_id_seed: u64,
    pub(crate) removed_grace: Duration,
    pub(crate) seeded: Seeded,
}

/// What a Raft node is started with, and the stores behind its state machine.
pub(crate) struct NodeParts<'a> {
    pub(crate) boot: Bootstrapped,
    pub(crate) config: NodeConfig,
    pub(crate) state: Box<dyn StateMachine>,
    pub(crate) observer: Arc<MemberObserver>,
    pub(crate) store: &'a Store,
    pub(crate) v2: &'a V2View,
}

/// A member that has not yet replayed its WAL.
pub(crate) struct Assembled {
    pub(crate) core: Arc<Core>,
    pub(crate) host: Arc<MemberHost>,
    pub(crate) observer: Arc<MemberObserver>,
    pub(crate) shutdown: watch::Sender<bool>,
    pub(crate) fork_check: Arc<ForkCheck>,
    pub(crate) unlisted_voters: UnlistedVoters,
}

impl Parts {
    /// A member without a WAL gets the identity `first`, or else the one from its flags and its peers. `tune` can change
    /// the options of the store.
    pub(crate) fn open(
        repair: &Repair<'_>,
        network: &HttpNetwork<'_>,
        first: Option<&FirstStart>,
        tune: impl FnOnce(&mut BackendOptions, &mut StoreOptions),
    ) -> Result<Self, StartError> {
        let (fs, dir, client) = (&repair.fs, &repair.dir, &network.client);
        repair.record_force()?;
        let mut config = repair.config.clone();
        config.force_new_cluster = repair.forces_new_cluster()?;
        let resumes_join = repair.journal()?.has_joined && config.initial_cluster_is_new;
        config.initial_cluster_is_new &= !resumes_join;
        let explain = |error: StartError| match error {
            StartError::Unrecovered { .. } if resumes_join => {
                let reason = format!(
                    "--initial-cluster-state=new is ignored, because {} records that this member began to join a \
                     restored cluster",
                    dir.repair_journal().display()
                );
                StartError::unrecovered(Some(error), reason, advice::UNFINISHED_JOIN)
            }
            error => error,
        };
        let database = repair.database()?;
        config.engine = Some(database.kind);
        let open = |config: &Config| {
            bootstrap::open(&Opening {
                fs,
                dir,
                config,
                database: &database,
                wal: repair.wal,
                first: &|| match first {
                    Some(first) => Ok(first.clone()),
                    None => network
                        .block_on(discovery::first_start(config, client))
                        .map_err(explain),
                },
            })
        };
        let opened = open(&config)?;
        let ask = || network.block_on(release::ask_peers(repair.config, &opened, client));
        release::settle(&mut config, &opened, &ask)?;
        log::configuration(&config, !opened.plan.boot.is_new);
        let (metrics, store_failure) = (Arc::new(Metrics::new(&config)), StoreFailure::default());
        let mut backend = backend_options(&config, &metrics, &store_failure);
        let mut options = store_options(&config, &metrics);
        tune(&mut backend, &mut options);
        let is_stamped = opened.is_stamped;
        let mut stored = Stored::open(opened, &config, backend.clone(), options.clone())?;
        if stored.pending_bump != Bump::Off {
            // A forced start waits for none of them.
            let unlisted_voters = stored.unlisted_voters.clone();
            stored.complete_force(&config, database.clone())?;
            let config = Config {
                force_new_cluster: false,
                ..config.clone()
            };
            stored = Stored::open(open(&config)?, &config, backend, options)?;
            stored.unlisted_voters = unlisted_voters;
        }
        if let Some(threshold) = config.bootstrap_defrag_bytes {
            give_back_unused(&stored.store, threshold)?;
        }
        let (membership, commit) = (&stored.membership, stored.boot.commit_index());
        network.block_on(
            stored
                .unlisted_voters
                .check(client, &membership.cluster, commit),
        )?;
        let fork_check = ForkCheck::new(
            (fs, dir),
            (&stored.boot, is_stamped),
            membership.may_have_forked,
            config.force_new_cluster,
        )?;
        Ok(Self {
            config,
            stored,
            metrics,
            database,
            store_failure,
            fork_check,
        })
    }

    pub(crate) fn assemble(
        self,
        surroundings: Surroundings,
        start_node: impl FnOnce(NodeParts<'_>) -> Result<Node, StartError>,
    ) -> Result<Assembled, StartError> {
        let Self {
            config,
            stored,
            metrics,
            database,
            store_failure,
            fork_check,
        } = self;
        let (id, fs) = (stored.boot.node_id, database.fs.clone());
        let (store, unlisted_voters) = (stored.store.clone(), stored.unlisted_voters.clone());
        let voters = stored.remotes.iter().filter(|it| !it.is_learner);
        let other_voters: Vec<_> = voters.map(|it| it.id).collect();
        let tokens = TokenProvider::load(&config.auth)?;
        let links = MemberLinks::new(surroundings.links, id);
        let replica = replica::assemble(
            stored,
            &config,
            &metrics,
            (links.clone(), surroundings.verdicts),
            database,
            Arc::new(|| system_time().into()),
            surroundings.seeded,
        )?;
        let observer = Arc::new(MemberObserver {
            metrics: Arc::clone(&metrics),
            waiters: Arc::clone(&replica.waiters),
            leader: watch::Sender::new((0, 0)),
            elected: LeaderElected::default(),
            ending: watch::Sender::new(None),
            last: Mutex::new(0),
            shedding: watch::Sender::new(false),
            automation: config.automation,
            removed_grace: surroundings.removed_grace,
            snapshots_saved: AtomicUsize::new(0),
        });
        // Before the node starts, so that its first leader counts as a change.
        let leader = observer.leader.subscribe();
        let node = start_node(NodeParts {
            boot: replica.boot,
            config: node_config(&config, unix_ms()),
            state: Box::new(replica.applier),
            observer: Arc::clone(&observer),
            store: &store,
            v2: &replica.v2,
        })?;
        for id in &other_voters {
            node.report_voters(*id, other_voters.len() + 1);
        }
        node.set_leader_priority(config.leader_priority);
        node.set_serve_as_learner(config.serve_as_learner);
        node.set_fenced(replica.fence.is_set());
        store_failure.connect(&node, &store);
        let host = Arc::new(MemberHost::new(
            node.clone(),
            Arc::clone(&replica.cluster),
            observer.ending.clone(),
            Arc::clone(&metrics),
            fs.clone(),
            config.automation.early_election,
            Arc::clone(&fork_check),
        ));
        let shutdown = watch::Sender::new(false);
        let core = Arc::new(Core::new(CoreParts {
            config,
            store,
            node,
            cluster: replica.cluster,
            alarms: replica.alarms,
            auth: replica.auth,
            tokens,
            waiters: replica.waiters,
            v2: replica.v2,
            pins: replica.pins,
            fence: replica.fence,
            fs,
            metrics,
            request_ids: RequestIds::new(id, surroundings.request_id_seed),
            leader,
            elected: observer.elected.clone(),
            links,
            client: surroundings.client,
            shutdown: shutdown.subscribe(),
            shedding: observer.shedding.subscribe(),
            seeded: surroundings.seeded,
        }));
        Ok(Assembled {
            core,
            host,
            observer,
            shutdown,
            fork_check,
            unlisted_voters,
        })
    }
}
