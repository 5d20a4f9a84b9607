//! Keeps the members from before a restore apart from the restored ones (`docs/adr/0022-one-membership.md`).
//!
//! Every process asks each peer for its lineage before Raft hears that peer. Of two processes, the one that started later
//! is therefore protected, and it never responds to the other.
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_proto::raftpb::Message;
use varve_raftnode::Bootstrapped;
use varve_raftnode::membership::Member;
use varve_state::StartAdvice as _;
use varve_state::evidence::{Depth, LogScan, Overlap};
use varve_state::log_check::Lineage;
use varve_wal::outline::FIRST_TERM;

use super::lineage::{Exchange, Excluded, Relation, derive};
use super::record::Recorder;
use super::screen::Screen;
use crate::duties::logs;
use crate::member::core::Core;
use crate::member::summary::is_growing;
use crate::peers::routes::{self, SummaryRequest};
use crate::runtime::spawn_blocking;
use crate::seeded::RecoveryBug;

/// The election timeouts for which a restored or forced member holds an undecided peer. They cover an election.
const PATIENCE: u32 = 5;
/// The heartbeat intervals after which a waiting peer is asked again. Other members then stop holding it.
const OVERDUE: u32 = 2;
/// A leader without a quorum steps down within two election timeouts, which can overlap three of this member's.
const STEP_DOWN: u32 = 3;
const MIN_TIMEOUT: Duration = Duration::from_secs(1);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two requests doubles up to this, while the member has a leader and does not ignore the peer.
const MAX_PAUSE: Duration = Duration::from_mins(1);
/// A comparison of the logs is followed by a pause of this many times its duration, up to `MAX_REST`.
const REST_FACTOR: u32 = 10;
const MAX_REST: Duration = Duration::from_secs(10);

/// Delivers a released message to Raft.
pub(super) type Deliver<'a> = &'a (dyn Fn(Message) + Sync);

#[derive(Debug)]
pub(super) struct RestoreCheck {
    screen: Mutex<Screen>,
    /// Wakes all tasks of [`run`](Self::run).
    news: watch::Sender<()>,
    recorder: Arc<Recorder>,
    /// The lineage at the start, and whether the member had run.
    at_start: (Lineage, bool),
    /// Whether the WAL has the whole history so far, but no committed request.
    awaits_request: bool,
    /// Whether this start or an earlier one was forced. Members that it never listed can return at any time.
    was_forced: bool,
    /// The leader of another history that has a quorum, or 0.
    pub(super) lasting_leader: AtomicU64,
}

impl RestoreCheck {
    /// `recorded` is the lineage in `member/log-check`, if that is known to describe these files.
    pub(super) fn new(
        recorder: Arc<Recorder>,
        boot: &Bootstrapped,
        recorded: Option<Lineage>,
        was_forced: bool,
    ) -> Result<Self, varve_raftnode::Error> {
        let read = |depth| LogScan::read(&recorder.fs, &recorder.dir.wal, depth);
        let beginning = read(Depth::Beginning)?;
        // Without pre-vote, a restored member raises its term by campaigning alone.
        let has_run =
            beginning.has_run || beginning.restored_at.is_none() && boot.term() > FIRST_TERM;
        let lineage = if recorded.is_none() && derive(&beginning, 0).is_some() {
            derive(&read(Depth::Fingerprints)?, boot.commit_index())
        } else {
            recorded
        };
        let awaits_request = lineage.is_some_and(|lineage| lineage.id.is_none());
        let lineage = lineage.unwrap_or_default();
        let members = (boot.conf_state.voters.iter()).chain(&boot.conf_state.learners);
        let former = members.copied().filter(|_| has_run).collect();
        Ok(Self {
            screen: Mutex::new(Screen::new(former, lineage.is_restored || was_forced)),
            news: watch::Sender::new(()),
            recorder,
            at_start: (lineage, has_run),
            awaits_request,
            was_forced,
            lasting_leader: AtomicU64::new(0),
        })
    }

    pub(super) fn lineage_at_start(&self) -> Lineage {
        self.at_start.0
    }

    pub(super) fn screen<T>(&self, use_screen: impl FnOnce(&mut Screen) -> T) -> T {
        let mut screen = self.screen.lock();
        let (result, has_news) = (use_screen(&mut screen), screen.take_news());
        drop(screen);
        if has_news {
            self.news.send_replace(());
        }
        result
    }

