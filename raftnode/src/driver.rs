//! The raft thread's work: events in, messages out.
//!
//! Owns the consensus core. Runs on the thread "raft"; nothing here waits or looks at a clock: time is
//! counted in ticks, so that a simulator can drive it as well. What the core wants done comes out through
//! [`Work`]: appends for the WAL thread, jobs for the apply thread, messages to peers.
//!
//! # Invariants
//! 1. Appends are handed over in the order the core gave them, and so are applies.
//! 2. A response that waits for an append is stepped or sent only after the append is durable.
//! 3. Reads that wait together share one ReadIndex round; see `reads` for what an answer may release.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use varve_proto::raftpb::{ConfState, Message, MessageType};
use varve_raft::{
    Error as RaftError, LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE, RawNode, StateRole,
};

use crate::durable::Durable;
use crate::error::RequestError;
use crate::event::{ApplyJob, Event};
use crate::log_store::LogStore;
use crate::progress::ClusterProgress;
use crate::request_id::RequestIds;
use crate::state_machine::{Observer, Transport};
use crate::status::Published;

mod abstention;
mod acks;
mod behind;
mod configuration;
mod contact;
mod disk;
mod election_log;
mod failover;
mod first_election;
mod gathering;
mod held;
mod leadership;
mod merge;
mod outgoing;
mod placement;
mod proposals;
mod ranking;
mod reads;
mod retention;
mod retries;
mod snapshots;
mod stall;
mod transfer;
mod waiting;

use abstention::Proofs;
use acks::Acknowledgements;
use behind::Behind;
use contact::Contact;
use disk::DiskResponse;
use election_log::ElectionLog;
use failover::Failover;
use first_election::FirstElection;
use gathering::Gathering;
use held::HeldCommits;
use merge::merge_appends;
use outgoing::OutgoingSnapshots;
use placement::Placement;
use ranking::Ranking;
use reads::ReadRounds;
use retention::Retention;
use retries::Retries;
use stall::StallWatch;
use transfer::Transfer;

/// What a turn wants others to do.
#[derive(Default)]
pub(crate) struct Work {
    /// `MsgStorageAppend`s, in order.
    pub(crate) appends: Vec<Message>,
    /// Jobs of the apply thread, in order.
    pub(crate) applies: Vec<ApplyJob>,
    /// The log up to here is no longer needed on disk.
    pub(crate) release: Option<u64>,
}

/// The numbers a driver works by; times are in ticks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Entries kept behind a snapshot for followers that lag.
    pub(crate) catch_up_entries: u64,
    /// Bytes of applied entries kept in memory.
    pub(crate) log_bytes: usize,
    /// Reads that may wait for a round.
    pub(crate) gathering_reads: usize,
    pub(crate) election_ticks: u64,
    /// After this time nobody waits for a request any more.
    pub(crate) request_timeout: Duration,
    /// Election timeouts for which a leader tolerates a slow disk.
    pub(crate) stalled_sync_timeouts: u32,
    pub(crate) read_retry_ticks: u64,
    pub(crate) snapshot_hold_ticks: u64,
    pub(crate) removal_ticks: u64,
    /// How long the news of a commit may wait for a message to go with.
    pub(crate) commit_delay: Duration,
    pub(crate) tick: Duration,
    pub(crate) pre_vote: bool,
}

/// What a driver is made of.
pub(crate) struct DriverParts {
    pub(crate) raw: RawNode<LogStore>,
    pub(crate) id: u64,
    pub(crate) log: LogStore,
    pub(crate) limits: Limits,
    pub(crate) durable: Arc<Durable>,
    pub(crate) read_contexts: RequestIds,
    pub(crate) published: Arc<Published>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) observer: Arc<dyn Observer>,
}

