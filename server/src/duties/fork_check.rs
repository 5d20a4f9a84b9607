//! Compares the log of a directory that another program wrote with the other voters' logs, once.
//!
//! Varve 0.2 and etcd 3.6 could run with too few voters and commit entries that the cluster never had. The directory
//! shows no trace of that, and Raft compares only indexes and terms. Until a quorum has confirmed the log, Raft therefore
//! hears only from voters that have been compared.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::Bootstrapped;
use varve_state::StartError;
use varve_state::apply::ClusterView;
use varve_state::data_dir::DataDir;
use varve_vfs::{DynFs, durable};

use super::comparison::other_voters;
use crate::member::core::Core;
use crate::member::history::{Depth, FIRST_TERM, LogScan, Overlap};
use crate::peers::routes::{self, History, HistoryRequest};

/// Covers a read of the peer's WAL.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);
/// The pause before a peer is asked again.
const PAUSE: Duration = Duration::from_millis(500);

const ADVICE: &str = "this member committed entries without its cluster, or the cluster was restored without it. Its data \
    directory is intact: keep it, and look for writes that only it has (etcd-dump-db diff). Then remove this member \
    (etcdctl member remove), add it again (etcdctl member add), move its data directory aside, and start it with \
    --initial-cluster-state=existing";

/// A voter's log compared with the entries that this member had committed at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Peer {
    /// It has sent a message, but has not been asked yet.
    Heard,
    Same,
    /// It is etcd, or has purged those entries. Asking again would not help.
    Incomparable,
    /// It has not committed all of them yet, or its response has failed.
    Pending,
    /// It lacks some of them, so it cannot be this log's leader.
    Shorter,
    Different,
}

#[derive(Debug)]
pub(crate) struct ForkCheck {
    is_done: AtomicBool,
    commit: u64,
    peers: Mutex<BTreeMap<u64, Peer>>,
}

impl ForkCheck {
    pub(crate) fn new(fs: &DynFs, dir: &DataDir, boot: &Bootstrapped) -> Arc<Self> {
        let check = Self {
            is_done: fs.exists(&dir.log_checked()).unwrap_or(false).into(),
            commit: boot.commit_index(),
            peers: Mutex::default(),
        };
        if boot.term() <= FIRST_TERM || check.commit == 0 {
            check.finish(fs, dir);
        }
        Arc::new(check)
    }

    fn finish(&self, fs: &DynFs, dir: &DataDir) {
        if !self.is_done.swap(true, Ordering::Relaxed)
            && let Err(error) = durable::write_file(&**fs, &dir.log_checked(), &[], 0o600)
        {
            tracing::warn!(%error, "failed to record the comparison of the log; the next start repeats it");
        }
    }

    /// Whether Raft may receive `message`.
    pub(crate) fn admits(&self, message: &Message, cluster: &ClusterView) -> bool {
        if self.is_done.load(Ordering::Relaxed) {
            return true;
        }
        let peer = *self.peers.lock().entry(message.from).or_insert(Peer::Heard);
        match peer {
            Peer::Heard => !cluster
                .read()
                .voters()
                .any(|voter| voter.id == message.from),
            Peer::Different => false,
            Peer::Shorter => !matches!(
                message.r#type(),
                MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap
            ),
            Peer::Same | Peer::Incomparable | Peer::Pending => true,
        }
    }

    /// Returns only if the member must stop.
    pub(crate) async fn run(&self, core: &Arc<Core>) -> StartError {
        if !self.is_done.load(Ordering::Relaxed) {
            if let Err(error) = self.compare(core).await {
                return error;
            }
            let (fs, dir) = core.files();
            self.finish(fs, &dir);
        }
        std::future::pending().await
    }

    async fn compare(&self, core: &Arc<Core>) -> Result<(), StartError> {
        if self.is_confirmed(core)? {
            return Ok(());
        }
        let (fs, dir) = core.files();
        let (fs, wal) = (fs.clone(), dir.wal.clone());
        let scan =
            tokio::task::spawn_blocking(move || LogScan::read(&fs, &wal, Depth::Fingerprints));
        let scan = scan
            .await
            .map_err(|error| StartError::Other(error.to_string()))?;
        let scan = scan.map_err(varve_raftnode::Error::from)?;
        let (mut watched, mut watches) = (Vec::new(), FuturesUnordered::new());
        while !self.is_confirmed(core)? {
            for voter in other_voters(core, None) {
                if !watched.contains(&voter.id) {
                    watched.push(voter.id);
                    watches.push(self.watch(core, &scan, voter.id));
                }
            }
            tokio::select! {
                Some(()) = watches.next() => {}
                () = tokio::time::sleep(POLL) => {}
            }
        }
        Ok(())
    }

    /// Whether a quorum has no other entries. Fails if a quorum has.
    fn is_confirmed(&self, core: &Core) -> Result<bool, StartError> {
        let voters: Vec<_> = core.cluster().read().voters().map(|m| m.id).collect();
        let peers = self.peers.lock();
        let having = |state| -> Vec<u64> {
            let ids = voters.iter().copied();
            ids.filter(|id| peers.get(id) == Some(&state)).collect()
        };
        let (different, quorum) = (having(Peer::Different), voters.len() / 2 + 1);
        if different.len() >= quorum {
            let reason = format!(
                "this member's log has forked: the voters {different:x?} have committed other entries up to index {}",
                self.commit
            );
            return Err(StartError::unrecovered(None, reason, ADVICE));
        }
        let same = having(Peer::Same).len() + usize::from(voters.contains(&core.member_id()));
        Ok(same >= quorum || same + having(Peer::Incomparable).len() == voters.len())
    }

    /// Asks a voter until its response is final.
    async fn watch(&self, core: &Core, scan: &LogScan, id: u64) {
        loop {
            let Some(voter) = core.cluster().read().member(id).cloned() else {
                return;
            };
            let before = self.peers.lock().get(&id).copied();
            if before.is_none() && !core.links().is_connected(id) {
                tokio::time::sleep(POLL).await;
                continue;
            }
            let body = HistoryRequest {
                commit: self.commit,
            };
            let request = routes::request(routes::HISTORY, core.header().cluster_id, &body);
            let state = match core
                .peer_client()
                .call_member(&voter, request, TIMEOUT)
                .await
            {
                Ok(Some(history)) => self.classify(scan, &history),
                Ok(None) => Peer::Incomparable,
                // A check that cannot run must not cost the quorum.
                Err(_) => before
                    .filter(|state| *state == Peer::Different)
                    .unwrap_or(Peer::Pending),
            };
            self.peers.lock().insert(id, state);
            match state {
                Peer::Same | Peer::Incomparable => return,
                Peer::Different if before != Some(state) => tracing::error!(
                    peer_id = %format_args!("{id:x}"),
                    "a peer has committed other entries than this member; ignoring it until a quorum shows which log has forked"
                ),
                _ => {}
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn classify(&self, scan: &LogScan, history: &History) -> Peer {
        match history
            .anchor
            .map_or(Overlap::None, |anchor| scan.compare(anchor))
        {
            Overlap::Different => Peer::Different,
            _ if history.last_index < self.commit => Peer::Shorter,
            _ if history.committed < self.commit => Peer::Pending,
            Overlap::EqualTo(_) => Peer::Same,
            Overlap::None => Peer::Incomparable,
        }
    }
}