    /// Returns only if the member must stop.
    pub(super) async fn run(&self, core: &Core, deliver: Deliver<'_>) -> StartError {
        *core.lineage.lock() = Some(self.at_start);
        let mut news = self.news.subscribe();
        let mut watches = BTreeMap::new();
        let mut upkeep = std::pin::pin!(self.keep_lineage(core));
        loop {
            if let Some(error) = self.refusal(core) {
                return error;
            }
            let mut ids = self.screen(|screen| screen.waiting());
            ids.extend(core.other_members().iter().map(|member| member.id));
            for id in ids {
                let watch = || Box::pin(self.watch(core, id, deliver));
                watches.entry(id).or_insert_with(watch);
            }
            // A channel wakes its receivers in random order, which a simulation could not repeat.
            let ended = poll_fn(|context| {
                let mut polled = watches.values_mut().map(|it| it.as_mut().poll(context));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            });
            tokio::select! {
                biased;
                id = ended => {
                    watches.remove(&id);
                }
                () = &mut upkeep => {}
                _ = news.changed() => {}
                // The membership may have changed.
                () = sleep(core.config().election_timeout) => {}
            }
        }
    }

    fn refusal(&self, core: &Core) -> Option<StartError> {
        if let Some(id) = self.screen(|screen| screen.removed_by) {
            let reason = format!(
                "the member has been permanently removed from the cluster of {id:x}, which has another history"
            );
            return Some(StartError::unrecovered(None, reason, advice::REMOVED));
        }
        let mut others: Vec<_> = core.cluster().read().voters().map(|m| m.id).collect();
        let quorum = others.len() / 2 + 1;
        self.screen(|screen| others.retain(|id| screen.relation(*id) == Some(Relation::Different)));
        if others.len() < quorum {
            return None;
        }
        let others: Vec<_> = others.iter().map(|id| format!("{id:x}")).collect();
        let reason = format!(
            "a restore has separated this member from a quorum ({}): they have the same cluster ID, but another history",
            others.join(", ")
        );
        Some(StartError::unrecovered(None, reason, advice::LEFT_OUT))
    }

    /// Derives the lineage from the first request, and forgets it at a foreign snapshot. Never returns.
    async fn keep_lineage(&self, core: &Core) {
        let mut news = self.news.subscribe();
        let (mut awaits_request, mut read_at) = (self.awaits_request, 0);
        loop {
            let commit = core.node().published().durable().get();
            if self.screen(|screen| std::mem::take(&mut screen.took_foreign_snapshot)) {
                awaits_request = false;
                self.set_lineage(core, Lineage::default()).await;
            } else if !awaits_request {
                drop(news.changed().await);
            } else if commit > read_at {
                let derived = match logs::scan(&self.recorder.fs, &self.recorder.dir.wal).await {
                    Ok(scan) => derive(&scan, commit),
                    Err(error) => {
                        tracing::warn!(%error, "failed to read the lineage from the WAL; retrying");
                        sleep(core.config().election_timeout).await;
                        continue;
                    }
                };
                read_at = commit;
                awaits_request = derived.is_some_and(|lineage| lineage.id.is_none());
                if let Some(lineage) = derived.filter(|_| !awaits_request) {
                    self.set_lineage(core, lineage).await;
                }
            } else {
                sleep(core.config().heartbeat_interval).await;
            }
        }
    }

    async fn set_lineage(&self, core: &Core, lineage: Lineage) {
        let known = (lineage, true);
        if core.lineage.lock().replace(known) == Some(known) {
            return;
        }
        self.screen(|screen| screen.holds_all = lineage.is_restored || self.was_forced);
        self.news.send_replace(());
        let recorder = Arc::clone(&self.recorder);
        let write = move || recorder.update(|record| record.set_lineage(lineage));
        drop(spawn_blocking(write).await);
    }