pub(crate) struct Driver {
    /// A seeded bug: a transfer is published only after it was sent.
    #[cfg(feature = "seeded-bugs")]
    pub(crate) publishes_late: bool,
    id: u64,
    raw: RawNode<LogStore>,
    log: LogStore,
    limits: Limits,
    published: Arc<Published>,
    transport: Arc<dyn Transport>,
    observer: Arc<dyn Observer>,
    /// Ticks since the start.
    ticks: u64,
    /// The time of this turn, for nothing but what is held back or waits.
    now: Duration,
    held: HeldCommits,
    reads: ReadRounds,
    transfers: Vec<Transfer>,
    gathering: Gathering,
    /// Requests that cannot go on yet.
    waiting: Vec<Event>,
    acks: Acknowledgements,
    behind: Behind,
    stall: StallWatch,
    disk: DiskResponse,
    durable: Arc<Durable>,
    /// Index of the last entry handed out to be applied.
    applying: u64,
    /// Exports that wait until the entries being applied are durable.
    exports: Vec<ApplyJob>,
    failover: Option<Failover>,
    contact: Contact,
    ranking: Ranking,
    placement: Placement,
    retries: Retries,
    outgoing: OutgoingSnapshots,
    retention: Retention,
    /// Index of a snapshot that was saved while the log had to be kept.
    unreleased: Option<u64>,
    /// Bytes of entries that piled up while a snapshot was installed. They do not count as a backlog while they drain.
    install_backlog: usize,
    /// Appends handed to the WAL thread and not answered yet.
    pub(crate) appends_in_flight: usize,
    /// Jobs handed to the apply thread and not answered yet.
    pub(crate) applies_in_flight: usize,
    leader: u64,
    /// The only voter does not wait for an election timeout.
    campaigns_at_once: bool,
    first_election: FirstElection,
    proofs: Proofs,
    election_log: ElectionLog,
    /// The configuration that the core runs with.
    configuration: ConfState,
    /// The configuration after the last applied conf change. It does not follow a received snapshot until the next one.
    log_configuration: ConfState,
    /// The configurations of snapshots that were received since then, by index.
    received_configurations: Vec<(u64, ConfState)>,
    /// Whether the configuration has this member.
    is_member: bool,
    /// The tick in which this removed member ends.
    ends_at: Option<u64>,
    fatal: Option<RaftError>,
}

impl Driver {
    pub(crate) fn new(mut parts: DriverParts) -> Self {
        let limits = parts.limits;
        parts.raw.enable_extensions();
        Self {
            id: parts.id,
            raw: parts.raw,
            log: parts.log,
            limits,
            published: parts.published,
            transport: parts.transport,
            observer: parts.observer,
            ticks: 0,
            now: Duration::ZERO,
            held: HeldCommits::new(limits.commit_delay),
            proofs: Proofs::new(parts.read_contexts.next_id()),
            reads: ReadRounds::new(
                parts.read_contexts,
                limits.gathering_reads,
                limits.read_retry_ticks,
            ),
            transfers: Vec::new(),
            gathering: Gathering::default(),
            waiting: Vec::new(),
            acks: Acknowledgements::default(),
            behind: Behind::default(),
            stall: StallWatch::default(),
            disk: DiskResponse::default(),
            durable: parts.durable,
            applying: 0,
            exports: Vec::new(),
            failover: None,
            contact: Contact::default(),
            ranking: Ranking::default(),
            placement: Placement::default(),
            retries: Retries::default(),
            outgoing: OutgoingSnapshots::new(limits.snapshot_hold_ticks),
            retention: Retention::new(limits.snapshot_hold_ticks),
            unreleased: None,
            install_backlog: 0,
            appends_in_flight: 0,
            applies_in_flight: 0,
            leader: NONE,
            campaigns_at_once: true,
            first_election: FirstElection::default(),
            election_log: ElectionLog::default(),
            configuration: ConfState::default(),
            log_configuration: ConfState::default(),
            received_configurations: Vec::new(),
            is_member: false,
            ends_at: None,
            fatal: None,
            #[cfg(feature = "seeded-bugs")]
            publishes_late: false,
        }
    }

    /// The error after which the core takes no further part.
    pub(crate) fn failure(&self) -> Option<&RaftError> {
        self.raw.failure().or(self.fatal.as_ref())
    }

