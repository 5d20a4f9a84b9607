//! The client.
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use tokio::sync::mpsc;
use varve_proto::etcdserverpb::{MemberListRequest, TxnRequest, TxnResponse, WatchCreateRequest};
use varve_proto::prost::Message;

use crate::config::Config;
use crate::error::Error;
use crate::lease::{self, KeepAlive};
use crate::lock_keys::{KeyLock, LockKeys};
use crate::rpc::answers::Answers;
use crate::rpc::calls::{self, Calls, Metadata, Method};
use crate::rpc::status::{Code, Status};
use crate::rpc::stream::{Exchange, Stream};
use crate::rpc::wire;
use crate::scope::{Keys, Scope};
use crate::ttl_lease::TtlLeases;
use crate::watch::{self, Watcher};

/// Old answers in a row until nobody is thought to have a newer one.
const STALE_ANSWERS: usize = 100;

/// A client for one cluster. Clones share connections, streams and the auth token.
///
/// It connects on the first request. Requests need a tokio runtime.
#[derive(Clone, Debug)]
pub struct Client {
    calls: Arc<Calls>,
    hubs: Arc<Hubs>,
    lock_keys: Arc<LockKeys>,
    ttl_leases: Arc<Mutex<TtlLeases>>,
    metadata: Metadata,
    scope: Scope,
    timeout: Option<Duration>,
}

/// The tasks behind watchers and leases. They live as long as somebody uses them.
#[derive(Debug, Default)]
struct Hubs {
    watches: Mutex<HashMap<Metadata, mpsc::WeakUnboundedSender<watch::Command>>>,
    leases: Mutex<HashMap<Metadata, mpsc::WeakUnboundedSender<lease::Keep>>>,
    next_watcher: AtomicU64,
    cache_generation: AtomicU64,
}

