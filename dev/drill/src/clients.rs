//! Clients that write, read, watch and hold leases in the background, and pass every response to the model.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::{Mutex, RwLock};
use serde_json::json;

use crate::api::{Api, number};
use crate::model::{Model, Source};
use crate::record::{self, Writes};

const TIMEOUT: Duration = Duration::from_millis(700);
const LEASE_TTL: u64 = 3;
/// A lease is renewed on this many ticks, and then left to expire.
const LEASE_TICKS: u32 = 10;

/// One server process. Each gets a separate client port, so a request never reaches its successor.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) source: Source,
    pub(crate) api: Api,
    /// The revision of the last acknowledged write.
    revision: AtomicU64,
    is_watched: AtomicBool,
}

impl Endpoint {
    pub(crate) fn new(source: Source, api: Api) -> Arc<Self> {
        Arc::new(Self {
            source,
            api,
            revision: AtomicU64::new(0),
            is_watched: AtomicBool::new(false),
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Clients {
    pub(crate) model: Mutex<Model>,
    pub(crate) endpoints: Mutex<Vec<Arc<Endpoint>>>,
    /// Holding the write lock pauses the background clients.
    pub(crate) pause: RwLock<()>,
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
        let (mut tick, mut held) = (0, None);
        self.every(400, move |clients, endpoint| {
            tick += 1;
            held = match held {
                Some((id, history)) if tick < id + LEASE_TICKS => {
                    if history == endpoint.source.history {
                        drop(clients.renew(endpoint, id));
                    }
                    held
                }
                _ => clients
                    .grant(endpoint, tick)
                    .ok()
                    .map(|()| (tick, endpoint.source.history)),
            };
        });
    }

    /// Fills a WAL segment in about a quarter of an hour, so that a soak rotates and purges segments.
    pub(crate) fn pad_log(self: &Arc<Self>) {
        self.every(1000, |_, endpoint| {
            drop(endpoint.api.pad_log(64 << 10, TIMEOUT));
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
        endpoint.revision.store(revision, Ordering::Relaxed);
        self.model
            .lock()
            .acknowledge(endpoint.source, write, revision);
        Ok(())
    }

    pub(crate) fn read(&self, endpoint: &Endpoint, timeout: Duration) -> Result<Writes> {
        let began = Instant::now();
        let pairs = endpoint.api.read_all(timeout)?;
        let during = began..Instant::now();
        Ok(self
            .model
            .lock()
            .check_read(endpoint.source, during, &pairs))
    }

    /// Sends one request of each kind. The background clients ignore errors, so only this notices a broken API.
    pub(crate) fn exercise(&self, endpoint: &Endpoint, timeout: Duration) -> Result<()> {
        let api = &endpoint.api;
        self.write(endpoint, timeout).context("a put failed")?;
        let revision = endpoint.revision.load(Ordering::Relaxed);
        api.watch(revision, Some(timeout), |_, _| ControlFlow::Break(()))
            .context("a watch failed")?;
        self.read(endpoint, timeout).context("a range failed")?;
        let lease = api
            .call("lease/grant", &json!({"TTL": LEASE_TTL}), timeout)
            .context("a lease grant failed")?;
        let renewal = api
            .call("lease/keepalive", &json!({"ID": lease["ID"]}), timeout)
            .context("a keep-alive failed")?;
        ensure!(
            number(&renewal["result"]["TTL"]) > 0,
            "a new lease has expired"
        );
        Ok(())
    }

    /// Watches the endpoint from a recent revision on, unless it has a watch already.
    pub(crate) fn watch(self: &Arc<Self>, endpoint: &Arc<Endpoint>) {
        if endpoint.is_watched.swap(true, Ordering::Relaxed) {
            return;
        }
        let (clients, endpoint) = (self.clone(), endpoint.clone());
        thread::spawn(move || {
            let mut after = endpoint.revision.load(Ordering::Relaxed).saturating_sub(3);
            drop(endpoint.api.watch(after + 1, None, |pair, is_delete| {
                clients
                    .model
                    .lock()
                    .check_event(endpoint.source, after, pair, is_delete);
                after = pair.revision;
                ControlFlow::Continue(())
            }));
            endpoint.is_watched.store(false, Ordering::Relaxed);
        });
    }

    fn grant(&self, endpoint: &Endpoint, id: u32) -> Result<()> {
        let sent = Instant::now();
        let response =
            endpoint
                .api
                .call("lease/grant", &json!({"ID": id, "TTL": LEASE_TTL}), TIMEOUT)?;
        endpoint
            .api
            .put(&record::lease_key(id), "held", id, TIMEOUT)?;
        self.hold(endpoint, id, sent, number(&response["TTL"]));
        Ok(())
    }

    fn renew(&self, endpoint: &Endpoint, id: u32) -> Result<()> {
        let sent = Instant::now();
        let response = endpoint
            .api
            .call("lease/keepalive", &json!({"ID": id}), TIMEOUT)?;
        self.hold(endpoint, id, sent, number(&response["result"]["TTL"]));
        Ok(())
    }

    fn hold(&self, endpoint: &Endpoint, id: u32, sent: Instant, ttl: u64) {
        if ttl > 0 {
            let (key, valid_until) = (record::lease_key(id), sent + Duration::from_secs(ttl));
            self.model
                .lock()
                .hold_lease(endpoint.source.history, &key, valid_until);
        }
    }
}
