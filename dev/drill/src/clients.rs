//! Clients that write, read, watch and hold leases in the background, and pass every response to the model.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::{Mutex, RwLock};
use serde_json::json;
use varve_testkit::try_wait_for;

use crate::api::{Api, items, number};
use crate::finding::Symptom;
use crate::model::{Cursor, KeyValue, Model, Source, leased_writes};
use crate::record::{self, Write, Writes};

const TIMEOUT: Duration = Duration::from_millis(700);
const LEASE_TTL: u64 = 3;
/// Longer than any plan other than a soak.
const LONG_TTL: u64 = 3600;
/// A lease is renewed on this many ticks, and then left to expire.
const LEASE_TICKS: u32 = 10;
const EXPIRY_POLL: Duration = Duration::from_millis(250);

/// One server process. Each gets a separate client port, so a request never reaches its successor.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) source: Source,
    pub(crate) api: Api,
    /// The revision of the last acknowledged write.
    revision: AtomicU64,
    /// The revision that the open watch has reached.
    watched: Mutex<Option<u64>>,
}

impl Endpoint {
    pub(crate) fn new(source: Source, api: Api) -> Arc<Self> {
        Arc::new(Self {
            source,
            api,
            revision: AtomicU64::new(0),
            watched: Mutex::new(None),
        })
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.watched.lock().is_some()
    }

