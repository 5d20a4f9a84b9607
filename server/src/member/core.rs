//! The member as its services see it: propose and wait, read, ask for facts.
//!
//! Shared by every connection (`Arc<Core>`); nothing here blocks a runtime thread.
use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use varve_backend::Export;
use varve_machine::apply::downgrade::Downgrade;
use varve_machine::apply::stored_cluster::ClusterView;
use varve_machine::apply::v2_store::V2View;
use varve_machine::apply::waiters::Waiters;
use varve_machine::apply::{Alarms, stored_versions};
use varve_machine::auth::{AuthStore, Identity, TokenProvider};
use varve_machine::propose::Context;
use varve_machine::{Seeded, StartError};
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, alarm_request};
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::Member;
use varve_raftnode::{Node, RequestIds};
use varve_settings::protections::RequiredAuth;
use varve_state::layout::DataDir;
use varve_state::log_check::Lineage;
use varve_vfs::DynFs;

use crate::admission::Admission;
use crate::config::{CompatVersion, Config};
use crate::member::backlog::BacklogLimit;
use crate::member::checkpoints::Checkpoints;
use crate::member::copy;
use crate::member::digest::Pins;
use crate::member::disk::DiskReads;
use crate::member::events::{LeaderElected, LeaderWatch};
use crate::member::fence::Fence;
use crate::member::handover::Handover;
use crate::member::pacing::ScrubPacer;
use crate::member::quota_state::Quota;
use crate::member::readers::Readers;
use crate::member::reads;
use crate::member::times::Times;
use crate::observe::audit::AuditLog;
use crate::observe::load::Ledger;
use crate::observe::metrics::Metrics;
use crate::observe::watches::Watches;
use crate::peers::client::PeerClient;
use crate::peers::links::MemberLinks;

/// A read round that takes longer is counted as slow.
const SLOW_READ_INDEX: Duration = Duration::from_secs(1);

/// What every response header starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) raft_term: u64,
}

/// The figures of raft that services report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RaftStatus {
    pub(crate) leader: u64,
    pub(crate) term: u64,
    pub(crate) commit_index: u64,
    pub(crate) applied_index: u64,
    pub(crate) is_leader: bool,
    pub(crate) is_learner: bool,
}

/// What a core is made of.
pub(crate) struct CoreParts {
    pub(crate) config: Config,
    pub(crate) store: Store,
    pub(crate) node: Node,
    pub(crate) cluster: ClusterView,
    pub(crate) alarms: Alarms,
    pub(crate) auth: AuthStore,
    pub(crate) tokens: TokenProvider,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) v2: V2View,
    pub(crate) pins: Arc<Pins>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) fs: DynFs,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) request_ids: RequestIds,
    pub(crate) leader: LeaderWatch,
    pub(crate) elected: LeaderElected,
    pub(crate) links: MemberLinks,
    pub(crate) client: PeerClient,
    pub(crate) shutdown: watch::Receiver<bool>,
    pub(crate) shedding: watch::Receiver<bool>,
    pub(crate) seeded: Seeded,
}

/// The member.
pub(crate) struct Core {
    parts: CoreParts,
    cluster_id: u64,
    member_id: u64,
    request_timeout: Duration,
    quota: Quota,
    admission: Admission,
    pub(crate) scrub_pacer: ScrubPacer,
    pub(super) backlog_limit: BacklogLimit,
    ledger: Arc<Ledger>,
    watches: Watches,
    audit: OnceLock<Arc<AuditLog>>,
    /// Reasons for which the health service says that this member does not serve.
    pauses: watch::Sender<u32>,
    times: Times,
    handover: Handover,
    pub(crate) checkpoints: Checkpoints,
    /// Whether the store was failed because a quorum has other contents.
    pub(crate) is_outvoted: AtomicBool,
    /// The lineage, and whether the member had run before this start. `None` until the fork check runs.
    pub(crate) lineage: Mutex<Option<(Lineage, bool)>>,
    /// Passwords that may be hashed at once. Hashing is slow by design; requests keep the other cores.
    hashing: Arc<Semaphore>,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core")
            .field("member_id", &self.member_id)
            .finish_non_exhaustive()
    }
}

impl Core {
    pub(crate) fn new(parts: CoreParts) -> Self {
        let (cluster_id, member_id) = {
            let cluster = parts.cluster.read();
            (cluster.cluster_id, cluster.local_id)
        };
        Self {
            cluster_id,
            member_id,
            request_timeout: Duration::from_secs(5) + 2 * parts.config.election_timeout,
            quota: Quota::default(),
            admission: Admission::new(&parts.config, Instant::now()),
            scrub_pacer: ScrubPacer::new(parts.config.scrub_rate),
            backlog_limit: BacklogLimit::default(),
            ledger: Ledger::new(Instant::now()),
            watches: Watches::default(),
            audit: OnceLock::new(),
            pauses: watch::Sender::new(0),
            times: Times::default(),
            handover: Handover::default(),
            checkpoints: Checkpoints::default(),
            is_outvoted: AtomicBool::new(false),
            lineage: Mutex::default(),
            hashing: Arc::new(Semaphore::new(hashing_threads())),
            parts,
        }
    }

