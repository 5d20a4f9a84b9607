//! A node as its driver sees it.
//!
//! One thread owns it, feeds it ticks, messages and proposals, and works off what [`RawNode::ready`]
//! hands out. It never blocks, unless [`Storage`] does.
//!
//! # Failure model
//! Storage that cannot answer stops the node: every later call returns [`Error::Stopped`] and no
//! [`Ready`] asks for anything. [`RawNode::failure`] tells why. The driver ends the process then; a
//! node that cannot read its log must not vote.

use bytes::Bytes;
use varve_proto::raftpb::{
    ConfChange, ConfChangeType, ConfChangeV2, ConfState, HardState, Message, MessageType,
};

use crate::confchange::ConfChangeExt;
use crate::config::Config;
use crate::error::Error;
use crate::ids::Index;
use crate::message::{
    Fields as _, check_incoming, is_local_message, is_local_target, is_response_message, kind_of,
    local, proposal,
};
use crate::raft::{AppliedEntries, Raft};
use crate::ready::{
    Ready, SoftState, must_sync, storage_append, storage_append_response, storage_apply,
};
use crate::status::{BasicStatus, Status};
use crate::storage::Storage;

mod extensions;
mod invariants;

/// Whether a snapshot reached its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotStatus {
    /// The snapshot was delivered.
    Finish,
    /// The transfer failed, or the snapshot was rejected.
    Failure,
}

/// An initial member of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The member's ID.
    pub id: u64,
    /// Application data for the configuration change that adds the member.
    pub context: Bytes,
}

/// A Raft node, driven by one thread at a time.
///
/// Feed it ticks, proposals and messages, and process each [`Ready`] that it returns.
///
/// ```
/// use varve_raft::{Config, MemoryStorage, RawNode, StateRole};
///
/// let mut node = RawNode::new(Config::new(1), MemoryStorage::with_voters(&[1, 2, 3]))?;
/// while !node.has_ready() {
///     node.tick(); // an election starts after 10 to 20 ticks
/// }
/// let ready = node.ready();
/// let asked: Vec<u64> = ready.messages.iter().map(|message| message.to).collect();
/// assert_eq!(asked, [2, 3]);
/// assert_eq!(node.basic_status().role, StateRole::PreCandidate);
/// # node.advance(ready);
/// # Ok::<(), varve_raft::Error>(())
/// ```
#[derive(Debug)]
pub struct RawNode<S> {
    raft: Raft<S>,
    /// What was handed out last.
    soft_state: SoftState,
    hard_state: HardState,
    /// Synchronous writes: what the node tells itself once a `Ready` is worked off.
    on_advance: Vec<Message>,
    /// Synchronous writes: what of the log is applied then.
    applied_on_advance: Option<AppliedEntries>,
    failed: Option<Error>,
}

impl<S: Storage> RawNode<S> {
    /// Creates a follower from the state in `storage`.
    ///
    /// # Errors
    /// [`Error::Config`] for invalid settings, a storage error, or a stored hard state or configuration that is
    /// inconsistent with the log.
    pub fn new(config: Config, storage: S) -> Result<Self, Error> {
        let raft = Raft::new(config, storage)?;
        Ok(Self {
            soft_state: raft.soft_state(),
            hard_state: raft.hard_state(),
            raft,
            on_advance: Vec::new(),
            applied_on_advance: None,
            failed: None,
        })
    }

    /// Appends committed entries that add the initial members to an empty log. Every member of a new cluster must
    /// pass the same peers in the same order.
    ///
    /// The configuration takes effect immediately, so the node can campaign. The entries are also returned for
    /// applying, which has no further effect.
    ///
    /// # Errors
    /// [`Error::NotEmpty`] if the log has entries, or [`Error::Config`] if `peers` is empty.
    pub fn bootstrap(&mut self, peers: &[Peer]) -> Result<(), Error> {
        if peers.is_empty() {
            return Err(Error::Config("must provide at least one peer to Bootstrap"));
        }
        if self.raft.log.storage.last_index()? != 0 || self.raft.log.last_index() != Index::ZERO {
            return Err(Error::NotEmpty);
        }
        // So that the first Ready has a hard state.
        self.hard_state = HardState::default();
        self.raft.bootstrap(peers.iter().map(|peer| ConfChange {
            id: 0,
            r#type: ConfChangeType::ConfChangeAddNode as i32,
            node_id: peer.id,
            context: Some(peer.context.clone()),
        }))
    }

    /// Storage, as it was given to [`RawNode::new`].
    pub fn storage(&self) -> &S {
        &self.raft.log.storage
    }

    /// Why the node stopped, if it did.
    pub fn failure(&self) -> Option<&Error> {
        self.failed.as_ref()
    }