    /// Keeps a peer's relation up to date. Returns its ID once it is neither listed nor waiting.
    async fn watch(&self, core: &Core, id: u64, deliver: Deliver<'_>) -> u64 {
        let (mut news, mut leader) = (self.news.subscribe(), core.leader_watch());
        let election_timeout = core.config().election_timeout;
        let (mut pause, mut waiting_since, mut heard_at) =
            (election_timeout / 2, None, Instant::now());
        let mut excluded = Excluded::default();
        let is_waiting = || self.screen(|screen| screen.is_waiting(id));
        loop {
            news.mark_unchanged();
            leader.mark_unchanged();
            waiting_since = is_waiting().then(|| waiting_since.unwrap_or_else(Instant::now));
            let member = core.cluster().read().member(id).cloned();
            let (relation, rest) = match &member {
                _ if is_bypassed(core) => (Relation::Unknown, Duration::ZERO),
                Some(member) => self.examine(core, member, &mut excluded, deliver).await,
                None if waiting_since.is_some() => {
                    (self.examine_unlisted(core, id).await, Duration::ZERO)
                }
                None => return id,
            };
            self.settle(id, relation, deliver);
            if let Some(member) = member.filter(|_| relation == Relation::Different) {
                self.check_removal(core, &member).await;
            }
            if let Some(since) = waiting_since.filter(|_| is_waiting()) {
                let patience = self.patience(core);
                if patience.is_zero() || self.screen(|screen| screen.retry(id)) {
                    heard_at = Instant::now();
                    // A peer that sends Raft messages must not cost the quorum for lack of proof.
                    if since.elapsed() >= patience {
                        self.settle(id, self.give_up(core, id), deliver);
                    }
                } else if heard_at.elapsed() >= patience {
                    self.screen(|screen| screen.stop_waiting(id));
                }
            }
            if is_waiting() {
                sleep(core.config().heartbeat_interval / 4).await;
                continue;
            }
            sleep(rest).await;
            let is_ignored = self.screen(|screen| screen.relation(id)) == Some(Relation::Different);
            pause = if is_ignored || !core.has_leader() {
                election_timeout / 2
            } else {
                (pause * 2).min(MAX_PAUSE)
            };
            tokio::select! {
                biased;
                _ = news.changed() => pause = election_timeout / 2,
                Ok(()) = leader.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// etcd stops at any report of its removal. Ignoring one is safe only if it comes from a leftover that cannot serve.
    async fn check_removal(&self, core: &Core, peer: &Member) {
        if !self.screen(|screen| screen.removals.contains(&peer.id)) {
            return;
        }
        // A later restore that was forced shares no other member with this history, and may lack a quorum only while it grows.
        let is_shared = |id: &u64| *id != peer.id && core.cluster().read().member(*id).is_some();
        let can_serve = |Exchange { theirs, .. }| {
            theirs.is_current || theirs.lineage.is_restored && !theirs.started.iter().any(is_shared)
        };
        // The first request does not wait for a quorum.
        if exchange(core, peer, false).await.is_ok_and(can_serve)
            || exchange(core, peer, true).await.is_ok_and(can_serve)
        {
            self.screen(|screen| screen.removed_by = Some(peer.id));
            self.news.send_replace(());
        }
    }

    /// Maintains `lasting_leader`. etcd stops at the first heartbeat from another history, and dropping them all would
    /// leave two clusters serving.
    pub(super) async fn watch_other_leader(&self, core: &Core) -> Infallible {
        let mut timeouts = 0;
        loop {
            sleep(core.config().election_timeout).await;
            let leader = self.screen(|screen| screen.other_leader.take());
            timeouts = leader.map_or(0, |_| timeouts + 1);
            let lasting = leader.filter(|_| timeouts > STEP_DOWN);
            self.lasting_leader
                .store(lasting.unwrap_or(0), Ordering::Relaxed);
        }
    }

    async fn until_overdue(&self, core: &Core, id: u64) {
        let mut news = self.news.subscribe();
        while !self.screen(|screen| screen.is_waiting(id)) {
            drop(news.changed().await);
        }
        sleep(core.config().heartbeat_interval * OVERDUE).await;
    }

    fn patience(&self, core: &Core) -> Duration {
        let holds_all = self.screen(|screen| screen.holds_all);
        core.config().election_timeout * PATIENCE * u32::from(holds_all)
    }

    /// The relation to a peer that is still undecided when the patience ends.
    fn give_up(&self, core: &Core, id: u64) -> Relation {
        if !self.patience(core).is_zero() {
            tracing::warn!(
                peer_id = %format_args!("{id:x}"),
                advice = advice::PEER_UNVERIFIED.text,
                "failed to verify a peer's history; accepting its Raft messages"
            );
        }
        Relation::Unknown
    }

    fn settle(&self, id: u64, relation: Relation, deliver: Deliver<'_>) {
        let (before, released) =
            self.screen(|screen| (screen.relation(id), screen.update(id, relation)));
        if relation == Relation::Different && before != Some(relation) {
            tracing::error!(
                peer_id = %format_args!("{id:x}"),
                advice = advice::PEER_LEFT_OUT.text,
                "ignoring a peer that has this cluster's ID, but another history"
            );
        }
        for message in released {
            if self.screen(|screen| screen.admits(&message)) {
                deliver(message);
            }
        }
    }

    /// A member with a quorum knows the current membership, whatever program the sender runs.
    async fn examine_unlisted(&self, core: &Core, id: u64) -> Relation {
        if self.patience(core).is_zero() {
            return Relation::Unknown;
        }
        let is_current = core.has_leader() && core.has_quorum().await;
        let cluster = core.cluster().read();
        if (is_current || is_growing(&cluster))
            && cluster.member(id).is_none()
            && !cluster.is_removed(id)
        {
            Relation::Different
        } else {
            Relation::Doubtful
        }
    }

    /// Returns the relation, which is doubtful if the peer does not respond, and the time until the next examination.
    async fn examine(
        &self,
        core: &Core,
        peer: &Member,
        excluded: &mut Excluded,
        deliver: Deliver<'_>,
    ) -> (Relation, Duration) {
        let again = async {
            self.until_overdue(core, peer.id).await;
            if self.patience(core).is_zero() {
                self.settle(peer.id, Relation::Unknown, deliver);
            }
            exchange(core, peer, false).await
        };
        // A request from before the peer became reachable may only time out.
        let exchange = tokio::select! {
            biased;
            exchange = exchange(core, peer, false) => exchange,
            exchange = again => exchange,
        };
        let exchange = match exchange {
            Ok(exchange) => exchange,
            Err(relation) => return (relation, Duration::ZERO),
        };
        let (found, leader) = (exchange.relation(), exchange.theirs.leader);
        let is_unlisted = leader != 0 && core.cluster().read().member(leader).is_none();
        if found == Some(Relation::Same) && is_unlisted {
            // It was added while this member was down.
            self.settle(leader, Relation::Same, deliver);
        }
        if let Some(relation) = found {
            self.settle(peer.id, excluded.note(&exchange, relation), deliver);
        }
        let before = self.screen(|screen| screen.relation(peer.id));
        let is_admitted = before.is_some_and(|before| before != Relation::Different);
        let may_adopt = exchange.prefers_theirs() && is_admitted && core.has_leader();
        let relation = match found {
            Some(Relation::Doubtful) => {
                return (self.await_quorum(core, peer).await, Duration::ZERO);
            }
            _ if may_adopt => found,
            Some(relation) => return (relation, Duration::ZERO),
            None if is_admitted && core.has_leader() && exchange.theirs.lineage.id.is_none() => {
                return (Relation::Doubtful, Duration::ZERO);
            }
            None => None,
        };
        let began = Instant::now();
        let overlap = logs::compare(core, peer).await.map(|(overlap, _)| overlap);
        let rest = (began.elapsed() * REST_FACTOR).min(MAX_REST);
        let relation = match (overlap, relation) {
            (Some(Overlap::EqualTo(_)), _) => {
                if exchange.prefers_theirs() {
                    self.set_lineage(core, exchange.theirs.lineage).await;
                }
                excluded.note(&exchange, Relation::Same)
            }
            (_, Some(relation)) => relation,
            (None, _) => Relation::Doubtful,
            (Some(Overlap::Different), _) => Relation::Different,
            (Some(Overlap::None), _) => match excluded.without_overlap(&exchange) {
                Relation::Doubtful => self.await_quorum(core, peer).await,
                relation => relation,
            },
        };
        (relation, rest)
    }

    /// Gives the restored side of a doubtful pair the time to elect a leader.
    async fn await_quorum(&self, core: &Core, peer: &Member) -> Relation {
        let deadline = Instant::now() + self.patience(core);
        loop {
            let relation = match exchange(core, peer, true).await {
                Ok(exchange) => exchange.without_overlap(),
                Err(relation) => return relation,
            };
            if relation != Relation::Doubtful {
                return relation;
            }
            if Instant::now() >= deadline {
                let before = self.screen(|screen| screen.relation(peer.id));
                return before.unwrap_or_else(|| self.give_up(core, peer.id));
            }
            sleep(core.config().heartbeat_interval).await;
        }
    }
}

/// The error is the relation to a peer that has no summary.
async fn exchange(core: &Core, peer: &Member, checks_quorum: bool) -> Result<Exchange, Relation> {
    let before = core.summary(false).await.ok_or(Relation::Doubtful)?;
    let (client, cluster_id) = (core.peer_client(), core.header().cluster_id);
    let request = routes::request(
        routes::SUMMARY,
        cluster_id,
        &SummaryRequest { checks_quorum },
    );
    let timeout =
        core.config().election_timeout.max(MIN_TIMEOUT) + QUORUM_TIMEOUT * u32::from(checks_quorum);
    let theirs = client.call_member(peer, request, timeout).await;
    let theirs = theirs
        .map_err(|_| Relation::Doubtful)?
        .ok_or(Relation::Unknown)?;
    let after = core
        .summary(checks_quorum)
        .await
        .ok_or(Relation::Doubtful)?;
    Ok(Exchange {
        before,
        theirs,
        after,
    })
}

/// This check would hide the seeded bug in the one at startup.
fn is_bypassed(core: &Core) -> bool {
    !core.config().automation.restore_check
        || RecoveryBug::OldMemberAdmitted.is_enabled()
        || RecoveryBug::RestoreBesideCluster.is_enabled()
}

#[cfg(test)]
mod tests;
