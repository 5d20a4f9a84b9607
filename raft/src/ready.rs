//! What a node asks of its driver: write this, send that, apply these.
//!
//! Made by [`crate::RawNode::ready`].

use varve_proto::raftpb::{Entry, HardState, Message, MessageType, Snapshot};

use crate::buffers::Buffers;
use crate::entry::EntryId;
use crate::ids::{NodeId, Term};
use crate::message::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, local, message};
use crate::read_index::ReadState;
use crate::role::StateRole;

/// Volatile state, which is not persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoftState {
    /// The leader this node knows of, or [`crate::NONE`].
    pub lead: u64,
    /// This node's role.
    pub role: StateRole,
}

/// A batch of work for the caller: state to persist, messages to send and entries to apply.
///
/// # Synchronous writes
/// 1. Persist `hard_state`, `entries` and `snapshot`, with an fsync if `must_sync` is set.
/// 2. Send `messages`.
/// 3. Apply `snapshot` and `committed_entries`.
/// 4. Call [`crate::RawNode::advance`] before requesting the next `Ready`.
///
/// # Asynchronous writes
/// Storage work arrives in `messages`, and the corresponding fields are only informational.
/// - `MsgStorageAppend`, to [`crate::LOCAL_APPEND_THREAD`]: persist its entries and snapshot, and its term, vote
///   and commit as the hard state unless all are 0. If it has responses, sync before delivering them.
/// - `MsgStorageApply`, to [`crate::LOCAL_APPLY_THREAD`]: apply its entries, then deliver its response. Apply the
///   snapshot of any earlier `MsgStorageAppend` first, and skip the entries that it covers
///   ([`crate::RawNode::apply_conf_change_at`]).
/// - Other messages can be sent immediately.
///
/// To deliver a response, step it if it is addressed to this node, and send it otherwise. Several storage messages
/// can be in flight, but each thread must process all of its messages in order.
///
/// [`crate::RawNode::recycle`] reuses the buffers of a processed `Ready`.
#[must_use = "dropping it loses entries and votes that must be written"]
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ready {
    /// Leader and role, if they changed.
    pub soft_state: Option<SoftState>,
    /// Term, vote and commit, if they changed.
    pub hard_state: Option<HardState>,
    /// Entries to save.
    pub entries: Vec<Entry>,
    /// A snapshot to persist and then apply. `entries` follow it.
    pub snapshot: Option<Snapshot>,
    /// Entries to apply.
    pub committed_entries: Vec<Entry>,
    /// Messages to send.
    pub messages: Vec<Message>,
    /// Reads that may be served once their index is applied.
    pub read_states: Vec<ReadState>,
    /// Whether the writes must be synced before `messages` are sent. A change of only the commit index needs no
    /// sync.
    pub must_sync: bool,
}

/// Whether saving this needs an fsync: term, vote and entries are what promises rest on.
pub(crate) fn must_sync(state: HardState, previous: HardState, entries: usize) -> bool {
    entries != 0 || state.vote != previous.vote || state.term != previous.term
}

/// The order to save `ready`, releasing `responses` after that.
pub(crate) fn storage_append(
    from: NodeId,
    ready: &Ready,
    responses: Vec<Message>,
    buffers: &mut Buffers,
) -> Message {
    let state = ready.hard_state.unwrap_or_default();
    Message {
        from: from.get(),
        to: LOCAL_APPEND_THREAD,
        entries: buffers.copy(&ready.entries),
        term: state.term,
        vote: state.vote,
        commit: state.commit,
        snapshot: ready.snapshot.clone(),
        responses,
        ..local(MessageType::MsgStorageAppend)
    }
}

/// The answer that tells a node that its log is saved up to `last`, and that a snapshot is.
///
/// It names the end of the log as it is now, not the last entry being written, and it carries the
/// term, because of this sequence (the ABA problem): entries of leader A are being written; leader C
/// of a later term replaces them, and the replacements are being written; A leads again and puts the
/// first entries back, which are being written. Now the first write completes. Index and term of its
/// last entry match the log, but dropping the entries from memory would expose what the second write
/// is about to do. So an answer counts only in the term it was asked for in. Lest the entries then
/// stay in memory forever, every write vouches for the whole log while some of it is unstable: each
/// change of term comes with a write of its own.
pub(crate) fn storage_append_response(
    to: NodeId,
    term: Term,
    last: Option<EntryId>,
    snapshot: Option<Snapshot>,
) -> Message {
    let last = last.unwrap_or_default();
    Message {
        from: LOCAL_APPEND_THREAD,
        term: term.get(),
        index: last.index.get(),
        log_term: last.term.get(),
        snapshot,
        ..message(MessageType::MsgStorageAppendResp, to)
    }
}

/// The order to apply entries, releasing [`storage_apply_response`] after that.
pub(crate) fn storage_apply(from: NodeId, entries: &[Entry], buffers: &mut Buffers) -> Message {
    let mut responses = buffers.messages.take();
    responses.push(storage_apply_response(from, entries, buffers));
    Message {
        from: from.get(),
        to: LOCAL_APPLY_THREAD,
        entries: buffers.copy(entries),
        responses,
        ..local(MessageType::MsgStorageApply)
    }
}

/// The answer that tells a node that entries are applied, in whatever term.
fn storage_apply_response(to: NodeId, entries: &[Entry], buffers: &mut Buffers) -> Message {
    Message {
        from: LOCAL_APPLY_THREAD,
        entries: buffers.copy(entries),
        ..message(MessageType::MsgStorageApplyResp, to)
    }
}