    pub(crate) fn store(&self) -> &Store {
        &self.parts.store
    }

    pub(crate) fn config(&self) -> &Config {
        &self.parts.config
    }

    pub(crate) fn seeded(&self) -> Seeded {
        self.parts.seeded
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    pub(crate) fn node(&self) -> &Node {
        &self.parts.node
    }

    pub(crate) fn waiters(&self) -> &Arc<Waiters> {
        &self.parts.waiters
    }

    pub(crate) fn quota(&self) -> &Quota {
        &self.quota
    }

    pub(crate) fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(crate) fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    pub(crate) fn watches(&self) -> &Watches {
        &self.watches
    }

    pub(crate) fn audit(&self) -> Option<&Arc<AuditLog>> {
        self.audit.get()
    }

    /// Opens the audit log, if one is configured.
    pub(crate) fn open_audit_log(&self) -> Result<(), StartError> {
        let config = self.config();
        if let Some(path) = &config.limits.audit_log {
            let metrics = self.metrics().audit().clone();
            let log = AuditLog::open(
                path,
                config.limits.audit_log_max_bytes,
                config.limits.audit_log_max_files,
                metrics,
            )
            .map_err(|error| {
                StartError::Other(format!(
                    "failed to open --audit-log {}: {error}",
                    path.display()
                ))
            })?;
            self.audit.get_or_init(|| log);
        }
        Ok(())
    }

    /// How long a request may wait for Raft.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.request_timeout
    }

    /// Which revision there was when.
    pub(crate) fn times(&self) -> &Times {
        &self.times
    }

    pub(crate) fn handover(&self) -> &Handover {
        &self.handover
    }

    pub(crate) fn pins(&self) -> &Arc<Pins> {
        &self.parts.pins
    }

    pub(crate) fn fence(&self) -> &Arc<Fence> {
        &self.parts.fence
    }

    pub(crate) fn readers(&self) -> &Arc<Readers> {
        &self.parts.pins.readers
    }

    pub(crate) fn files(&self) -> (&DynFs, DataDir) {
        let config = self.config();
        (
            &self.parts.fs,
            DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
        )
    }

    pub(crate) fn database_is_copy(&self) -> bool {
        let (fs, dir) = self.files();
        copy::is_marked(fs, &dir.snap)
    }

    pub(crate) fn confirm_database(&self) {
        let (fs, dir) = self.files();
        copy::confirm(fs, &dir.snap);
    }

    /// True while the disk is too slow for this member to serve clients.
    pub(crate) fn shedding(&self) -> &watch::Receiver<bool> {
        &self.parts.shedding
    }

    /// The store of the v2 API.
    pub(crate) fn v2(&self) -> &V2View {
        &self.parts.v2
    }

    pub(crate) fn cluster(&self) -> &ClusterView {
        &self.parts.cluster
    }

    /// All members but this one.
    pub(crate) fn other_members(&self) -> Vec<Member> {
        let cluster = self.parts.cluster.read();
        let others = cluster.members().filter(|m| m.id != self.member_id);
        others.cloned().collect()
    }

    /// The connections to the other members.
    pub(crate) fn links(&self) -> &MemberLinks {
        &self.parts.links
    }

    /// For what is asked of other members beside raft's traffic.
    pub(crate) fn peer_client(&self) -> &PeerClient {
        &self.parts.client
    }

    pub(crate) fn member_id(&self) -> u64 {
        self.member_id
    }

    pub(crate) fn header(&self) -> Header {
        Header {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            raft_term: self.parts.node.status().term,
        }
    }

    pub(crate) fn raft_status(&self) -> RaftStatus {
        let status = self.parts.node.status();
        RaftStatus {
            leader: status.leader,
            term: status.term,
            commit_index: status.commit,
            applied_index: status.applied,
            is_leader: status.is_leader,
            is_learner: status.is_learner,
        }
    }

    /// When the present leader was elected, if that happened while this member ran.
    pub(crate) fn leader_elected(&self) -> Option<Instant> {
        self.parts.elected.at()
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.parts.node.status().leader != 0
    }

    /// Told when the leader changes.
    pub(crate) fn leader_watch(&self) -> LeaderWatch {
        self.parts.leader.clone()
    }

    pub(crate) fn cluster_version(&self) -> Option<String> {
        self.parts.cluster.read().version().map(str::to_owned)
    }