    /// Waits until the watch has delivered the last write that this process acknowledged.
    fn await_watch(&self, timeout: Duration) -> Result<()> {
        let (target, position) = (self.revision.load(Ordering::Relaxed), || {
            *self.watched.lock()
        });
        let is_done = || position().is_none_or(|reached| reached >= target);
        try_wait_for(timeout, || is_done().then_some(()));
        let reached = position().context("the server ended a watch")?;
        ensure!(
            reached >= target,
            "a watch is at revision {reached} after {timeout:?}, but {target} was acknowledged"
        );
        Ok(())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Clients {
    pub(crate) model: Mutex<Model>,
    pub(crate) endpoints: Mutex<Vec<Arc<Endpoint>>>,
    /// Holding the write lock pauses the background clients.
    pub(crate) pause: RwLock<()>,
    /// The lease that a background client is renewing.
    held: Mutex<Option<Write>>,
}

impl Clients {
    /// Starts the background threads, which run until the process exits.
    pub(crate) fn start(self: &Arc<Self>) {
        self.every(100, |clients, endpoint| {
            drop(clients.write(endpoint, TIMEOUT));
        });
        self.every(500, |clients, endpoint| {
            drop(clients.read(endpoint, TIMEOUT));
        });
        let (mut ticks, mut history) = (0, 0);
        self.every(400, move |clients, endpoint| {
            ticks += 1;
            let held = clients.held.lock().filter(|_| ticks < LEASE_TICKS);
            match held {
                Some(write) if history == endpoint.source.history => {
                    drop(clients.renew(endpoint, write, TIMEOUT));
                }
                Some(_) => {}
                None => {
                    (ticks, history) = (0, endpoint.source.history);
                    let granted = clients.grant(endpoint, LEASE_TTL, TIMEOUT);
                    // Grants fail during faults, so the next tick retries. `check_expiry` requires one to succeed.
                    *clients.held.lock() = granted.ok();
                }
            }
        });
    }

    /// Runs `action` periodically, on each endpoint in turn.
    fn every(
        self: &Arc<Self>,
        millis: u64,
        mut action: impl FnMut(&Self, &Endpoint) + Send + 'static,
    ) {
        let clients = self.clone();
        thread::spawn(move || {
            for turn in 0..usize::MAX {
                thread::sleep(Duration::from_millis(millis));
                let _running = clients.pause.read();
                let endpoints = clients.endpoints.lock().clone();
                if let Some(index) = turn.checked_rem(endpoints.len()) {
                    action(&clients, &endpoints[index]);
                }
            }
        });
    }

    pub(crate) fn write(&self, endpoint: &Endpoint, timeout: Duration) -> Result<()> {
        let write = self.model.lock().begin_write(endpoint.source.history);
        let (key, value) = (record::key(write), record::value(write));
        let revision = endpoint.api.put(&key, &value, 0, timeout)?;
        endpoint.revision.fetch_max(revision, Ordering::Relaxed);
        self.model
            .lock()
            .acknowledge(endpoint.source, write, revision);
        Ok(())
    }

    pub(crate) fn read(&self, endpoint: &Endpoint, timeout: Duration) -> Result<Writes> {
        Ok(self.read_pairs(endpoint, timeout)?.0)
    }

    fn read_pairs(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> Result<(Writes, Vec<KeyValue>)> {
        let began = Instant::now();
        let pairs = endpoint.api.read_all(timeout)?;
        let during = began..Instant::now();
        let writes = self
            .model
            .lock()
            .check_read(endpoint.source, during, &pairs);
        Ok((writes, pairs))
    }

    /// Sends one request of each kind. The background clients ignore errors, so only this notices a broken API.
    pub(crate) fn exercise(
        self: &Arc<Self>,
        endpoint: &Arc<Endpoint>,
        timeout: Duration,
    ) -> Result<()> {
        self.write(endpoint, timeout).context("a put failed")?;
        self.watch(endpoint);
        let write = self.grant(endpoint, LEASE_TTL, timeout)?;
        let ttl = self.renew(endpoint, write, timeout)?;
        ensure!(ttl > 0, "a new lease has expired");
        self.read(endpoint, timeout).context("a range failed")?;
        self.revoke(endpoint, write, timeout)?;
        self.read(endpoint, timeout).context("a range failed")?;
        let request = json!({"linearizable": true});
        let response = endpoint.api.call("cluster/member/list", &request, timeout);
        let response = response.context("a member list failed")?;
        ensure!(
            !items(&response["members"]).is_empty(),
            "the member list is empty"
        );
        self.write(endpoint, timeout).context("a put failed")?;
        endpoint.await_watch(timeout)
    }

    /// Watches the endpoint from a recent revision on, unless it has a watch already.
    pub(crate) fn watch(self: &Arc<Self>, endpoint: &Arc<Endpoint>) {
        let after = endpoint.revision.load(Ordering::Relaxed).saturating_sub(3);
        let mut watched = endpoint.watched.lock();
        if watched.is_some() {
            return;
        }
        *watched = Some(after);
        let (clients, endpoint) = (self.clone(), endpoint.clone());
        thread::spawn(move || {
            let mut cursor = Cursor::after(after);
            drop(endpoint.api.watch(after + 1, |pair, is_delete| {
                let mut model = clients.model.lock();
                model.check_event(endpoint.source, &mut cursor, pair, is_delete);
                *endpoint.watched.lock() = Some(cursor.revision);
            }));
            *endpoint.watched.lock() = None;
        });
    }

    /// Checks that an open watch reaches the last write that its own member acknowledged. A watch may end instead.
    pub(crate) fn check_watch(&self, endpoint: &Endpoint, timeout: Duration) {
        if let Err(error) = endpoint.await_watch(timeout)
            && endpoint.is_watched()
        {
            let Source { name, history, .. } = endpoint.source;
            let text = format!("on {name}, {error}");
            self.model
                .lock()
                .report(1, Symptom::WatchStalled, history, text);
        }
    }

    /// Checks that a new short lease expires, and so does every other lease that is no longer renewed. Fails if the
    /// member stops serving.
    pub(crate) fn check_expiry(
        &self,
        endpoint: &Endpoint,
        request: Duration,
        timeout: Duration,
    ) -> Result<()> {
        self.grant(endpoint, 1, request)?;
        let present = || Ok(leased_writes(&self.read_pairs(endpoint, request)?.1));
        let mut remaining: Writes = present()?;
        let held = *self.held.lock();
        remaining.retain(|write| Some(*write) != held);
        remaining = &remaining - &self.model.lock().long_leases;
        let began = Instant::now();
        while !remaining.is_empty() && began.elapsed() < timeout {
            thread::sleep(EXPIRY_POLL);
            let now: Result<Writes> = present();
            remaining = &remaining & &now?;
        }
        let reason = format!("its lease has not been renewed for {timeout:?}");
        self.model
            .lock()
            .check_leases_gone(endpoint.source, &remaining, &reason);
        Ok(())
    }

    /// Gives the endpoint's history a lease that outlasts the run, so that detecting its loss does not depend on timing.
    pub(crate) fn ensure_long_lease(&self, endpoint: &Endpoint, timeout: Duration) -> Result<()> {
        if !self.model.lock().has_long_lease(endpoint.source.history) {
            self.grant(endpoint, LONG_TTL, timeout)?;
        }
        Ok(())
    }

    /// Stores a key with a new lease.
    fn grant(&self, endpoint: &Endpoint, ttl: u64, timeout: Duration) -> Result<Write> {
        let write = self.model.lock().begin_write(endpoint.source.history);
        if ttl == LONG_TTL {
            self.model.lock().long_leases.insert(write);
        }
        let (api, id, sent) = (&endpoint.api, record::lease_id(write), Instant::now());
        let response = api
            .call("lease/grant", &json!({"ID": id, "TTL": ttl}), timeout)
            .context("a lease grant failed")?;
        let (key, value) = (record::lease_key(write), record::lease_value(write));
        api.put(&key, &value, id, timeout)
            .context("a put with a lease failed")?;
        self.hold(endpoint, write, sent, number(&response["TTL"]));
        Ok(write)
    }

    /// Returns the TTL, which is 0 if the lease has expired.
    fn renew(&self, endpoint: &Endpoint, write: Write, timeout: Duration) -> Result<u64> {
        let (request, sent) = (json!({"ID": record::lease_id(write)}), Instant::now());
        let response = endpoint.api.call("lease/keepalive", &request, timeout);
        let ttl = number(&response.context("a keep-alive failed")?["result"]["TTL"]);
        if ttl > 0 {
            self.hold(endpoint, write, sent, ttl);
        }
        Ok(ttl)
    }

    fn revoke(&self, endpoint: &Endpoint, write: Write, timeout: Duration) -> Result<()> {
        self.hold(endpoint, write, Instant::now(), 0);
        let request = json!({"ID": record::lease_id(write)});
        let response = endpoint.api.call("lease/revoke", &request, timeout);
        response.context("a lease revocation failed")?;
        self.model
            .lock()
            .revoke_lease(endpoint.source.history, write);
        Ok(())
    }

    fn hold(&self, endpoint: &Endpoint, write: Write, sent: Instant, ttl: u64) {
        let valid_until = sent + Duration::from_secs(ttl);
        self.model
            .lock()
            .hold_lease(endpoint.source.history, write, valid_until);
    }
}