    fn check(&self) -> Result<(), Error> {
        match &self.failed {
            Some(error) => Err(Error::Stopped(Box::new(error.clone()))),
            None => Ok(()),
        }
    }

    /// Stops the node if storage failed.
    fn note<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(error @ Error::Storage(_)) = &result {
            self.stop(error.clone());
        }
        result
    }

    fn stop(&mut self, error: Error) {
        self.raft
            .config
            .logger
            .error(format_args!("{} stopped: {error}", self.raft.id));
        self.failed.get_or_insert(error);
    }

    /// For calls without a result: an error that is not a refusal stops the node.
    fn settle(&mut self, result: Result<(), Error>) {
        match result {
            Ok(()) => {}
            Err(error) if error.is_fatal() => self.stop(error),
            Err(error) => {
                self.raft
                    .config
                    .logger
                    .debug(format_args!("{} rejected input: {error}", self.raft.id));
            }
        }
    }

    fn step_checked(&mut self, mut message: Message) -> Result<(), Error> {
        self.check()?;
        let result = self.raft.step(&mut message);
        self.raft.buffers.reclaim(&mut message);
        self.note(result)
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        if self.failed.is_none() {
            let result = self.raft.tick();
            self.settle(result);
        }
    }

    /// Starts an election, unless this node is the leader or is not eligible.
    ///
    /// # Errors
    /// [`Error::Stopped`], or a fatal error.
    pub fn campaign(&mut self) -> Result<(), Error> {
        self.step_checked(local(MessageType::MsgHup))
    }

    /// Proposes an entry. It can still be lost until it is returned as a committed entry.
    ///
    /// # Errors
    /// [`Error::ProposalDropped`].
    pub fn propose(&mut self, data: Bytes) -> Result<(), Error> {
        self.propose_entries(std::iter::once(data))
    }

    /// Proposes entries in order, in one message. Either all or none are accepted.
    ///
    /// # Errors
    /// As for [`RawNode::propose`].
    pub fn propose_batch(&mut self, batch: Vec<Bytes>) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        self.propose_entries(batch.into_iter())
    }

    fn propose_entries(&mut self, payloads: impl Iterator<Item = Bytes>) -> Result<(), Error> {
        let from = self.raft.id.get();
        let mut entries = self.raft.buffers.entries.take();
        entries.extend(payloads.map(proposal));
        self.step_checked(Message {
            from,
            entries,
            ..local(MessageType::MsgProp)
        })
    }

    /// Proposes a configuration change. If it is not currently valid, the leader appends an empty entry instead.
    ///
    /// Do not propose a `ConfChangeV2` in a cluster with etcd 3.6 or older, which cannot apply it.
    ///
    /// # Errors
    /// As for [`RawNode::propose`].
    pub fn propose_conf_change(&mut self, change: &impl ConfChangeExt) -> Result<(), Error> {
        let entries = vec![change.to_entry()];
        self.step_checked(Message {
            entries,
            ..local(MessageType::MsgProp)
        })
    }

    /// Whether this leader has an unapplied configuration change that is committed or predates its election.
    ///
    /// A client may already have seen that change take effect. Delay the next one until this returns `false`, or it
    /// becomes an empty entry. An uncommitted change from this term does not count, because a second change is then
    /// concurrent with it.
    pub fn is_applying_conf_change(&self) -> bool {
        self.raft.is_applying_conf_change()
    }

    /// Applies a committed configuration change, and returns the new configuration. Do not call it for a change
    /// that the application rejects.
    ///
    /// An invalid change stops the node, because members could otherwise diverge, and returns the unchanged
    /// configuration. To handle the error instead, use [`RawNode::try_apply_conf_change`].
    pub fn apply_conf_change(&mut self, change: ConfChangeV2) -> ConfState {
        match self.try_apply_conf_change(&change) {
            Ok(conf_state) => conf_state,
            Err(error) => {
                self.stop(error);
                self.raft.tracker.conf_state()
            }
        }
    }

    /// Applies a committed configuration change.
    ///
    /// # Errors
    /// [`Error::ConfChange`] if it is invalid, or [`Error::Stopped`]. The configuration is unchanged.
    pub fn try_apply_conf_change(
        &mut self,
        change: &impl ConfChangeExt,
    ) -> Result<ConfState, Error> {
        self.check()?;
        let result = self.raft.apply_conf_change(&change.to_v2());
        self.note(result)
    }

    /// Like [`RawNode::try_apply_conf_change`], but skips the change if the node has installed a snapshot at or
    /// after `index`.
    ///
    /// Use it with asynchronous writes, where an entry can be applied after a newer snapshot has arrived. The
    /// result is then not the configuration at `index`; check [`RawNode::is_superseded`].
    ///
    /// # Errors
    /// As for [`RawNode::try_apply_conf_change`].
    pub fn apply_conf_change_at(
        &mut self,
        index: u64,
        change: &impl ConfChangeExt,
    ) -> Result<ConfState, Error> {
        if self.is_superseded(index) {
            self.check()?;
            return Ok(self.raft.tracker.conf_state());
        }
        self.try_apply_conf_change(change)
    }

    /// Whether the configuration comes from a snapshot that already covers `index`. If so, do not record it as the
    /// configuration at `index`.
    pub fn is_superseded(&self, index: u64) -> bool {
        Index::new(index) <= self.raft.config_snapshot
    }

    /// Processes a message from a peer or a local storage thread.
    ///
    /// Storage threads are identified only by their IDs. The transport must therefore verify each message's sender,
    /// or drop the types for which [`crate::is_local_message`] is true.
    ///
    /// # Errors
    /// [`Error::StepLocalMessage`], [`Error::StepPeerNotFound`] and [`Error::Malformed`] reject only the message.
    /// If [`Error::is_fatal`], the node must stop.
    pub fn step(&mut self, message: Message) -> Result<(), Error> {
        let from_storage = is_local_target(message.from);
        if let Some(kind) = kind_of(&message) {
            if is_local_message(kind) && !from_storage {
                return Err(Error::StepLocalMessage);
            }
            if is_response_message(kind)
                && !from_storage
                && !message
                    .sender()
                    .is_some_and(|from| self.raft.tracker.progress.contains(from))
            {
                return Err(Error::StepPeerNotFound);
            }
        }
        check_incoming(&message, self.raft.id)?;
        self.step_checked(message)
    }

    /// Whether [`RawNode::ready`] would return any work.
    pub fn has_ready(&self) -> bool {
        let raft = &self.raft;
        let hard_state = raft.hard_state();
        self.failed.is_none()
            && (!raft.messages.is_empty()
                || !raft.after_append.is_empty()
                || !raft.read_states.is_empty()
                || !raft.log.next_unstable_entries().is_empty()
                || raft.log.has_next_committed(self.applies_unstable())
                || raft.log.next_unstable_snapshot().is_some()
                || raft.soft_state() != self.soft_state
                || (hard_state != HardState::default() && hard_state != self.hard_state))
    }

    /// Entries that are committed by others may be applied before they are saved here, if saving
    /// comes first in the same `Ready`.
    fn applies_unstable(&self) -> bool {
        !self.raft.config.async_storage_writes
    }

    /// Returns the pending work. Each item is returned once.
    ///
    /// # Panics
    /// With synchronous writes, if the previous `Ready` was not passed to [`RawNode::advance`].
    pub fn ready(&mut self) -> Ready {
        assert!(
            self.on_advance.is_empty() && self.applied_on_advance.is_none(),
            "the previous Ready must be advanced first"
        );
        if self.failed.is_some() {
            return Ready::default();
        }
        match self.collect() {
            Ok(ready) => ready,
            Err(error) => {
                self.stop(error);
                Ready::default()
            }
        }
    }

    fn collect(&mut self) -> Result<Ready, Error> {
        self.assert_invariants();
        let allow_unstable = self.applies_unstable();
        let raft = &mut self.raft;
        // What can fail comes first: an error leaves everything in place.
        let mut committed_entries = Vec::new();
        if raft.log.has_next_committed(allow_unstable) {
            committed_entries = raft.buffers.entries.take();
            raft.log
                .next_committed(allow_unstable, &mut committed_entries)?;
        }
        let last = if raft.log.has_unstable_entries() {
            Some(raft.log.last_id()?)
        } else {
            None
        };

        let (soft_state, hard_state) = (raft.soft_state(), raft.hard_state());
        let entries = raft.buffers.copy(raft.log.next_unstable_entries());
        let mut ready = Ready {
            soft_state: (soft_state != self.soft_state).then_some(soft_state),
            hard_state: (hard_state != self.hard_state).then_some(hard_state),
            must_sync: must_sync(hard_state, self.hard_state, entries.len()),
            entries,
            snapshot: raft.log.next_unstable_snapshot().cloned(),
            committed_entries,
            messages: std::mem::replace(&mut raft.messages, raft.buffers.messages.take()),
            read_states: std::mem::take(&mut raft.read_states),
        };
        self.soft_state = soft_state;
        self.hard_state = hard_state;

        let saved = (last.is_some() || ready.snapshot.is_some())
            .then(|| storage_append_response(raft.id, raft.term, last, ready.snapshot.clone()));
        if raft.config.async_storage_writes {
            let to_save = !ready.entries.is_empty()
                || ready.hard_state.is_some()
                || ready.snapshot.is_some()
                || !raft.after_append.is_empty();
            if to_save {
                let mut after_append =
                    std::mem::replace(&mut raft.after_append, raft.buffers.messages.take());
                // Last, so that the leader's own acknowledgement finds the terms of these entries
                // still in memory.
                after_append.extend(saved);
                ready.messages.push(storage_append(
                    raft.id,
                    &ready,
                    after_append,
                    &mut raft.buffers,
                ));
            }
            if !ready.committed_entries.is_empty() {
                let apply = storage_apply(raft.id, &ready.committed_entries, &mut raft.buffers);
                ready.messages.push(apply);
            }
        } else {
            for message in raft.after_append.drain(..) {
                if message.to == raft.id.get() {
                    self.on_advance.push(message);
                } else {
                    ready.messages.push(message);
                }
            }
            self.on_advance.extend(saved);
        }
        raft.log.accept_unstable();
        if let Some(last) = ready.committed_entries.last() {
            let given = AppliedEntries::of(last, &ready.committed_entries);
            raft.log
                .accept_applying(given.last, given.size, allow_unstable);
            if !raft.config.async_storage_writes {
                self.applied_on_advance = Some(given);
            }
        }
        Ok(ready)
    }

    /// Reports that the last `Ready` has been processed.
    ///
    /// # Panics
    /// With asynchronous writes, where storage responses report completion instead.
    pub fn advance(&mut self, ready: Ready) {
        assert!(
            !self.raft.config.async_storage_writes,
            "Advance must not be called when using AsyncStorageWrites"
        );
        self.recycle(ready);
        let mut on_advance = std::mem::take(&mut self.on_advance);
        for message in on_advance.drain(..) {
            let result = self.step_checked(message);
            self.settle(result);
        }
        self.on_advance = on_advance;
        if let Some(applied) = self.applied_on_advance.take()
            && self.failed.is_none()
        {
            let result = self.raft.entries_applied(applied);
            let result = self.note(result);
            self.settle(result);
        }
    }

    /// Reuses the vectors of a processed `Ready` to avoid allocations. Any remaining contents are dropped.
    ///
    /// [`RawNode::advance`] does this automatically. With asynchronous writes it is optional, and works best if the
    /// driver drains the vectors instead of moving them out.
    pub fn recycle(&mut self, ready: Ready) {
        let buffers = &mut self.raft.buffers;
        buffers.entries.give(ready.entries);
        buffers.entries.give(ready.committed_entries);
        let mut messages = ready.messages;
        for message in &mut messages {
            buffers.reclaim(message);
        }
        buffers.messages.give(messages);
    }

    /// Requests a read index for a linearizable read. The result is a [`crate::ReadState`] with the same `ctx`.
    ///
    /// The request is silently lost if there is no leader or a message is dropped. Retry with a new `ctx`, because
    /// an older etcd leader could count a late acknowledgment toward the retry.
    pub fn read_index(&mut self, ctx: Bytes) {
        let mut entries = self.raft.buffers.entries.take();
        entries.push(proposal(ctx));
        let result = self.step_checked(Message {
            entries,
            ..local(MessageType::MsgReadIndex)
        });
        self.settle(result);
    }

    /// Requests a leadership transfer to `transferee`.
    pub fn transfer_leader(&mut self, transferee: u64) {
        let from = transferee;
        let result = self.step_checked(Message {
            from,
            ..local(MessageType::MsgTransferLeader)
        });
        self.settle(result);
    }

    /// Forgets the current leader, so that this follower can vote immediately. Use it when the leader is known to
    /// be down. It has no effect with lease-based reads.
    pub fn forget_leader(&mut self) {
        let result = self.step_checked(local(MessageType::MsgForgetLeader));
        self.settle(result);
    }

    /// Reports that a message to member `id` could not be delivered.
    pub fn report_unreachable(&mut self, id: u64) {
        let result = self.step_checked(Message {
            from: id,
            ..local(MessageType::MsgUnreachable)
        });
        self.settle(result);
    }

    /// Reports the outcome of a snapshot transfer. Call it for every `MsgSnap`, because replication to that member
    /// is paused until then.
    pub fn report_snapshot(&mut self, id: u64, status: SnapshotStatus) {
        let reject = status == SnapshotStatus::Failure;
        let result = self.step_checked(Message {
            from: id,
            reject,
            ..local(MessageType::MsgSnapStatus)
        });
        self.settle(result);
    }

    /// Returns the full status, including the configuration and replication progress.
    pub fn status(&self) -> Status {
        Status::of(&self.raft)
    }

    /// Returns the status without the configuration and replication progress.
    pub fn basic_status(&self) -> BasicStatus {
        BasicStatus::of(&self.raft)
    }

    /// Pins the randomized election timeout until the next change of role. For tests and simulations
    /// that script elections.
    pub fn set_randomized_election_timeout(&mut self, ticks: usize) {
        self.raft.randomized_election_timeout = ticks;
    }
}

#[cfg(test)]
mod tests;
