//! The scheduled writes, sent as the guarded transactions of an API server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::{JoinError, JoinSet};
use varve_client::proto::etcdserverpb::response_op::Response;
use varve_client::proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse,
};
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Client, Operation as _, delete, get, modified_at, put};

use super::objects::Resource;
use super::prepare::revision_of;
use super::problem::Problem;
use super::schedule::{Schedule, Slot};
use super::state::{State, within};
use super::table::Version;
use crate::bench::args::KubernetesArgs;
use crate::bench::keys::Random;

const HEARTBEAT_PERIOD: Duration = Duration::from_secs(10);
const NODE_STATUS_PERIOD: Duration = Duration::from_mins(5);
/// How long a scheduler with nothing to send takes to notice that the trial was stopped.
const MAX_SLEEP: Duration = Duration::from_millis(100);
/// A new pod is created, bound and has three status updates. Each of these writes comes with an event.
const POD_STARTUP_WRITES: usize = 5;
const POD_STEP: Duration = Duration::from_millis(200);
const LEASE_REUSE: Duration = Duration::from_mins(1);
const EVENTS_PER_LEASE: u32 = 1000;

/// One API server's connections, in the order of [`Resource::ALL`].
#[derive(Debug)]
pub(super) struct ApiServer {
    clients: Vec<Client>,
    event_lease: tokio::sync::Mutex<SharedLease>,
}

#[derive(Debug, Default)]
struct SharedLease {
    id: i64,
    uses_left: u32,
    usable_until: Duration,
}