impl Client {
    /// Validates the configuration and loads its certificates, without connecting.
    ///
    /// # Errors
    /// [`Error::NoEndpoint`], [`Error::Endpoint`] or [`Error::Tls`].
    pub fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            calls: Arc::new(Calls::new(config)?),
            hubs: Arc::default(),
            lock_keys: Arc::default(),
            ttl_leases: Arc::default(),
            metadata: Metadata::default(),
            scope: Scope::default(),
            timeout: config.request_timeout,
        })
    }

    /// Sets the timeout for unary requests, including their retries.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Uses an existing auth token, for example one that a proxy forwards. It is not refreshed.
    #[must_use]
    pub fn with_token(mut self, mut token: HeaderValue) -> Self {
        token.set_sensitive(true);
        self.metadata.token = Some(token);
        self
    }

    /// Makes a member without a leader reject this client's requests and end its watches.
    #[must_use]
    pub fn requiring_leader(mut self) -> Self {
        self.metadata.requires_leader = true;
        self
    }

    /// The client for a helper's reads and watches, which must not stay on a member that is cut off.
    pub(crate) fn seeking_leader(&self) -> Self {
        let mut client = self.clone();
        client.metadata.seeks_leader = true;
        client
    }

    /// Lowers the limit for the size of a response.
    pub(crate) fn with_max_receive_bytes(mut self, bytes: usize) -> Self {
        self.metadata.max_receive_bytes = Some(bytes);
        self
    }

    /// The client for one load of a cache. Monotonic reads would reject a restored cluster.
    pub(crate) fn for_cache(&self) -> Self {
        let mut client = self.seeking_leader();
        client.metadata.ends_watches = true;
        client.metadata.generation = self.hubs.cache_generation.load(Ordering::Relaxed);
        client.scope.order = None;
        client
    }

    /// Keeps later loads off this cache client's stream, which may lead to a frozen member or a replaced cluster.
    pub(crate) fn retire_cache_stream(&self) {
        self.hubs
            .cache_generation
            .fetch_max(self.metadata.generation + 1, Ordering::Relaxed);
    }

    /// Confines the client to a namespace. `prefix` is prepended to the keys in requests and watches, and stripped
    /// from responses. This also applies to locks, caches and other types built on the client, but not to
    /// [`Self::call`].
    ///
    /// ```no_run
    /// # async fn example(client: varve_client::Client) -> Result<(), varve_client::Error> {
    /// let team = client.clone().in_namespace("team-a/");
    /// team.put("color", "blue").await?;
    /// assert_eq!(client.get("team-a/color").await?.kvs[0].value, "blue");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn in_namespace(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.scope.push(prefix.as_ref());
        self
    }

    /// Enables monotonic reads. A serializable read that is older than a response received before it began is retried
    /// on another member, and fails with [`Error::Stale`] if none is recent enough. Clones share the highest revision
    /// seen.
    #[must_use]
    pub fn in_order(mut self) -> Self {
        self.scope.order = Some(Arc::default());
        self
    }

    /// Returns a client for one member, for status, hash, defragment and snapshot requests. It uses TLS by the same
    /// rule as this client: see [`Config::tls`].
    ///
    /// # Errors
    /// [`Error::Endpoint`] if the endpoint is invalid. Also if this client has a user or a token, any of its endpoints uses
    /// TLS, and `endpoint` is a plaintext URL that is not among them.
    pub fn at(&self, endpoint: &str) -> Result<Self, Error> {
        Ok(Self {
            calls: Arc::new(self.calls.only(endpoint, &self.metadata)?),
            hubs: Arc::default(),
            ..self.clone()
        })
    }

    /// The endpoints in use.
    pub fn endpoints(&self) -> Vec<String> {
        self.calls.endpoints()
    }

    /// The connection error if the last request reached no server. Use it to explain a timeout.
    pub fn unreachable(&self) -> Option<Status> {
        self.calls.unreachable()
    }

    /// The error of each endpoint's last dial, if all of them failed.
    #[doc(hidden)]
    pub fn dial_errors(&self) -> Option<Vec<Arc<std::io::Error>>> {
        self.calls.dial_errors()
    }

    /// Replaces the endpoints.
    ///
    /// # Errors
    /// [`Error::NoEndpoint`] or [`Error::Endpoint`]. The endpoints are then unchanged.
    pub fn set_endpoints(&self, endpoints: &[String]) -> Result<(), Error> {
        let before = self.endpoints();
        self.calls.set_endpoints(endpoints)?;
        let after = self.endpoints();
        if before.iter().any(|endpoint| !after.contains(endpoint)) {
            self.for_cache().retire_cache_stream();
        }
        Ok(())
    }

    /// Replaces the endpoints with the client URLs of all started voters in the member list. If any current
    /// endpoint uses TLS, plaintext URLs are ignored unless they are among the endpoints.
    ///
    /// # Errors
    /// The request failed, or no URL remains. The endpoints are then unchanged.
    pub async fn sync(&self) -> Result<(), Error> {
        let members = self
            .member_list(MemberListRequest { linearizable: true })
            .await?;
        let members = members.members.into_iter();
        let voters = members.filter(|member| !member.name.is_empty() && !member.is_learner);
        let urls: Vec<String> = voters.flat_map(|member| member.client_urls).collect();
        self.calls.set_advertised_endpoints(&urls)
    }

    /// Calls any unary method with an encoded request, and returns the encoded response.
    pub async fn call(&self, method: Method, message: &[u8]) -> Result<Bytes, Error> {
        self.send(method, wire::wrap(message)).await
    }

    /// Calls any server-streaming method with an encoded request.
    pub async fn call_for_many<T>(
        &self,
        method: Method,
        message: &[u8],
    ) -> Result<Answers<T>, Error> {
        let frame = wire::wrap(message);
        let (first, rest) = self
            .calls
            .first_answer(method, frame, &self.metadata)
            .await?;
        Ok(Answers::new(first, rest))
    }

    /// Opens a bidirectional stream. Unlike [`watch`](Self::watch) and [`keep_alive`](Self::keep_alive), it does
    /// not reconnect. A client with credentials logs in first, because the stream cannot renew an expired token.
    pub async fn exchange<T: Message + Default>(
        &self,
        method: Method,
    ) -> Result<Exchange<T>, Error> {
        self.calls.discard_token(&self.metadata);
        let token = self.calls.token(&self.metadata).await;
        let token = token.map_err(|failure| failure.status)?;
        let stream = Stream::new(&self.calls, method.path(), token, &self.metadata);
        Ok(Exchange::new(stream))
    }

    /// Connects and authenticates now instead of on the first request. It does not retry.
    pub async fn connect(&self) -> Result<(), Error> {
        let connected = self.calls.connect(&self.metadata).await;
        Ok(connected.map_err(|failure| failure.status)?)
    }

    /// Calls a method with a message.
    pub(crate) async fn unary<T: Message + Default>(
        &self,
        method: Method,
        message: impl Message,
    ) -> Result<T, Error> {
        let answer = self.send(method, wire::encode(&message)).await?;
        Ok(T::decode(answer)?)
    }

    /// Calls a method whose messages have keys: they are in the namespace, and answers in order.
    pub(crate) async fn scoped<T: Message + Default + Keys>(
        &self,
        method: Method,
        message: impl Message + Keys,
    ) -> Result<T, Error> {
        self.in_scope(message, |frame| self.send(method, frame))
            .await
    }

    /// Sends a transaction that writes, and returns [`Error::OutcomeUnknown`] unless a failure is certain.
    pub(crate) async fn txn_tracked(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        const TXN: Method = Method::once("/etcdserverpb.KV/Txn");
        let may_be_applied = AtomicBool::new(false);
        let send = |frame| {
            let (calls, metadata) = (&self.calls, &self.metadata);
            self.within_timeout(calls.unary_tracked(TXN, frame, metadata, &may_be_applied))
        };
        match self.in_scope(request, send).await {
            Err(cause) if may_be_applied.load(Ordering::Relaxed) => {
                Err(Error::OutcomeUnknown(Box::new(cause)))
            }
            outcome => outcome,
        }
    }

    async fn in_scope<T: Message + Default + Keys, F: Future<Output = Result<Bytes, Error>>>(
        &self,
        mut message: impl Message + Keys,
        send: impl Fn(Bytes) -> F,
    ) -> Result<T, Error> {
        let namespace = &self.scope.namespace;
        if !namespace.is_empty() {
            message.enter(namespace);
        }
        let frame = wire::encode(&message);
        let floor = self.scope.floor();
        let mut attempts = 0;
        loop {
            let answer = send(frame.clone()).await?;
            let mut answer = T::decode(answer)?;
            if self.scope.is_in_order(answer.header(), floor) || !message.is_read() {
                if !namespace.is_empty() {
                    answer.leave(namespace);
                }
                return Ok(answer);
            }
            attempts += 1;
            if attempts == STALE_ANSWERS {
                return Err(Error::Stale);
            }
            calls::pause().await;
        }
    }

    async fn send(&self, method: Method, frame: Bytes) -> Result<Bytes, Error> {
        self.within_timeout(self.calls.unary(method, frame, &self.metadata))
            .await
    }

    pub(crate) async fn within_timeout<T, E: Into<Error>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Error> {
        let Some(timeout) = self.timeout else {
            return call.await.map_err(Into::into);
        };
        match tokio::time::timeout(timeout, call).await {
            Ok(outcome) => outcome.map_err(Into::into),
            Err(_) => Err(Status::new(Code::DeadlineExceeded, "context deadline exceeded").into()),
        }
    }

    /// Watches a key or a range. Returns once the server has created the watch, so no later change is missed.
    ///
    /// # Errors
    /// [`Error::WatchCanceled`] or [`Error::Compacted`]. While no server is reachable, the client keeps retrying.
    pub async fn watch(&self, request: WatchCreateRequest) -> Result<Watcher, Error> {
        self.watch_buffered(request, watch::BUFFER).await
    }

    /// Like [`Self::watch`], but the buffer never overflows. For the gRPC proxy; not part of the stable API.
    #[doc(hidden)]
    pub async fn watch_unbounded(&self, request: WatchCreateRequest) -> Result<Watcher, Error> {
        self.watch_buffered(request, tokio::sync::Semaphore::MAX_PERMITS)
            .await
    }

    async fn watch_buffered(
        &self,
        request: WatchCreateRequest,
        buffer: usize,
    ) -> Result<Watcher, Error> {
        let id = self.hubs.next_watcher.fetch_add(1, Ordering::Relaxed);
        let namespace = self.scope.namespace.clone();
        Watcher::create(id, request, namespace, buffer, self.watch_hub()).await
    }

    /// Requests a progress notification for all of this client's watchers; see [`Watcher::request_progress`].
    pub fn request_progress(&self) {
        // The watcher of a `Mirror` is on the helpers' stream.
        for client in [self, &self.seeking_leader()] {
            drop(client.watch_hub().send(watch::Command::RequestProgress));
        }
    }

    /// Renews a lease until the returned handle is dropped.
    pub fn keep_alive(&self, lease: i64) -> KeepAlive {
        let hub = hub(&self.hubs.leases, &self.metadata, |commands| {
            let run = lease::run(Arc::clone(&self.calls), self.metadata.clone(), commands);
            drop(tokio::spawn(run));
        });
        KeepAlive::new(lease, hub)
    }

    /// The local mutex of a lock or election key, which all clones of this client share.
    pub(crate) fn key_lock(&self, key: &[u8]) -> KeyLock {
        let key = [&self.scope.namespace[..], key].concat();
        self.lock_keys.get(key.into())
    }

    pub(crate) fn ttl_leases(&self) -> MutexGuard<'_, TtlLeases> {
        self.ttl_leases
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn key_prefix(&self) -> &[u8] {
        &self.scope.namespace
    }

    fn watch_hub(&self) -> mpsc::UnboundedSender<watch::Command> {
        hub(&self.hubs.watches, &self.metadata, |commands| {
            let run = watch::run(Arc::clone(&self.calls), self.metadata.clone(), commands);
            drop(tokio::spawn(run));
        })
    }
}

/// The way to the task that serves calls with this metadata, which is started if there is none.
fn hub<C>(
    hubs: &Mutex<HashMap<Metadata, mpsc::WeakUnboundedSender<C>>>,
    metadata: &Metadata,
    start: impl FnOnce(mpsc::UnboundedReceiver<C>),
) -> mpsc::UnboundedSender<C> {
    let mut hubs = hubs.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(hub) = hubs
        .get(metadata)
        .and_then(mpsc::WeakUnboundedSender::upgrade)
        // The task ends with its runtime, even if it still has users.
        .filter(|hub| !hub.is_closed())
    {
        return hub;
    }
    hubs.retain(|_, hub| hub.strong_count() > 0);
    let (sender, commands) = mpsc::unbounded_channel();
    hubs.insert(metadata.clone(), sender.downgrade());
    start(commands);
    sender
}
