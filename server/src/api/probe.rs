//! What the operational endpoints learn about the member.
use std::sync::Arc;

use varve_mvcc::store::RangeOptions;
use varve_proto::etcdserverpb::{AlarmMember, AlarmType};
use varve_proto::rpc::Status;
use varve_raftnode::ClusterProgress;
use varve_rpc::Budget;

use super::denials;
use crate::listen::http::Probe;
use crate::listen::v2;
use crate::member::core::Core;
use crate::member::learner;
use crate::observe::metrics::{AlarmSample, Sample, StoreSample};

fn kind(alarm: &AlarmMember) -> &'static str {
    AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name())
}

/// The member as the endpoints see it.
#[derive(Debug)]
pub(crate) struct CoreProbe {
    core: Arc<Core>,
    budget: Arc<Budget>,
}

impl CoreProbe {
    pub(crate) fn new(core: Arc<Core>, budget: Arc<Budget>) -> Self {
        Self { core, budget }
    }
}

impl Probe for CoreProbe {
    fn alarms(&self) -> Vec<&'static str> {
        self.core.alarms().iter().map(kind).collect()
    }

    fn has_leader(&self) -> bool {
        self.core.has_leader()
    }

    fn is_learner(&self) -> bool {
        learner::is_restricted(self.core.node())
    }

    fn is_outvoted(&self) -> bool {
        self.core.fence().is_set()
    }

    fn is_auth_enabled(&self) -> bool {
        self.core.auth().is_enabled() || self.core.awaits_auth().is_some()
    }

    fn cluster_version(&self) -> Option<String> {
        self.core.cluster_version()
    }

    async fn storage_version(&self) -> Option<String> {
        self.core.schema_version().await
    }

    fn sample(&self) -> Sample {
        let core = &self.core;
        let raft = core.raft_status();
        let alarms = core.alarms();
        denials::refresh(core);
        let awaits_auth = &core.metrics().faults().awaits_auth;
        awaits_auth.set(i64::from(core.awaits_auth().is_some()));
        let v2_open = &core.metrics().faults().v2_open;
        v2_open.set(i64::from(v2::is_open(core)));
        let v2_open_in_etcd = &core.metrics().faults().v2_open_in_etcd;
        v2_open_in_etcd.set(i64::from(v2::is_open_in_etcd(core)));
        let reserve_active = &core.metrics().quota().reserve_active;
        reserve_active.set(i64::from(core.is_reserve_active()));
        Sample {
            member_id: core.member_id(),
            has_leader: raft.leader != 0,
            is_leader: raft.is_leader,
            is_learner: raft.is_learner,
            leader_priority: core.config().leader_priority,
            leader_contact_age: core.node().published().leader_contact_age(),
            replication_lag: core.node().published().replication_lag(),
            auth_revision: core.auth().revision(),
            commit_index: raft.commit_index,
            applied_index: raft.applied_index,
            cluster_version: core.cluster_version().as_deref().map(major_minor),
            alarms: alarms
                .iter()
                .map(|alarm| AlarmSample {
                    member_id: alarm.member_id,
                    kind: kind(alarm),
                })
                .collect(),
            known_peers: {
                let cluster = core.cluster().read();
                // etcd 3.6 counts the member itself.
                let with_self = core.config().compat.has_36_fields();
                let ids = cluster.members().map(|m| m.id);
                ids.filter(|id| with_self || *id != core.member_id())
                    .collect()
            },
            peers: core.links().figures(),
            clients: self.budget.stats(),
            rates: core.admission().rates.usage(tokio::time::Instant::now()),
            quotas: core.admission().prefixes.usage(core.store()),
            store: store_sample(core),
            v2: core.config().enable_v2.then(|| core.v2().read().stats()),
        }
    }

    async fn progress(&self) -> Option<ClusterProgress> {
        self.core.progress().await.ok()
    }

    async fn read(&self, linearizable: bool) -> Result<(), String> {
        let text = |status: Status| status.message().to_owned();
        if linearizable {
            // A serializable read is the liveness probe, and a restart would only take away this member's vote.
            if self.is_outvoted() {
                return Err(varve_proto::rpc::OUTVOTED.to_owned());
            }
            if *self.core.shedding().borrow() {
                return Err("the disk cannot keep up with the cluster".to_owned());
            }
            let node = self.core.node();
            if node.published().is_serving_learner() && !self.core.has_leader() {
                return Err("the learner has no contact with a leader".to_owned());
            }
            tokio::select! {
                biased;
                () = learner::stale(node, self.core.config().election_timeout) => {
                    return Err("the learner is behind the cluster".to_owned());
                }
                read = self.core.linearizable_read() => read.map_err(text)?,
            }
        }
        // The page that failed is hardly the one that is read here.
        if let Some(error) = self.core.store().failure() {
            return Err(text(error.into()));
        }
        // etcd's health check asks for an empty key, which exists nowhere.
        let options = RangeOptions {
            limit: 1,
            keys_only: true,
            ..RangeOptions::default()
        };
        self.core
            .store()
            .read()
            .range(&options)
            .map(drop)
            .map_err(|error| text(error.into()))
    }
}

/// `3.6` of `3.6.0`: what the metric's label holds.
fn major_minor(version: &str) -> String {
    version.splitn(3, '.').take(2).collect::<Vec<_>>().join(".")
}

fn store_sample(core: &Core) -> StoreSample {
    let store = core.store();
    let stats = store.stats();
    let sizes = core.database_sizes();
    let snapshot = store.backend().engine().snapshot().ok();
    let image_bytes = snapshot.and_then(|it| varve_backend::estimated_image_bytes(&*it));
    StoreSample {
        current_revision: stats.current_revision,
        compact_revision: stats.compact_revision,
        keys: count(stats.keys),
        watchers: count(stats.watchers),
        slow_watchers: count(stats.slow_watchers),
        watch_streams: count(stats.watch_streams),
        pending_events: stats.pending_events,
        events_total: stats.events,
        puts_total: stats.puts,
        deletes_total: stats.deletes,
        ranges_total: stats.ranges,
        txns_total: stats.multi_txns,
        put_bytes_total: stats.put_bytes,
        compacted_keys_total: stats.compacted_rows,
        leases_granted_total: stats.leases.granted,
        leases_revoked_total: stats.leases.revoked,
        leases_renewed_total: stats.leases.renewed,
        total_bytes: sizes.total_bytes,
        in_use_bytes: sizes.in_use_bytes,
        snapshot_bytes: image_bytes.unwrap_or(sizes.total_bytes),
        open_readers: sizes.open_readers,
    }
}

fn count(n: usize) -> u64 {
    n as u64
}
