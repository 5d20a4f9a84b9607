//! The handle: who the others are, and which way a message takes to them.
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use varve_proto::raftpb::{Message, MessageType};
use varve_snap::Snapshotter;

use super::Hex;
use super::client::PeerClient;
use super::config::{PeerConfig, PeerTimings};
use super::error::PeerError;
use super::headers::Identity;
use super::host::{PeerHost, ReceiveError};
use super::link::{HostSlot, Link};
use super::metrics::{PeerFigures, PeerMetrics, count};
use super::pipeline::Pipeline;
use super::probing::{PROBERS, Prober};
use super::snapshot::{Check, Outcome, SnapshotSender};
use super::status::PeerStatus;
use super::stream::{Sent, StreamKind, StreamReader, StreamWriter};
use super::url::{PeerUrl, UrlPicker};
use crate::state_machine::{PendingExport, StateExport, Transport};

/// Members of which only an address is known. Anybody who knows the cluster's id can have one added, and
/// each has a few tasks.
const MAX_REMOTES: usize = 64;

/// The transport of one member; clones share it.
#[derive(Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    identity: Arc<Identity>,
    timings: PeerTimings,
    client: PeerClient,
    snapshot_client: PeerClient,
    snapshotter: Snapshotter,
    metrics: PeerMetrics,
    host: Arc<HostSlot>,
    runtime: Handle,
    members: RwLock<Members>,
}

#[derive(Default)]
struct Members {
    stopped: bool,
    peers: HashMap<u64, Peer>,
    remotes: HashMap<u64, Remote>,
}

/// Tasks that end with their owner.
struct Tasks(Vec<AbortHandle>);

impl Drop for Tasks {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

/// A member by applied configuration.
struct Peer {
    link: Arc<Link>,
    append: Arc<StreamWriter>,
    message: Arc<StreamWriter>,
    pipeline: Pipeline,
    tasks: Tasks,
}

/// A member that only an address is known of: it can be posted to.
struct Remote {
    link: Arc<Link>,
    pipeline: Pipeline,
    _tasks: Tasks,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.append.close();
        self.message.close();
        self.link.status.retire();
    }
}

impl Peer {
    /// Sends a message the way that is there for it.
    fn send(&self, message: Message) {
        let is_append = message.r#type == i32::from(MessageType::MsgApp);
        let is_snapshot = message.r#type == i32::from(MessageType::MsgSnap);
        let mut message = Some(message);
        let streams = [is_append.then_some(&self.append), Some(&self.message)];
        // A snapshot that comes this way holds no database: too long for a stream all the same.
        let streams = streams.into_iter().flatten().filter(|_| !is_snapshot);
        for writer in streams {
            match writer.send(&mut message) {
                Sent::Queued => return,
                Sent::Full => return self.dropped(is_snapshot),
                Sent::Detached => {}
            }
        }
        let posted = message.is_none_or(|message| self.pipeline.send(message));
        if !posted {
            self.dropped(is_snapshot);
        }
    }

    fn dropped(&self, is_snapshot: bool) {
        self.link.record_drop();
        self.link.report_unreachable();
        if is_snapshot {
            self.link.report_snapshot(false);
        }
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.inner.members.read();
        f.debug_struct("Peers")
            .field("local_id", &Hex(self.inner.identity.local_id).to_string())
            .field("peers", &members.peers.len())
            .field("remotes", &members.remotes.len())
            .finish_non_exhaustive()
    }
}