impl ApiServer {
    pub(super) fn new(clients: Vec<Client>) -> Self {
        Self {
            clients,
            event_lease: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn client(&self, resource: Resource) -> &Client {
        &self.clients[resource.index()]
    }

    /// The lease for the next event. It is shared by many events and never renewed.
    async fn event_lease(&self, state: &State) -> Result<i64, Problem> {
        let mut lease = self.event_lease.lock().await;
        if lease.uses_left == 0 || lease.usable_until <= state.now() {
            let event_ttl = state.setup.args.event_ttl;
            let reuse = LEASE_REUSE.min(event_ttl / 20);
            let ttl = i64::try_from((event_ttl + reuse).as_secs().max(1)).unwrap_or(i64::MAX);
            let client = self.client(Resource::Event);
            let granted = Box::pin(client.lease_grant(LeaseGrantRequest { ttl, id: 0 })).await?;
            *lease = SharedLease {
                id: granted.id,
                uses_left: EVENTS_PER_LEASE,
                usable_until: state.now() + reuse,
            };
        }
        lease.uses_left -= 1;
        Ok(lease.id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Put,
    /// The API server reads an object from the store before it marks it for deletion.
    GetAndPut,
    Delete,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    resource: Resource,
    number: usize,
    action: Action,
    due: Duration,
}

/// The schedules of the heartbeats, the node status updates and the pod replacements.
#[derive(Debug)]
pub(super) struct Mix([(Resource, Schedule); 3]);

impl Mix {
    pub(super) fn new(args: &KubernetesArgs, nodes: usize, random: &mut Random) -> Self {
        let plan = [
            (Resource::Lease, nodes, HEARTBEAT_PERIOD),
            (Resource::Node, nodes, NODE_STATUS_PERIOD),
            (Resource::Pod, args.pods_per_second, Duration::from_secs(1)),
        ];
        Self(plan.map(|(resource, items, period)| (resource, Schedule::new(items, period, random))))
    }

    /// Removes the oldest slot that was due before `now`.
    fn pop(&mut self, now: Duration) -> Option<(Resource, Slot)> {
        let (resource, schedule) = (self.0.iter_mut())
            .min_by_key(|(_, schedule)| schedule.peek().map_or(Duration::MAX, |slot| slot.due))?;
        Some((*resource, schedule.pop(now)?))
    }

    /// Sends every write when it is due, and then waits for the responses. The timer has a resolution of one
    /// millisecond, so the writes of each millisecond are sent together.
    pub(super) async fn send(
        mut self,
        state: Arc<State>,
        servers: Vec<Arc<ApiServer>>,
    ) -> Result<(), JoinError> {
        let duration = state.setup.args.duration;
        let max_in_flight = state.setup.args.max_in_flight * servers.len();
        let (mut writes, mut pods) = (JoinSet::new(), JoinSet::new());
        while !state.is_stopped() {
            while let Some(joined) = writes.try_join_next().or_else(|| pods.try_join_next()) {
                joined?;
            }
            let now = state.now().min(duration);
            while writes.len() < max_in_flight
                && let Some((resource, slot)) = self.pop(now)
            {
                let state = Arc::clone(&state);
                let server = Arc::clone(&servers[slot.item % servers.len()]);
                if resource == Resource::Pod {
                    pods.spawn(replace_pod(state, server, slot));
                } else {
                    let write = Write::put(resource, slot.item, slot.due);
                    writes.spawn(async move { write.send(&state, &server).await });
                }
            }
            if writes.len() >= max_in_flight {
                writes.join_next().await.transpose()?;
            } else if now == duration {
                break;
            } else {
                let next = self.0.iter().filter_map(|(_, schedule)| schedule.peek());
                let latest = duration.min(now + MAX_SLEEP);
                state
                    .sleep_until(next.fold(latest, |wake, slot| wake.min(slot.due)))
                    .await;
            }
        }
        writes.join_all().await;
        pods.join_all().await;
        Ok(())
    }
}

/// Starts a new pod and then deletes the oldest one, in eight writes and five events.
async fn replace_pod(state: Arc<State>, server: Arc<ApiServer>, slot: Slot) {
    let (old, new) = (slot.sequence, slot.sequence + state.setup.args.pods);
    let startup = [(new, Action::Put); POD_STARTUP_WRITES];
    let shutdown = [Action::GetAndPut, Action::GetAndPut, Action::Delete].map(|a| (old, a));
    let mut due = slot.due;
    for (step, (number, action)) in startup.into_iter().chain(shutdown).enumerate() {
        if due >= state.setup.args.duration || state.is_stopped() {
            return;
        }
        state.sleep_until(due).await;
        let pod = Write {
            action,
            ..Write::put(Resource::Pod, number, due)
        };
        if step < POD_STARTUP_WRITES {
            let event = Write::put(Resource::Event, new * POD_STARTUP_WRITES + step, due);
            tokio::join!(pod.send(&state, &server), event.send(&state, &server));
        } else {
            pod.send(&state, &server).await;
        }
        due += POD_STEP;
    }
}

impl Write {
    const fn put(resource: Resource, number: usize, due: Duration) -> Self {
        Self {
            resource,
            number,
            action: Action::Put,
            due,
        }
    }

    /// Commits the write and records the outcome.
    async fn send(self, state: &State, server: &ApiServer) {
        let limit = state.setup.args.overload_timeout;
        let left = (self.due + limit).saturating_sub(state.now());
        let outcome = within(left, self.commit(state, server)).await;
        let now = state.now();
        let latency = now.saturating_sub(self.due);
        {
            let mut stats = state.stats.lock();
            if self.due >= state.setup.args.warm_up {
                stats.write_latency.record(latency, now);
            }
            stats.peaks.write = stats.peaks.write.max(latency);
            stats.counts.writes += u64::from(outcome.is_ok());
        }
        if latency >= limit {
            state.stop(&format!("overloaded: a write is over {limit:?} late"));
        }
        if let Err(problem) = outcome {
            state.fail(&format!("write to {}", self.resource.name()), problem);
        }
    }

    async fn commit(self, state: &State, server: &ApiServer) -> Result<(), Problem> {
        let (setup, client) = (&state.setup, server.client(self.resource));
        let key = setup.objects.key(self.resource, self.number);
        let table = state.acknowledged.get(self.resource.index());
        let known = table.map_or(0, |table| {
            table.lock().versions()[self.number].mod_revision()
        });
        let mut update = match self.action {
            Action::Delete => None,
            Action::Put | Action::GetAndPut => {
                let value = setup.objects.value(self.resource, self.number, self.due);
                Some(put(key.clone(), value))
            }
        };
        if let (Resource::Event, Some(update)) = (self.resource, &mut update) {
            update.lease = server.event_lease(state).await?;
        }
        let is_stale = known > 1 && self.due.subsec_nanos() % 100 < setup.args.conflict_percent;
        let mut guard = known - i64::from(is_stale);
        if self.action == Action::GetAndPut {
            guard = self.current_revision(read(client, &key).await?, known)?;
        }
        loop {
            if update.is_none() && guard == 0 {
                return Ok(());
            }
            let response = client.txn(guarded(&key, guard, update.clone())).await?;
            if response.succeeded {
                let revision = revision_of(response.header.as_ref());
                let version = match update {
                    Some(update) => Version::written(revision, &update.value),
                    None => Version::deleted(revision),
                };
                if let Some(table) = table {
                    table.lock().update(self.number, version);
                }
                return Ok(());
            }
            state.stats.lock().counts.conflicts += 1;
            let current = match guard {
                0 => read(client, &key).await?,
                _ => returned_pair(response),
            };
            guard = self.current_revision(current, known)?;
        }
    }

    /// The revision of the pair that the store returned, which must not be older than the acknowledged one.
    fn current_revision(self, pair: Option<KeyValue>, acknowledged: i64) -> Result<i64, String> {
        let current = pair.map_or(0, |pair| pair.mod_revision);
        let may_be_deleted = current == 0 && self.resource == Resource::Pod;
        if current < acknowledged && !may_be_deleted {
            return Err(format!(
                "lost write: object {} has revision {current} after revision {acknowledged} was acknowledged",
                self.number
            ));
        }
        Ok(current)
    }
}

/// Puts `update`, or deletes the key without one, if the key is at `revision`. Only a create has no else branch.
fn guarded(key: &Bytes, revision: i64, update: Option<PutRequest>) -> TxnRequest {
    let change = update.map_or_else(|| delete(key.clone()).operation(), PutRequest::operation);
    let otherwise = (revision != 0).then(|| get(key.clone()).operation());
    TxnRequest {
        compare: vec![modified_at(key.clone(), revision)],
        success: vec![change],
        failure: otherwise.into_iter().collect(),
    }
}

/// The pair that the else branch of a transaction read.
pub(super) fn returned_pair(response: TxnResponse) -> Option<KeyValue> {
    match response.responses.into_iter().next()?.response? {
        Response::ResponseRange(range) => range.kvs.into_iter().next(),
        _ => None,
    }
}

/// The API server's request for a single key.
pub(super) fn get_one(key: Bytes) -> RangeRequest {
    RangeRequest {
        limit: 1,
        ..get(key)
    }
}

async fn read(client: &Client, key: &Bytes) -> Result<Option<KeyValue>, Problem> {
    let response = Box::pin(client.range(get_one(key.clone()))).await?;
    Ok(response.kvs.into_iter().next())
}
