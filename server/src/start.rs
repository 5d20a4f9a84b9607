//! From a configuration to a serving member, and back to a clean stop.
//!
//! Runs on the main thread, before and after everything else. The order of opening is etcd's:
//! listeners, data directory, database (locked), log, then replay, then service.
pub(crate) mod archiving;
pub(crate) mod assemble;
pub(crate) mod bootstrap;
pub(crate) mod discovery;
pub(crate) mod dry_run;
pub(crate) mod enroll;
mod force;
pub(crate) mod host;
pub(crate) mod join;
mod log;
mod lost;
pub(crate) mod options;
mod reclaim;
mod release;
pub(crate) mod repair;
pub(crate) mod replica;
pub(crate) mod store_failure;
mod unsynced;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use varve_archive::{ArchiveThreads, SystemClock, unix_ms};
use varve_diagnosis::advice;
use varve_machine::{Seeded, StartError};
use varve_mvcc::store::Store;
use varve_proto::rpc::RpcError;
use varve_raftnode::Node;
use varve_raftnode::transport::{PeerTimings, Peers};
use varve_state::database::CustomEngine;
use varve_tls::ClientTls;
use varve_vfs::{DynFs, OpenOptions, available_bytes, owner};

use self::archiving::Archiving;
use self::assemble::{Parts, Surroundings};
use self::enroll::Enrollment;
use self::join::FirstStart;
use self::options::peer_config;
use self::repair::{Ended, HttpNetwork, Repair};
use self::replica::refuse_removed;
use crate::config::Config;
use crate::duties::archive::ArchiveTap;
use crate::duties::fork_check::ForkCheck;
use crate::duties::unlisted_voters::UnlistedVoters;
use crate::member::core::Core;
use crate::member::events::EndingWatch;
use crate::member::verdicts::PeerVerdicts;
use crate::peers::callers::Callers;
use crate::peers::client::PeerClient;
use crate::peers::cluster_api::Grpc;
use crate::peers::routes::Early;

/// How long a removed member continues, so that the others learn that its removal is committed. etcd waits as long.
const REMOVED_GRACE: Duration = Duration::from_secs(1);
/// How long a stop waits for the WAL to catch up with the applied entries.
const FINAL_SYNC: Duration = Duration::from_secs(2);

/// What goes on beside something else, and ends with it.
pub(crate) type Meanwhile<'a> = Pin<Box<dyn Future<Output = Infallible> + 'a>>;

/// The file system and engine that a member uses.
#[derive(Clone, Debug)]
pub(crate) struct Storage {
    pub(crate) fs: DynFs,
    pub(crate) custom_engine: Option<CustomEngine>,
}

impl Default for Storage {
    fn default() -> Self {
        owner::warn_with(|text| tracing::warn!("{text}"));
        Self {
            fs: owner::preserving_fs(),
            custom_engine: None,
        }
    }
}

/// A member that runs; dropped parts stop with [`Member::stop`].
pub(crate) struct Running {
    pub(crate) core: Arc<Core>,
    pub(crate) ending: EndingWatch,
    pub(crate) shutdown: watch::Sender<bool>,
    pub(crate) peers: Peers,
    /// Whether this start made its log.
    pub(crate) is_new: bool,
    pub(crate) fork_check: Arc<ForkCheck>,
    pub(crate) unlisted_voters: UnlistedVoters,
    store: Store,
    node: Node,
    archiver: Option<ArchiveThreads>,
}

impl Running {
    /// Ends the member's threads early: whoever waits for them learns that nothing will come.
    pub(crate) async fn give_up(&self) {
        let node = self.node.clone();
        // It waits for writes under way.
        let ended = tokio::task::spawn_blocking(move || node.stop()).await;
        if let Err(error) = ended {
            tracing::error!(%error, "failed to stop the member's threads");
        }
        self.core.waiters().fail_all(RpcError::Stopped);
    }

    pub(crate) async fn wait_for_archive(&self) {
        if let Some(archiver) = &self.archiver {
            archiving::wait_for_first_base(archiver).await;
        }
    }

    /// What a restart needs to know about this run's failure.
    pub(crate) fn ended(&self) -> Ended {
        let is_outvoted = self.core.is_outvoted.load(Ordering::SeqCst);
        Ended::new(&self.node, self.ending.borrow().as_ref(), is_outvoted)
    }

    /// Lets the database commit everything that was applied. Otherwise the next start fetches those entries again.
    fn wait_for_wal(&self) {
        let (published, (done, durable)) = (self.node.published(), std::sync::mpsc::channel());
        if self.ending.borrow().is_none() {
            published.durable().when(
                self.node.status().commit,
                Box::new(move || done.send(()).unwrap_or_default()),
            );
            let _gave_up = durable.recv_timeout(FINAL_SYNC);
        }
    }

    /// Stops the threads, makes everything applied durable and closes the files.
    pub(crate) fn stop(self) -> Result<(), StartError> {
        if let Some(archiver) = &self.archiver {
            archiver.confirm();
        }
        self.peers.stop();
        self.wait_for_wal();
        self.node.stop();
        if let Some(archiver) = self.archiver {
            archiver.stop();
        }
        self.store.close()?;
        if self.ending.borrow().is_none() {
            self.fork_check.stopped_at(self.node.status().commit);
        }
        Ok(())
    }
}