impl Peers {
    /// Creates a transport without peers. `runtime` must have I/O and timers enabled.
    ///
    /// # Errors
    /// The version or an advertised URL is invalid.
    pub fn new(config: PeerConfig, runtime: Handle) -> Result<Self, PeerError> {
        let client = |timings| {
            PeerClient::new(config.tls.clone(), timings).from_address(config.local_address)
        };
        let inner = Inner {
            identity: Arc::new(Identity::new(&config)?),
            timings: config.timings,
            client: client(config.timings),
            snapshot_client: client(config.timings.for_snapshots()),
            snapshotter: config.snapshotter(),
            metrics: PeerMetrics::default(),
            host: Arc::default(),
            runtime,
            members: RwLock::default(),
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Sets the receiver of incoming messages. Until then, they are rejected as busy.
    pub fn bind(&self, host: Arc<dyn PeerHost>) {
        *self.inner.host.host.write() = Some(host);
    }

    /// The client for HTTP requests to peers.
    pub fn client(&self) -> &PeerClient {
        &self.inner.client
    }

    /// Returns the current metrics.
    pub fn figures(&self) -> PeerFigures {
        self.inner.metrics.figures()
    }

    /// Adds a peer and opens its streams. Call it when the conf change is applied. An existing peer is unchanged.
    ///
    /// # Errors
    /// The URLs are invalid. The peer is not added.
    pub fn add_peer(&self, id: u64, urls: &[String]) -> Result<(), PeerError> {
        let parsed = PeerUrl::parse_all(urls)?;
        let mut members = self.inner.members.write();
        if members.stopped || members.peers.contains_key(&id) || id == self.local_id() {
            return Ok(());
        }
        let Some(picker) = UrlPicker::new(parsed) else {
            return Err(PeerError::NoUrls);
        };
        let peer = self.start_peer(self.link(id, picker));
        members.peers.insert(id, peer);
        // Its posts go the peer's way from now on.
        members.remotes.remove(&id);
        tracing::info!(
            local_member_id = %Hex(self.local_id()),
            remote_peer_id = %Hex(id),
            remote_peer_urls = ?urls,
            "added remote peer"
        );
        Ok(())
    }

    /// Updates a peer's URLs. An unknown ID is ignored.
    ///
    /// # Errors
    /// The URLs are invalid. The peer keeps its old ones.
    pub fn update_peer(&self, id: u64, urls: &[String]) -> Result<(), PeerError> {
        let parsed = PeerUrl::parse_all(urls)?;
        let members = self.inner.members.read();
        if let Some(peer) = members.peers.get(&id) {
            peer.link.picker.update(parsed);
            tracing::info!(
                local_member_id = %Hex(self.local_id()),
                updated_remote_peer_id = %Hex(id),
                updated_remote_peer_urls = ?urls,
                "updated remote peer"
            );
        }
        Ok(())
    }

    /// Removes a peer, closes its streams and drops its queued messages.
    pub fn remove_peer(&self, id: u64) {
        let removed = self.inner.members.write().peers.remove(&id);
        if removed.is_some() {
            tracing::info!(
                local_member_id = %Hex(self.local_id()),
                removed_remote_peer_id = %Hex(id),
                "removed remote peer"
            );
        }
    }

    /// Registers URLs for responding to a member that is not in the configuration yet. Invalid URLs are ignored,
    /// and the number of such members is limited.
    pub fn add_remote(&self, id: u64, urls: &[String]) {
        {
            let members = self.inner.members.read();
            let known = members.peers.contains_key(&id) || members.remotes.contains_key(&id);
            if known || members.stopped || id == self.local_id() {
                return;
            }
        }
        let parsed = match PeerUrl::parse_all(urls) {
            Ok(parsed) => parsed,
            Err(error) => {
                tracing::warn!(remote_peer_id = %Hex(id), %error, "ignored invalid peer URLs");
                return;
            }
        };
        let mut members = self.inner.members.write();
        if members.stopped
            || members.peers.contains_key(&id)
            || members.remotes.contains_key(&id)
            || members.remotes.len() >= MAX_REMOTES
        {
            return;
        }
        let Some(picker) = UrlPicker::new(parsed) else {
            return;
        };
        let link = self.link(id, picker);
        let (pipeline, tasks) = self.start_pipeline(&link);
        let remote = Remote {
            link,
            pipeline,
            _tasks: tasks,
        };
        members.remotes.insert(id, remote);
        tracing::info!(
            local_member_id = %Hex(self.local_id()),
            remote_peer_id = %Hex(id),
            remote_peer_urls = ?urls,
            "added new remote peer"
        );
    }

    /// When the peer last became reachable, or `None` if it is unreachable or unknown.
    pub fn active_since(&self, id: u64) -> Option<Instant> {
        let members = self.inner.members.read();
        members.peers.get(&id)?.link.status.active_since()
    }

    /// The number of reachable peers.
    pub fn active_peers(&self) -> usize {
        let members = self.inner.members.read();
        let is_active = |peer: &&Peer| peer.link.status.active_since().is_some();
        members.peers.values().filter(is_active).count()
    }

    /// Permanently stops all streams and tasks, and drops the host.
    pub fn stop(&self) {
        let (peers, remotes) = {
            let mut members = self.inner.members.write();
            members.stopped = true;
            (
                std::mem::take(&mut members.peers),
                std::mem::take(&mut members.remotes),
            )
        };
        drop((peers, remotes));
        let host = self.inner.host.host.write().take();
        drop(host);
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.inner.identity
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    pub(crate) fn timings(&self) -> &PeerTimings {
        &self.inner.timings
    }

    pub(crate) fn metrics(&self) -> &PeerMetrics {
        &self.inner.metrics
    }

    pub(crate) fn snapshotter(&self) -> Snapshotter {
        self.inner.snapshotter.clone()
    }

    pub(crate) fn receive(&self, message: Message) -> Result<(), ReceiveError> {
        let host = self.inner.host.get().ok_or(ReceiveError::Busy)?;
        host.receive(message)
    }

    /// What the host has to say to a database that came with a snapshot.
    pub(crate) fn database_check(&self) -> Check {
        let host = self.inner.host.get();
        Box::new(move |path| host.map_or(Ok(()), |host| host.check_database(path)))
    }

    pub(crate) fn database_received(&self, took: Duration, sync: Duration) {
        if let Some(host) = self.inner.host.get() {
            host.database_received(took, sync);
        }
    }

    pub(crate) fn is_removed(&self, id: u64) -> bool {
        self.inner
            .host
            .get()
            .is_some_and(|host| host.is_removed(id))
    }

    pub(crate) fn watches_foreign(&self) -> bool {
        (self.inner.host.get()).is_some_and(|host| host.watches_foreign())
    }

    pub(crate) fn report_foreign(&self, cluster_id: u64, message: &Message) {
        if let Some(host) = self.inner.host.get() {
            host.report_foreign(cluster_id, message);
        }
    }

    pub(crate) fn report_unknown(&self, id: u64) {
        if let Some(host) = self.inner.host.get() {
            host.report_unknown(id);
        }
    }

    /// Where the streams of a member begin.
    pub(crate) fn writer(&self, id: u64, kind: StreamKind) -> Option<Arc<StreamWriter>> {
        let members = self.inner.members.read();
        let peer = members.peers.get(&id)?;
        Some(Arc::clone(match kind {
            StreamKind::Append => &peer.append,
            StreamKind::Message => &peer.message,
        }))
    }

    fn local_id(&self) -> u64 {
        self.inner.identity.local_id
    }

    fn link(&self, id: u64, picker: UrlPicker) -> Arc<Link> {
        let inner = &self.inner;
        let counters = inner.metrics.member(id);
        Arc::new(Link {
            local_id: inner.identity.local_id,
            id,
            timings: inner.timings,
            picker,
            status: PeerStatus::new(id, Arc::clone(&counters)),
            counters,
            inbound_streams: 0.into(),
            host: Arc::clone(&inner.host),
        })
    }

    fn start_pipeline(&self, link: &Arc<Link>) -> (Pipeline, Tasks) {
        let inner = &self.inner;
        let (pipeline, posters) = Pipeline::new(link, &inner.client, &inner.identity);
        let spawn = |poster: super::pipeline::Poster| inner.runtime.spawn(poster.run());
        let tasks = posters.into_iter().map(|p| spawn(p).abort_handle());
        (pipeline, Tasks(tasks.collect()))
    }

    fn start_peer(&self, link: Arc<Link>) -> Peer {
        let inner = &self.inner;
        let (pipeline, mut tasks) = self.start_pipeline(&link);
        let [append, message] = [StreamKind::Append, StreamKind::Message].map(|kind| {
            let writer = Arc::new(StreamWriter::new(kind, Arc::clone(&link)));
            let reader = StreamReader {
                kind,
                opposite: Arc::clone(&writer),
                link: Arc::clone(&link),
                client: inner.client.clone(),
                identity: Arc::clone(&inner.identity),
            };
            let task = inner.runtime.spawn(Arc::new(reader).run());
            tasks.0.push(task.abort_handle());
            writer
        });
        for name in PROBERS {
            let prober = Prober {
                name,
                link: Arc::clone(&link),
                client: inner.client.clone(),
            };
            let task = inner.runtime.spawn(prober.run());
            tasks.0.push(task.abort_handle());
        }
        Peer {
            link,
            append,
            message,
            pipeline,
            tasks,
        }
    }
}

impl Transport for Peers {
    fn is_connected(&self, id: u64) -> bool {
        self.active_since(id).is_some()
    }

    fn send(&self, messages: Vec<Message>) {
        let members = self.inner.members.read();
        for message in messages {
            // Raft's driver cancels a message by taking its receiver away.
            if message.to == 0 {
                continue;
            }
            if let Some(peer) = members.peers.get(&message.to) {
                if message.r#type == i32::from(MessageType::MsgApp) {
                    count(&peer.link.counters.sent_appends, 1);
                }
                peer.send(message);
            } else if let Some(remote) = members.remotes.get(&message.to) {
                if !remote.pipeline.send(message) {
                    remote.link.record_drop();
                }
            } else {
                tracing::debug!(
                    r#type = message.r#type,
                    unknown_target_peer_id = %Hex(message.to),
                    "ignored message send request; unknown remote peer target"
                );
            }
        }
    }

    fn send_snapshot(&self, message: Message, StateExport { data, len, reader }: StateExport) {
        self.send_pending_snapshot(message, PendingExport::new(data, move || (len, reader)));
    }

    fn send_pending_snapshot(&self, message: Message, state: PendingExport) {
        let inner = &self.inner;
        let mut members = inner.members.write();
        let Some(peer) = members.peers.get_mut(&message.to) else {
            drop(members);
            if let Some(host) = inner.host.get() {
                host.report_snapshot(message.to, false);
            }
            return;
        };
        let sender = SnapshotSender {
            client: inner.snapshot_client.clone(),
            identity: Arc::clone(&inner.identity),
            outcome: Outcome::new(Arc::clone(&peer.link)),
            message,
            state,
        };
        let task = inner.runtime.spawn(sender.run());
        // The ones that are over need not be remembered.
        peer.tasks.0.retain(|task| !task.is_finished());
        peer.tasks.0.push(task.abort_handle());
    }
}
