//! Pins the state at an exact applied index, so that members can compare it while writes continue.
//!
//! An entry changes the membership, the rows and the key index one after another, and a view's consistent index can even
//! advance after the view was taken. A view is therefore pinned only if its index is that of the last *completed* entry.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use varve_backend::{Bucket, Direction, KeyRange, View};
use varve_mvcc::schema;
use varve_mvcc::store::{ReadView, Store};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::ConfState;
use varve_raftnode::membership::Cluster;
use varve_state::directory::repair::replicated;

use super::disk::DiskReads;
use super::pacing::ScrubPacer;
use super::readers::{Readers, Revocable};
use crate::config::EngineKind;
use crate::peers::routes::Digest;

/// How long to wait for an index that has not been applied yet.
pub(crate) const REACH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a pin lasts. Until it is hashed, it keeps the database from reusing the pages of its view.
const PIN_LIFETIME: Duration = Duration::from_secs(10);
/// Each member requests one pin at a time.
const MAX_PINS: usize = 64;

/// Checksums of the compared state that is not read from the store.
#[derive(Clone, Copy, Default)]
struct Membership {
    members: u32,
    conf_state: u32,
}

/// The state after one entry.
pub(crate) struct Pinned {
    pub(crate) index: u64,
    view: Arc<Revocable<ReadView>>,
    membership: Membership,
    digest: OnceLock<Result<Digest, String>>,
    /// Set by a caller that must not wait for a paced scan.
    is_urgent: AtomicBool,
    waiters: AtomicUsize,
}

/// A caller's interest in a digest. Callers share one scan, which ends when the last of these is dropped.
#[must_use]
pub(crate) struct Waiter(Arc<Pinned>);

impl Drop for Waiter {
    fn drop(&mut self) {
        if self.0.waiters.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.view.release();
        }
    }
}

impl Pinned {
    pub(crate) fn waiter(self: &Arc<Self>) -> Waiter {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        Waiter(Arc::clone(self))
    }

    /// Reads the whole database on the first call. Fails if the view is revoked before that ends.
    pub(crate) fn digest(&self) -> Result<Digest, String> {
        self.is_urgent.store(true, Ordering::Relaxed);
        self.digest_with(&|| ())
    }

    /// Like [`digest`](Self::digest), at the scrub's rate.
    pub(crate) fn paced_digest(&self, pacer: &ScrubPacer) -> Result<Digest, String> {
        let is_paced = || !self.is_urgent.load(Ordering::Relaxed) && self.view.check().is_ok();
        self.digest_with(&pacer.for_scan(is_paced))
    }

    fn digest_with(&self, pace: &dyn Fn()) -> Result<Digest, String> {
        let scan = |view: &ReadView, proceed: &dyn Fn() -> bool| {
            self.compute(view, &|| {
                pace();
                proceed()
            })
        };
        let compute = || self.view.scan(scan);
        let digest = self.digest.get_or_init(compute).clone();
        // The pin lasts for further requests, which need only the digest.
        self.view.release();
        digest
    }

    fn compute(
        &self,
        view: &ReadView,
        proceed: &dyn Fn() -> bool,
    ) -> varve_mvcc::Result<Option<Digest>> {
        let Some(keys) = view.stable_hash_kv_while(0, proceed)? else {
            return Ok(None);
        };
        let rows = view.backend_view();
        let auth = hash_bucket(rows, 0, schema::AUTH)?;
        let auth = hash_bucket(rows, auth, schema::AUTH_ROLES)?;
        Ok(Some(Digest {
            revision: view.revision(),
            compact_revision: view.compact_revision(),
            keys: keys.hash,
            auth: hash_bucket(rows, auth, schema::AUTH_USERS)?,
            leases: hash_bucket(rows, 0, schema::LEASE)?,
            members: self.membership.members,
            conf_state: self.membership.conf_state,
        }))
    }
}

fn hash_bucket(view: &View, mut hash: u32, bucket: Bucket) -> varve_mvcc::Result<u32> {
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

/// `None` after a read error, which the backend reports itself.
fn applied_index(view: &View) -> Option<u64> {
    Some(schema::consistent_index(view).ok()?.unwrap_or_default())
}

/// Why an index was not pinned.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Missed {
    /// The member has applied up to this later index.
    Passed(u64),
    NotReached,
}

#[derive(Default)]
struct State {
    /// The last completed entry. `None` during a conf change or the installation of a snapshot.
    completed: Option<u64>,
    membership: Membership,
    /// Callers that wait for the first state at or after an index.
    waiting: Vec<(u64, oneshot::Sender<Arc<Pinned>>)>,
    /// Pins that a peer may still ask to hash.
    kept: BTreeMap<u64, Arc<Pinned>>,
}