/// Opens the data directory, repairing it if necessary, replays the log and starts the member's threads. `meanwhile` runs
/// while the member waits for its peers; its argument is what to tell them, and it fills `callers`. `is_stopped`
/// ends that wait with an error.
pub(crate) fn start<'a>(
    config: &Config,
    storage: &Storage,
    runtime: &tokio::runtime::Handle,
    meanwhile: &dyn Fn(Early) -> Meanwhile<'a>,
    callers: &Callers,
    is_stopped: &dyn Fn() -> bool,
) -> Result<Running, StartError> {
    let repair = Repair::new(config, storage);
    let (tls, timings, client) = peer_access(config)?;
    let mut network = HttpNetwork::new(&repair, client, runtime, meanwhile);
    network.callers = callers.clone();
    network.client.tickets = callers.tickets.clone();
    Archiving::prepare(config)?;
    repair.resume()?;
    let mut enrollment = Enrollment::default();
    loop {
        let round = |waited| enrollment.recover(&repair, (&network, &Grpc(config)), waited);
        let recovered = network.recover(round, is_stopped)?;
        match start_once(
            &repair.with_config(&enrollment.config(config)),
            (&network, runtime),
            recovered.first,
            (tls.clone(), timings),
        ) {
            Err(error) => enrollment.startup.failed(&repair, error)?,
            started => return started,
        }
    }
}

/// How this member connects to its peers.
pub(crate) fn peer_access(
    config: &Config,
) -> Result<(Option<ClientTls>, PeerTimings, PeerClient), StartError> {
    let mut timings = PeerTimings::new(config.election_timeout);
    timings.read = config.raft_read_timeout;
    timings.write = config.raft_write_timeout;
    let tls = match &config.peer_tls {
        Some(files) => Some(files.client()?),
        None => None,
    };
    let client = varve_raftnode::transport::PeerClient::new(tls.clone(), timings)
        .from_address(config.member_local_address);
    Ok((tls, timings, PeerClient::new(client)))
}

fn start_once(
    repair: &Repair<'_>,
    (network, runtime): (&HttpNetwork<'_>, &tokio::runtime::Handle),
    first: Option<FirstStart>,
    (tls, timings): (Option<ClientTls>, PeerTimings),
) -> Result<Running, StartError> {
    let archiving = Archiving::prepare(repair.config)?;
    let parts = Parts::open(repair, network, first.as_ref(), |_, _| ())?;
    let (config, stored) = (&parts.config, &parts.stored);
    let peers = Peers::new(
        peer_config(
            config,
            &stored.boot,
            (&repair.fs, &repair.dir),
            tls,
            timings,
        ),
        runtime.clone(),
    )?;
    for remote in &stored.remotes {
        peers.add_remote(remote.id, &remote.peer_urls);
    }
    let known_members = stored.known_members.clone();
    let verdicts = PeerVerdicts::new(
        config,
        network.client.clone(),
        runtime.clone(),
        known_members,
        Arc::clone(&repair.fs),
        repair.dir.clone(),
    );
    let surroundings = Surroundings {
        links: Arc::new(peers.clone()),
        client: network.client.clone(),
        verdicts: Box::new(verdicts),
        // The archive tells histories apart by their requests, so request IDs must not depend on the clock.
        request_id_seed: match archiving {
            Some(_) => archiving::nonce()?,
            None => unix_ms(),
        },
        removed_grace: REMOVED_GRACE,
        seeded: Seeded::default(),
    };
    let (commit_index, is_new) = (stored.boot.commit_index(), stored.boot.is_new);
    let mut tapped = None;
    let member = parts.assemble(surroundings, |mut node| {
        if let Some(archiving) = archiving {
            let (clock, tap) = (Arc::new(SystemClock::default()), &mut tapped);
            let installed = ArchiveTap::install(node.state, node.store, node.v2, clock);
            (node.state, *tap) = (installed.0, Some((archiving, installed.1)));
        }
        // Members that start in the same millisecond would otherwise draw the same timeouts, and split every vote.
        node.config.jitter_seed ^= node.boot.node_id;
        let transport = Arc::new(peers.clone());
        Ok(Node::start(
            node.boot,
            &node.config,
            node.state,
            transport,
            node.observer,
        )?)
    })?;
    let (core, ending) = (member.core, member.observer.ending.subscribe());
    if let Ok(dir) = repair.fs.open(&repair.dir.snap, OpenOptions::read_only()) {
        core.readers()
            .watch_disk(move || available_bytes(&*dir).ok()?);
    }
    peers.bind(member.host);
    let archiver = wait_replayed(core.node(), commit_index, &ending)
        .and_then(|()| refuse_removed(&core.cluster().read()))
        .and_then(|()| {
            tapped
                .map(|(archiving, tap)| archiving.start(&core, tap))
                .transpose()
        })
        .inspect_err(|_| {
            peers.stop();
            core.node().stop();
        })?;
    if let Err(error) = repair.started(core.metrics()) {
        tracing::warn!(%error, "failed to update the repair journal");
    }
    Ok(Running {
        ending,
        shutdown: member.shutdown,
        peers,
        is_new,
        fork_check: member.fork_check,
        unlisted_voters: member.unlisted_voters,
        store: core.store().clone(),
        node: core.node().clone(),
        archiver,
        core,
    })
}

/// Waits until everything that was committed before this start is applied.
fn wait_replayed(node: &Node, index: u64, ending: &EndingWatch) -> Result<(), StartError> {
    let (done, replayed) = std::sync::mpsc::channel();
    node.published().applied().when(
        index,
        Box::new(move || {
            // The start may have failed meanwhile.
            let _gone = done.send(());
        }),
    );
    loop {
        if replayed.recv_timeout(Duration::from_millis(20)).is_ok() {
            return Ok(());
        }
        // After a removal, the caller reports it.
        if let Some(ending) = ending.borrow().clone() {
            return ending.into_result();
        }
    }
}