    /// Takes the configuration of the start, and whether the cluster is new. With `early` the first election need not wait: the only
    /// voter campaigns as soon as it may, any other member has all but one of its ticks behind it.
    pub(crate) fn start(&mut self, conf_state: &ConfState, is_new: bool, early: bool) {
        self.begin_abstention();
        self.campaigns_at_once = early;
        self.first_election = FirstElection::new(is_new);
        self.log_configuration.clone_from(conf_state);
        self.configuration_changed(conf_state);
        // Before the first snapshot, the voters are known only once the log is replayed.
        if early && (conf_state.voters.len() > 1 || conf_state.voters.is_empty() && !is_new) {
            for _ in 1..self.limits.election_ticks {
                self.withhold_log();
                self.raw.tick();
            }
        }
    }

    /// Whether proposals and reads can be served: a leader is known.
    pub(crate) fn has_leader(&self) -> bool {
        self.leader != NONE
    }

    /// Whether this member leads.
    pub(crate) fn leads(&self) -> bool {
        self.leader == self.id
    }

    /// Whether this member is the cluster's only voter.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.published.is_sole_voter.load(Ordering::Relaxed)
    }

    /// Whether the core has nothing to hand out.
    pub(crate) fn is_idle(&self) -> bool {
        !self.raw.has_ready()
    }

    /// Whether this member was removed long enough ago to end.
    pub(crate) fn is_over(&self) -> bool {
        self.ends_at.is_some_and(|at| self.ticks >= at)
    }

    /// One tick of the logical clock.
    pub(crate) fn tick(&mut self, work: &mut Work) {
        self.ticks += 1;
        self.raw.tick();
        if let Some(context) = self.reads.repeat(self.ticks) {
            self.raw.read_index(context);
        }
        let due = self.acks.due();
        self.send(due.into_iter().collect());
        self.settle_transfers();
        self.watch_contact();
        self.watch_abstention();
        self.watch_disk();
        self.place_leader();
        self.trim_log();
        self.review_retention();
        self.report_failed_snapshots();
        self.forget_abandoned();
        self.forget_completed_proposals();
        self.release_log(work);
    }

    /// Handles what happened inside the member, and messages; these come before new requests.
    pub(crate) fn inside(&mut self, event: Event, work: &mut Work) {
        match event {
            Event::Appended { jobs, responses } => {
                self.appends_in_flight -= jobs;
                self.stall.synced(self.now, jobs);
                let behind = self.behind.durable(jobs);
                self.release_responses(responses);
                self.release_responses(behind);
            }
            Event::Applied { jobs, responses } => {
                self.applies_in_flight -= jobs;
                self.release_responses(responses);
                self.withhold_log();
                // The core does not campaign while a conf change waits to be applied: now it may.
                self.campaign_early();
            }
            Event::ApplyConfChange {
                index,
                change,
                reply,
            } => {
                if let Some(conf_state) = self.apply_conf_change(index, &change) {
                    // The apply thread is gone only when the member stops.
                    let _gone = reply.send(conf_state);
                }
            }
            Event::SnapshotSaved { snapshot, write } => {
                self.observer.snapshot_written(write);
                self.snapshot_saved(*snapshot, work);
            }
            Event::Message(message) if self.is_backlogged(&message) => {}
            Event::Message(message) => self.step(*message),
            Event::PassedOn { message, .. } => {
                self.passed_on(message.from);
                self.step(*message);
            }
            Event::Reached { id } => {
                self.first_election.reached(id);
                self.campaign_early();
            }
            Event::Voters { id, count } => self.proofs.count_voters(id, count),
            Event::Grown => self.stop_founding(),
            Event::Down { id } => self.peer_down(id),
            Event::Export { done } if self.is_fenced() => done(Err(RequestError::Fenced)),
            Event::Export { done } => self.exports.push(ApplyJob::ExportTo(done)),
            Event::Unreachable { id } => self.raw.report_unreachable(id),
            Event::SnapshotSent { id, ok } => self.snapshot_sent(id, ok),
            Event::Progress { done } => done(Ok(ClusterProgress::of(&self.raw))),
            Event::TransferLeader { to, done } => self.transfer_leader(to, done),
            Event::Retire { successors, done } => self.retire(successors, done),
            outside => self.outside(std::iter::once(outside), work),
        }
    }

    /// Handles requests: proposals that stand together enter the log as one batch.
    pub(crate) fn outside(&mut self, events: impl IntoIterator<Item = Event>, work: &mut Work) {
        let mut ids = Vec::new();
        let mut batch = Vec::new();
        let mut reads = Vec::new();
        let gathers = self.gathers();
        let is_open = self.takes_requests();
        let waited = self.waited(is_open).into_iter().chain(self.gathered());
        for event in waited.chain(events) {
            match event {
                event if self.must_wait(&event, is_open) => self.waiting.push(event),
                proposal if gathers && gathering::may_wait(&proposal) => {
                    self.gathering.add(proposal);
                }
                Event::Propose { id, data } => {
                    ids.push(id);
                    batch.push(data);
                }
                Event::ProposeInTerm { id, data, term } => {
                    // Not part of the batch, whose proposals may be retried in a later term.
                    self.propose(&std::mem::take(&mut ids), &std::mem::take(&mut batch));
                    if !self.leads_in(term) || self.raw.propose(data).is_err() {
                        self.observer.proposal_dropped(id);
                    }
                }
                Event::ReadIndex { done, .. } => reads.push(done),
                Event::ProposeConfChange { change, done } => {
                    self.propose(&std::mem::take(&mut ids), &std::mem::take(&mut batch));
                    done(self.propose_conf_change(&change));
                }
                inside => self.inside(inside, work),
            }
        }
        self.propose(&ids, &batch);
        self.track_quorum(&mut reads);
        self.start_round(reads);
    }

    /// Takes everything the core has ready. Messages to peers leave at once, while local writes run.
    pub(crate) fn ready(&mut self, work: &mut Work) {
        while self.has_ready(work) {
            let mut ready = self.raw.ready();
            if let Some(state) = &ready.hard_state {
                self.published
                    .commit
                    .fetch_max(state.commit, Ordering::Relaxed);
                self.stall.committed(self.now, state.commit);
            }
            if ready.soft_state.is_some() || ready.hard_state.is_some() {
                self.publish();
            }
            if self.leader == NONE {
                self.election_log.observe_messages(self.id, &ready.messages);
            }
            for state in ready.read_states.drain(..) {
                self.disk.read_needs(state.index);
                self.reads.finish(&state.request_ctx, state.index);
            }
            let mut peers = Vec::new();
            for message in ready.messages.drain(..) {
                match message.to {
                    LOCAL_APPEND_THREAD => {
                        if let Some(snapshot) = &message.snapshot {
                            // Whoever writes it passes it on to the apply thread.
                            self.applies_in_flight += 1;
                            self.configuration_received(&snapshot.metadata);
                        }
                        let committed = self.published.commit.load(Ordering::Relaxed);
                        self.held.appended(&message.entries, committed);
                        self.gathering.handed(&message.entries);
                        work.appends.push(message);
                    }
                    LOCAL_APPLY_THREAD => {
                        self.applying = message
                            .entries
                            .last()
                            .map_or(self.applying, |last| last.index);
                        work.applies.push(ApplyJob::Entries(message));
                    }
                    to if message.r#type == MessageType::MsgSnap as i32 => {
                        self.outgoing.begin(to, self.ticks);
                        if self.is_fenced() {
                            self.outgoing.failed(to, self.ticks);
                        } else {
                            self.exports.push(ApplyJob::Export(message));
                        }
                    }
                    _ => peers.push(message),
                }
            }
            // Its entries are in the messages too; what is left are vectors for the next one.
            self.raw.recycle(ready);
            merge_appends(&mut peers);
            self.write_witnesses_needed(&mut peers);
            // A successor can win its election and ask about the transfer before `send` returns.
            #[cfg(feature = "seeded-bugs")]
            if !self.publishes_late {
                self.publish_transfer();
            }
            #[cfg(not(feature = "seeded-bugs"))]
            self.publish_transfer();
            #[cfg(feature = "failpoints")]
            fail::fail_point!("raftBeforeLeaderSend", self.leads(), |_| ());
            self.send(peers);
            if let Some(context) = self.reads.next(self.ticks) {
                self.raw.read_index(context);
            }
        }
        self.publish_transfer();
        self.retry_lost_proposals();
    }

    /// Appends go to the WAL thread.
    pub(crate) fn handed_to_wal(&mut self, appends: &[Message]) {
        self.appends_in_flight += appends.len();
        self.stall.handed(self.now, appends);
        self.stall
            .committed(self.now, self.published.commit.load(Ordering::Relaxed));
        self.behind.handed(appends.len());
    }

    /// What waits for the appends under way, and for nothing else.
    pub(crate) fn wait_for_appends(&mut self, responses: Vec<Message>) {
        self.behind.wait(responses);
    }

    /// What waited for a local write: to this member it is stepped, to others it is sent.
    pub(crate) fn release_responses(&mut self, responses: Vec<Message>) {
        let (own, mut peers): (Vec<_>, Vec<_>) = responses
            .into_iter()
            .partition(|m| m.to == self.id || m.to == NONE);
        for message in own {
            self.step(message);
        }
        self.acks.thin_out(&mut peers);
        #[cfg(feature = "failpoints")]
        fail::fail_point!(
            "raftBeforeFollowerSend",
            !self.leads() && !peers.is_empty(),
            |_| ()
        );
        self.send(peers);
    }

    /// The only voter need not wait for a timeout: nobody else can lead. Nor need one member of a new cluster.
    fn campaign_early(&mut self) {
        if self.leader != NONE || !self.campaigns_at_once {
            return;
        }
        let voters = &self.log_configuration.voters;
        let begins = self.first_election.is_begun_by(self.id, voters)
            && self.raw.basic_status().role != StateRole::Candidate;
        if !self.is_sole_voter() && !begins {
            return;
        }
        let result = self.raw.campaign();
        self.check(result, "failed to start an election");
    }

    fn step(&mut self, message: Message) {
        if self.raw.abstention().is_some() {
            self.step_abstaining(message);
        } else {
            self.step_core(message);
        }
    }

    fn step_core(&mut self, message: Message) {
        if message.term >= self.published.term.load(Ordering::Relaxed) {
            if matches!(
                message.r#type(),
                MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap
            ) {
                self.heard_from_leader();
            }
            self.read_placement(&message);
        }
        let result = self.raw.step(message);
        self.check(result, "raft ignored a message");
    }

    /// Notes what the core did not take: a matter of course (a message of an old term, a peer that was
    /// removed), or fatal, which [`failure`](Self::failure) tells.
    fn check(&mut self, result: Result<(), RaftError>, what: &'static str) {
        if let Err(error) = result {
            tracing::debug!(node = self.id, %error, "{what}");
            if error.is_fatal() {
                self.fatal.get_or_insert(error);
            }
        }
    }

    fn publish(&mut self) {
        let status = self.raw.basic_status();
        self.election_log.observe(&status);
        let published = &self.published;
        let is_new_term = published.term.swap(status.term, Ordering::SeqCst) != status.term;
        let leads = status.role == StateRole::Leader;
        if leads && !published.is_leader.load(Ordering::Relaxed) {
            // A quorum has just elected it.
            published.is_confirmed.store(true, Ordering::SeqCst);
        }
        published.is_leader.store(leads, Ordering::SeqCst);
        published.leader.store(status.lead, Ordering::Relaxed);
        // A follower can miss the election in which its leader wins another term.
        if status.lead != self.leader || is_new_term && status.lead != NONE {
            self.leader = status.lead;
            self.first_election.is_over();
            self.observer.leader_changed(status.lead, status.term);
            self.reads.fail(RequestError::LeaderChanged);
            self.ranking = Ranking::default();
            self.probe_lag();
            self.settle_transfers();
        }
    }
}

/// The responses that append and apply messages carry for when they are done.
pub(crate) fn take_responses<'a>(
    messages: impl IntoIterator<Item = &'a mut Message>,
) -> Vec<Message> {
    messages
        .into_iter()
        .flat_map(|m| {
            debug_assert!(
                m.r#type == MessageType::MsgStorageAppend as i32
                    || m.r#type == MessageType::MsgStorageApply as i32,
                "only local storage messages carry responses"
            );
            std::mem::take(&mut m.responses)
        })
        .collect()
}
