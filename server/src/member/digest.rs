//! Pins the state at an exact applied index, so that members can compare it while writes continue.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_backend::{Bucket, Direction, KeyRange};
use varve_mvcc::{ReadView, Store, schema};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::Cluster;
use varve_state::apply::ClusterView;
use varve_state::directory::repair::replicated;

use crate::peers::routes::Digest;

/// How long to wait for an index that has not been applied yet.
pub(crate) const REACH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a pin lasts. It keeps the database from reusing the pages of its view.
const PIN_LIFETIME: Duration = Duration::from_secs(10);
/// Each member requests one pin at a time.
const MAX_PINS: usize = 64;

/// The state after one entry.
pub(crate) struct Pinned {
    pub(crate) index: u64,
    view: ReadView,
    cluster: Cluster,
    conf_state: Option<u32>,
    digest: OnceLock<Result<Digest, String>>,
}

impl Pinned {
    pub(crate) fn capture(store: &Store, cluster: &ClusterView) -> varve_mvcc::Result<Self> {
        let view = store.read();
        Ok(Self {
            index: schema::consistent_index(view.backend_view())?.unwrap_or_default(),
            view,
            cluster: cluster.read().clone(),
            conf_state: None,
            digest: OnceLock::new(),
        })
    }

    /// Reads the whole database on the first call.
    pub(crate) fn digest(&self) -> Result<Digest, String> {
        let compute = || self.compute().map_err(|error| error.to_string());
        self.digest.get_or_init(compute).clone()
    }

    fn compute(&self) -> varve_mvcc::Result<Digest> {
        let auth = self.hash_bucket(0, schema::AUTH)?;
        let auth = self.hash_bucket(auth, schema::AUTH_ROLES)?;
        let members = self.cluster.members().fold(0, |hash, member| {
            let mut urls = member.peer_urls.clone();
            urls.sort_unstable();
            let text = format!("{} {} {urls:?}", member.id, member.is_learner);
            crc32c::crc32c_append(hash, text.as_bytes())
        });
        Ok(Digest {
            revision: self.view.revision(),
            compact_revision: self.view.compact_revision(),
            keys: self.view.hash_kv()?.hash,
            auth: self.hash_bucket(auth, schema::AUTH_USERS)?,
            leases: self.hash_bucket(0, schema::LEASE)?,
            members,
            conf_state: self.conf_state,
        })
    }

    fn hash_bucket(&self, mut hash: u32, bucket: Bucket) -> varve_mvcc::Result<u32> {
        let view = self.view.backend_view();
        let mut rows = view.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = rows.next()? {
            // etcd writes this row only once authentication has been enabled.
            if bucket == schema::AUTH && key == "authEnabled" && value[..] == [0] {
                continue;
            }
            hash = crc32c::crc32c_append(hash, &key);
            hash = crc32c::crc32c_append(hash, &replicated(bucket, value));
        }
        Ok(hash)
    }
}

/// Why an index was not pinned.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Missed {
    /// The member has applied up to this later index.
    Passed(u64),
    NotReached,
}

type Slot = watch::Sender<Option<Arc<Pinned>>>;

pub(crate) struct Pins {
    store: Store,
    cluster: ClusterView,
    /// A checksum of Raft's configuration at the last applied entry.
    conf_state: AtomicU32,
    slots: Mutex<BTreeMap<u64, Slot>>,
    /// The highest index that was ever requested. It keeps the lock off the apply path.
    highest: AtomicU64,
}

impl std::fmt::Debug for Pins {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pins").finish_non_exhaustive()
    }
}

impl Pins {
    pub(crate) fn new(store: Store, cluster: ClusterView) -> Arc<Self> {
        Arc::new(Self {
            store,
            cluster,
            conf_state: AtomicU32::new(0),
            slots: Mutex::default(),
            highest: AtomicU64::new(0),
        })
    }

    pub(crate) fn current(&self) -> Option<Arc<Pinned>> {
        let mut pinned = Pinned::capture(&self.store, &self.cluster).ok()?;
        pinned.conf_state = Some(self.conf_state.load(SeqCst));
        Some(Arc::new(pinned))
    }

    pub(crate) fn set_conf_state(&self, state: &ConfState) {
        self.conf_state
            .store(crc32c::crc32c(&state.encode_to_vec()), SeqCst);
    }

    /// Called by the applier after each entry.
    pub(crate) fn reached(&self, index: u64) {
        if index <= self.highest.load(SeqCst)
            && let Some(slot) = self.slots.lock().get(&index)
            && let Some(pinned) = self.current().filter(|pinned| pinned.index == index)
        {
            slot.send_replace(Some(pinned));
        }
    }

    pub(crate) async fn pin(self: &Arc<Self>, index: u64) -> Result<Arc<Pinned>, Missed> {
        let mut slot = self.subscribe(index).ok_or(Missed::NotReached)?;
        // After the subscription, so that the applier cannot pass the index unseen.
        self.reached(index);
        let applied = self.current().map_or(0, |current| current.index);
        if applied > index && slot.borrow().is_none() {
            return Err(Missed::Passed(applied));
        }
        match tokio::time::timeout(REACH_TIMEOUT, slot.wait_for(Option::is_some)).await {
            Ok(Ok(pinned)) => pinned.clone().ok_or(Missed::NotReached),
            _ => Err(Missed::NotReached),
        }
    }

    fn subscribe(self: &Arc<Self>, index: u64) -> Option<watch::Receiver<Option<Arc<Pinned>>>> {
        let mut slots = self.slots.lock();
        if slots.len() >= MAX_PINS {
            return None;
        }
        let slot = slots.entry(index).or_insert_with(|| {
            let pins = Arc::downgrade(self);
            drop(tokio::spawn(async move {
                tokio::time::sleep(PIN_LIFETIME).await;
                drop(
                    pins.upgrade()
                        .and_then(|pins| pins.slots.lock().remove(&index)),
                );
            }));
            watch::Sender::new(None)
        });
        self.highest.fetch_max(index, SeqCst);
        Some(slot.subscribe())
    }
}
