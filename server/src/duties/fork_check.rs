//! Keeps a member away from peers that have its cluster ID but another history (`docs/adr/0022-one-membership.md`).
//!
//! Raft compares only indexes and terms, and a directory can look intact in both of these cases:
//!
//! - A restore has left out a member. [`restores`] checks for that at every start.
//! - Varve 0.2 or etcd 3.6 ran with too few voters, and committed entries that the cluster never had. This module compares
//!   a log that another program wrote with the other voters' logs, and [`gate`] decides.
mod gate;
mod lineage;
mod record;
mod restores;
mod screen;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_proto::raftpb::Message;
use varve_raftnode::Bootstrapped;
use varve_state::StartAdvice as _;
use varve_state::evidence::{LogScan, Overlap};
use varve_state::layout::DataDir;
use varve_state::log_check::{LogCheck, Record};
use varve_state::side_file::SideFile;
use varve_vfs::DynFs;
use varve_wal::outline::FIRST_TERM;

use self::gate::{Gate, Outcome, Peer};
use self::record::Recorder;
use self::restores::RestoreCheck;
use super::logs;
use crate::member::core::Core;
use crate::member::remote;
use crate::peers::callers::Founder;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(20);
/// The pause before a peer is asked again.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct ForkCheck {
    is_done: AtomicBool,
    /// The commit index at the start.
    commit: u64,
    gate: Mutex<Gate>,
    restores: RestoreCheck,
    recorder: Arc<Recorder>,
    /// Set if a restore, and not a recovery, created this directory.
    pub(crate) restored: Option<Founder>,
    /// Whether this start was forced.
    pub(crate) is_forced: bool,
}

impl ForkCheck {
    /// Call this before a correction of the membership is written, which removes the reason for `may_have_forked`.
    /// `is_stamped` shows that no other program and no repair has written the database since the last run.
    pub(crate) fn new(
        (fs, dir): (&DynFs, &DataDir),
        (boot, is_stamped): (&Bootstrapped, bool),
        may_have_forked: bool,
        is_forced: bool,
    ) -> Result<Arc<Self>, StartError> {
        let (recorded, commit) = (Record::read(fs, dir, boot)?, boot.commit_index());
        let state = match recorded.1 {
            _ if is_forced || boot.term() <= FIRST_TERM || commit == 0 => LogCheck::Confirmed,
            LogCheck::ConfirmedTo(_) => LogCheck::Confirmed,
            _ if may_have_forked => LogCheck::Suspect,
            unchanged => unchanged,
        };
        let mut gate = Gate::new(
            boot.node_id,
            commit,
            boot.last_index(),
            state == LogCheck::Suspect,
        );
        gate.set_voters(&boot.conf_state.voters);
        let recorder = Arc::new(Recorder::new(fs, dir, recorded));
        let lineage = recorded.2.filter(|_| is_stamped);
        let is_recorded = SideFile::WAS_FORCED.read(fs, dir)?.found() == Some(boot.node_id);
        if is_forced && !boot.is_new && !is_recorded {
            SideFile::WAS_FORCED.write(fs, dir, &boot.node_id)?;
        }
        let was_forced = is_forced || is_recorded;
        let restores = RestoreCheck::new(Arc::clone(&recorder), boot, lineage, was_forced)?;
        let change = |record: &mut Record| {
            record.1 = state;
            record.set_lineage(restores.lineage_at_start());
        };
        match state {
            LogCheck::Suspect => recorder.try_update(change)?,
            _ => recorder.update(change),
        }
        Ok(Arc::new(Self {
            is_done: state.is_confirmed().into(),
            commit,
            gate: Mutex::new(gate),
            restores,
            recorder,
            restored: Founder::restored(fs, dir, boot.cluster_id, boot.node_id),
            is_forced,
        }))
    }

    fn record(&self, state: LogCheck) {
        self.recorder.update(|record| record.1 = state);
    }

    pub(crate) fn stopped_at(&self, commit: u64) {
        if self.is_done.load(Ordering::Relaxed) {
            self.record(LogCheck::ConfirmedTo(commit.max(self.commit)));
        }
    }

    /// Whether Raft may receive `message` now. Otherwise [`run`](Self::run) may deliver it later.
    pub(crate) fn admits(&self, message: &Message) -> bool {
        self.restores.screen(|screen| screen.admits(message)) && self.passes_gate(message)
    }

    /// Whether to believe the peer `id` that this member was removed.
    pub(crate) fn accepts_removal(&self, id: u64) -> bool {
        self.restores.screen(|screen| screen.accepts_removal(id))
    }

    /// Records a message of a leader that is known to have another history.
    pub(crate) fn note_other_leader(&self, id: u64) {
        self.restores
            .screen(|screen| screen.other_leader = Some(id));
    }

    /// Whether `id` has led another history for so long that it must have a quorum.
    pub(crate) fn is_lasting_leader(&self, id: u64) -> bool {
        self.restores.lasting_leader.load(Ordering::Relaxed) == id && id != 0
    }