    /// The release whose schema the database has, such as `3.6.0`; `None` for one of etcd 3.4, and for one
    /// that cannot be read.
    pub(crate) async fn schema_version(&self) -> Option<String> {
        let read = |store: &Store| Ok(stored_versions::schema_version(&store.backend().view())?);
        self.disk().read(read).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to detect the schema version");
            None
        })
    }

    /// The storage version that the database records; etcd 3.5 records none.
    ///
    /// # Errors
    /// The database could not be read.
    pub(crate) fn storage_version(&self) -> Result<Option<String>, Status> {
        let view = self.parts.store.backend().view();
        Ok(stored_versions::storage_version(&view)?)
    }

    /// The downgrade that this member knows of.
    ///
    /// # Errors
    /// The database could not be read.
    pub(crate) async fn downgrade(&self) -> Result<Downgrade, Status> {
        let read = |store: &Store| {
            Downgrade::load(&store.backend().view()).map_err(|e| Status::unknown(e.to_string()))
        };
        self.disk().read(read).await
    }

    /// Use this for each read of a row on an event loop.
    pub(crate) fn disk(&self) -> &DiskReads {
        &self.pins().disk
    }

    /// The active alarms.
    pub(crate) fn alarms(&self) -> Vec<AlarmMember> {
        self.parts.alarms.list(AlarmType::None)
    }

    /// A bbolt-format image of everything applied up to now.
    pub(crate) fn backend_export(&self) -> Result<Box<dyn Export>, Status> {
        Ok(self.parts.store.backend().export_all()?)
    }

    /// Completes when the server begins to stop: for streams that no client ends. Duties need not know.
    pub(crate) async fn shutdown_signal(&self) {
        let mut shutdown = self.parts.shutdown.clone();
        // A dropped sender means the same.
        drop(shutdown.wait_for(|stopping| *stopping).await);
    }

    /// Users, roles and permissions.
    pub(crate) fn auth(&self) -> &AuthStore {
        &self.parts.auth
    }

    /// The setting that requires authentication, while that is disabled.
    pub(crate) fn awaits_auth(&self) -> Option<&RequiredAuth> {
        let required = self.config().required_auth.as_ref();
        required.filter(|_| !self.auth().is_enabled())
    }

    /// Reasons for which the health service says that this member does not serve, counted.
    pub(crate) fn pauses(&self) -> &watch::Sender<u32> {
        &self.pauses
    }

    /// What users get for name and password.
    pub(crate) fn tokens(&self) -> &TokenProvider {
        &self.parts.tokens
    }

    /// Passwords that may be hashed at once.
    pub(crate) fn hashing(&self) -> &Arc<Semaphore> {
        &self.hashing
    }

    /// Who this member is when it changes something unasked.
    pub(crate) fn itself(&self) -> Identity {
        self.parts.auth.own_identity()
    }

    pub(crate) fn proposal_context(&self, oldest: CompatVersion) -> Context<'_> {
        Context {
            oldest,
            store: &self.parts.store,
            auth: &self.parts.auth,
            alarms: &self.parts.alarms,
        }
    }

    /// A new request id.
    pub(crate) fn next_request_id(&self) -> u64 {
        self.parts.request_ids.next_id()
    }

    /// Whether this is a serving learner, whose own state must never cause an alarm or a compaction in the cluster.
    /// Unlike the Raft status, this includes a new learner that has not yet applied its own addition.
    pub(crate) fn is_passive_learner(&self) -> bool {
        self.config().serve_as_learner
            && !self
                .cluster()
                .read()
                .voters()
                .any(|voter| voter.id == self.member_id)
    }

    /// Has this member's NOSPACE alarm raised for everybody.
    pub(crate) async fn raise_no_space(&self) -> Result<(), Status> {
        let alarm = AlarmRequest {
            member_id: self.member_id,
            action: alarm_request::AlarmAction::Activate.into(),
            alarm: AlarmType::Nospace.into(),
        };
        self.process(&alarm).await.map(drop)
    }

    /// Whether any member has raised the NOSPACE alarm.
    pub(crate) fn is_out_of_space(&self) -> bool {
        self.parts.alarms.is_active(AlarmType::Nospace)
    }

    /// Returns once a read of the applied state is linearizable.
    ///
    /// The only voter of a cluster needs no round (see `Published::reads_are_linearizable`); otherwise
    /// the leader names an index, and the read waits until that is applied.
    pub(crate) async fn linearizable_read(&self) -> Result<(), Status> {
        if self.parts.node.published().reads_are_linearizable() {
            return Ok(());
        }
        // The raft thread asks again by itself when no answer comes.
        let mut round = pin!(reads::read_index(&self.parts.node));
        let index = match tokio::time::timeout(SLOW_READ_INDEX, &mut round).await {
            Ok(index) => index?,
            Err(_) => {
                self.parts.metrics.read_index_slow();
                let rest = self.request_timeout.saturating_sub(SLOW_READ_INDEX);
                match tokio::time::timeout(rest, round).await {
                    Ok(index) => index?,
                    Err(_) => {
                        self.parts.metrics.read_index_failed();
                        return Err(RpcError::Timeout.into());
                    }
                }
            }
        };
        match tokio::time::timeout(self.request_timeout, self.wait_applied(index)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(RpcError::Timeout.into()),
        }
    }

    /// Whether the entry at `index` is applied here.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.parts.node.published().applied().get() >= index
    }

    /// Returns when the entry at `index` is applied here.
    pub(crate) async fn wait_applied(&self, index: u64) -> Result<(), Status> {
        reads::wait_applied(&self.parts.node, index).await
    }
}

/// At most half of the cores.
fn hashing_threads() -> usize {
    (crate::runtime::cores() / 2).max(1)
}