pub(crate) struct Pins {
    store: Store,
    pub(super) readers: Arc<Readers>,
    pub(super) disk: DiskReads,
    state: Mutex<State>,
}

impl std::fmt::Debug for Pins {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pins").finish_non_exhaustive()
    }
}

impl Pins {
    pub(crate) fn new(store: Store, engine: EngineKind, quota: Option<u64>) -> Arc<Self> {
        Arc::new(Self {
            readers: Readers::new(store.backend(), engine, quota),
            disk: DiskReads::new(store.clone()),
            store,
            state: Mutex::default(),
        })
    }

    /// Called by the applier before it installs a snapshot.
    pub(crate) fn suspend(&self) {
        self.state.lock().completed = None;
    }

    /// Called by the applier before the rest of a conf change.
    pub(crate) fn set_conf_state(&self, conf_state: &ConfState) {
        let mut state = self.state.lock();
        state.completed = None;
        state.membership.conf_state = crc32c::crc32c(&conf_state.encode_to_vec());
    }

    /// Called by the applier once it has loaded a database or stored a conf change.
    pub(crate) fn set_members(&self, cluster: &Cluster) {
        let mut state = self.state.lock();
        state.membership.members = cluster.members().fold(0, |hash, member| {
            let mut urls = member.peer_urls.clone();
            urls.sort_unstable();
            let text = format!("{} {} {urls:?}", member.id, member.is_learner);
            crc32c::crc32c_append(hash, text.as_bytes())
        });
        state.completed = applied_index(&self.store.backend().view());
        self.serve_waiting(&mut state);
    }

    /// Whether a caller waits for an index, which the applier must then not skip.
    pub(crate) fn is_awaited(&self) -> bool {
        let state = self.state.lock();
        state.waiting.iter().any(|(_, caller)| !caller.is_closed())
    }

    /// Called by the applier after each entry or group, including replayed ones that the database already has.
    pub(crate) fn reached(&self, index: u64) {
        let mut state = self.state.lock();
        state.completed = state.completed.max(Some(index));
        self.serve_waiting(&mut state);
    }

    fn serve_waiting(&self, state: &mut State) {
        let is_awaited = |index: &u64| state.waiting.iter().any(|(from, _)| from <= index);
        let Some(index) = state.completed.filter(is_awaited) else {
            return;
        };
        let view = self.store.read();
        // An entry's rows become visible together with its index. The applier calls again when that entry is complete.
        if applied_index(view.backend_view()) != Some(index) {
            return;
        }
        let pinned = self.readers.hold("comparison", view).map(|view| {
            Arc::new(Pinned {
                index,
                view,
                membership: state.membership,
                digest: OnceLock::new(),
                is_urgent: AtomicBool::new(false),
                waiters: AtomicUsize::new(0),
            })
        });
        for (_, caller) in state.waiting.extract_if(.., |(from, _)| *from <= index) {
            if let Ok(pinned) = &pinned {
                drop(caller.send(Arc::clone(pinned)));
            }
        }
    }

    /// Pins the current state, or else the first one from `index` on.
    pub(crate) async fn pin_from(&self, index: u64) -> Option<Arc<Pinned>> {
        // The same read follows under the lock, where it must find its page cached.
        let applied = |store: &Store| Ok(applied_index(&store.backend().view()));
        self.disk.read(applied).await.ok()?;
        let (caller, pinned) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.waiting.retain(|(_, caller)| !caller.is_closed());
            if state.waiting.len() + state.kept.len() >= MAX_PINS {
                return None;
            }
            state.waiting.push((index, caller));
            self.serve_waiting(&mut state);
        }
        tokio::time::timeout(REACH_TIMEOUT, pinned).await.ok()?.ok()
    }

    /// Pins the state at `index`, and keeps it for later calls.
    pub(crate) async fn pin(self: &Arc<Self>, index: u64) -> Result<Arc<Pinned>, Missed> {
        let kept = self.state.lock().kept.get(&index).cloned();
        if let Some(kept) = kept
            .filter(|kept| kept.view.check().is_ok() || matches!(kept.digest.get(), Some(Ok(_))))
        {
            return Ok(kept);
        }
        let pinned = self.pin_from(index).await.ok_or(Missed::NotReached)?;
        if pinned.index > index {
            return Err(Missed::Passed(pinned.index));
        }
        self.state.lock().kept.insert(index, Arc::clone(&pinned));
        let pins = Arc::downgrade(self);
        drop(tokio::spawn(async move {
            tokio::time::sleep(PIN_LIFETIME).await;
            drop(
                pins.upgrade()
                    .and_then(|pins| pins.state.lock().kept.remove(&index)),
            );
        }));
        Ok(pinned)
    }
}

#[cfg(test)]
mod tests;