    fn passes_gate(&self, message: &Message) -> bool {
        self.is_done.load(Ordering::Relaxed) || self.gate.lock().admits(message)
    }

    /// Returns only if the member must stop.
    pub(crate) async fn run(&self, core: &Core) -> StartError {
        let deliver = |message: Message| {
            // A peer that gets a removed member's proposal tells the member that forwards it to stop.
            let is_removed = core.cluster().read().is_removed(message.from);
            if !is_removed && self.passes_gate(&message) {
                let _safe_to_drop = core.node().receive(message);
            }
        };
        tokio::select! {
            biased;
            error = self.restores.run(core, &deliver) => error,
            never = self.restores.watch_other_leader(core) => match never {},
            error = self.confirm(core) => error,
        }
    }

    async fn confirm(&self, core: &Core) -> StartError {
        if !self.is_done.load(Ordering::Relaxed) {
            if let Err(error) = self.compare(core).await {
                return error;
            }
            self.is_done.store(true, Ordering::Relaxed);
            self.record(LogCheck::Confirmed);
        }
        std::future::pending().await
    }

    async fn compare(&self, core: &Core) -> Result<(), StartError> {
        if self.is_confirmed(core)? {
            return Ok(());
        }
        let scan = logs::scan(&self.recorder.fs, &self.recorder.dir.wal).await?;
        let (mut watched, mut watches) = (Vec::new(), FuturesUnordered::new());
        while !self.is_confirmed(core)? {
            for id in self.gate.lock().peer_ids() {
                if !watched.contains(&id) {
                    watched.push(id);
                    watches.push(self.watch(core, &scan, id));
                }
            }
            tokio::select! {
                biased;
                Some(()) = watches.next() => {}
                () = tokio::time::sleep(POLL) => {}
            }
        }
        Ok(())
    }

    fn is_confirmed(&self, core: &Core) -> Result<bool, StartError> {
        let voters: Vec<_> = core.cluster().read().voters().map(|m| m.id).collect();
        let outcome = {
            let mut gate = self.gate.lock();
            gate.set_voters(&voters);
            gate.outcome(core.has_leader())
        };
        let reason = match outcome {
            Outcome::Open => return Ok(false),
            Outcome::Confirmed => return Ok(true),
            Outcome::Forked => "this member's log has forked: a quorum has committed other entries",
            Outcome::Unprovable => {
                "this member's log may have forked, and the other voters are etcd or have no entries in common to compare"
            }
        };
        self.record(LogCheck::Suspect);
        Err(StartError::unrecovered(
            None,
            format!("{reason} up to index {}", self.commit),
            advice::FORKED,
        ))
    }

    /// Asks a voter until its response is final.
    async fn watch(&self, core: &Core, scan: &LogScan, id: u64) {
        let mut before = Peer::Unasked;
        while let Some(peer) = self.ask(core, scan, id).await {
            let is_final = self.gate.lock().update(id, peer);
            let peer_id = format!("{id:x}");
            match peer {
                _ if peer == before => {}
                Peer::Failing => tracing::warn!(
                    peer_id,
                    "failed to compare the log with a running peer's; retrying"
                ),
                Peer::Different => tracing::error!(
                    peer_id,
                    "a peer has committed other entries than this member; ignoring it until a quorum shows which log has forked"
                ),
                Peer::Compared {
                    matches: true,
                    committed,
                    ..
                } if committed > scan.last_index() && !core.has_leader() => {
                    tracing::info!(
                        on_terminal = tracing::field::Empty,
                        peer_id,
                        committed,
                        "a peer has committed more entries; waiting for a leader that has them"
                    );
                }
                _ => {}
            }
            if is_final {
                return;
            }
            before = peer;
            tokio::time::sleep(if peer == Peer::Down { POLL * 5 } else { PAUSE }).await;
        }
    }

    /// Returns `None` if the member has been removed.
    async fn ask(&self, core: &Core, scan: &LogScan, id: u64) -> Option<Peer> {
        let voter = core.cluster().read().member(id).cloned()?;
        let (client, was_heard) = (core.peer_client(), self.gate.lock().take_heard(id));
        // A peer that sends Raft messages but cannot be asked must not cost the quorum.
        let failed = if was_heard { Peer::Failing } else { Peer::Down };
        let probes = voter
            .peer_urls
            .iter()
            .map(|url| remote::fetch_cluster(client, url, PROBE_TIMEOUT, false));
        if remote::first(probes.collect::<Vec<_>>()).await.is_none() {
            return Some(failed);
        }
        let history =
            match logs::history(client, core.header().cluster_id, &voter, self.commit).await {
                Ok(Some(history)) => history,
                Ok(None) => return Some(Peer::Etcd),
                Err(_) => return Some(failed),
            };
        Some(
            match history
                .anchor
                .map_or(Overlap::None, |anchor| scan.compare(anchor))
            {
                Overlap::Different => Peer::Different,
                overlap => Peer::Compared {
                    matches: overlap != Overlap::None,
                    committed: history.committed,
                    last_index: history.last_index,
                },
            },
        )
    }
}
