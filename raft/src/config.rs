//! A node's settings.

use std::sync::Arc;

use crate::error::Error;
use crate::ids::NodeId;
use crate::jitter::{Jitter, SeededJitter};
use crate::logger::{Logger, NoLogger};
use crate::message::is_local_target;

/// How a leader confirms its leadership for a linearizable read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReadOnlyOption {
    /// ReadIndex: a quorum must acknowledge a round of heartbeats.
    #[default]
    Safe,
    /// Leader lease: assumes that no other leader is elected within an election timeout. Clock drift can cause
    /// stale reads.
    LeaseBased,
}

/// A deliberate bug for testing the simulator's checkers. Requires the feature `seeded-bugs`.
#[cfg(feature = "seeded-bugs")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SeededBug {
    /// Entries of earlier terms are committed as soon as a quorum has them (Raft, figure 8).
    CommitOldTermByCounting,
    /// A leader serves reads without confirming a quorum.
    ReadWithoutQuorum,
    /// A leader serves reads before its term's first commit.
    ReadBeforeFirstCommit,
    /// A snapshot below the commit index is installed.
    SnapshotBehindCommit,
    /// A candidate becomes leader before its own vote is durable.
    LeadBeforeOwnVote,
    /// A removed leader assumes that it is the one remaining voter, and serves reads alone.
    ReadAloneWhenRemoved,
}

/// The configuration of a node.
///
/// [`Config::new`] returns etcd's defaults. A byte limit of `u64::MAX` is unlimited.
///
/// ```
/// use varve_raft::{Config, MemoryStorage, RawNode};
///
/// let config = Config { election_tick: 5, heartbeat_tick: 5, ..Config::new(1) };
/// let refused = RawNode::new(config, MemoryStorage::new()).unwrap_err();
/// assert!(refused.to_string().contains("election tick must be greater than heartbeat tick"));
/// ```
#[derive(Debug)]
pub struct Config {
    /// This node's ID. It must not be 0 or the ID of a local storage thread.
    pub id: u64,
    /// The election timeout in ticks. It is randomized between this value and twice this value.
    pub election_tick: usize,
    /// Ticks between heartbeats of a leader; less than `election_tick`.
    pub heartbeat_tick: usize,
    /// The last applied index at startup. Only later entries are returned for applying; 0 replays the entire log.
    pub applied: u64,
    /// Requests storage writes through messages, instead of waiting for [`crate::RawNode::advance`]. See
    /// [`crate::Ready`].
    pub async_storage_writes: bool,
    /// The maximum encoded size of the entries in one append message. A larger entry is sent alone.
    pub max_size_per_msg: u64,
    /// The maximum encoded size of the entries being applied. 0 means `max_size_per_msg`.
    pub max_committed_size_per_ready: u64,
    /// The maximum uncommitted payload on a leader, in bytes. Further proposals are dropped. 0 is unlimited.
    pub max_uncommitted_entries_size: u64,
    /// The maximum number of in-flight append messages per follower.
    pub max_inflight_msgs: usize,
    /// The maximum in-flight payload per follower, in bytes. It must be at least `max_size_per_msg`, or 0 for no
    /// limit.
    pub max_inflight_bytes: u64,
    /// A leader that does not hear from a quorum within an election timeout steps down, and nodes
    /// refuse votes while they hear from a leader.
    pub check_quorum: bool,
    /// Enables pre-vote (Raft thesis, 9.6), so that a rejoining member does not disrupt the leader.
    pub pre_vote: bool,
    /// How linearizable reads are confirmed.
    pub read_only_option: ReadOnlyOption,
    /// Followers drop proposals instead of forwarding them to the leader.
    pub disable_proposal_forwarding: bool,
    /// Appends configuration changes without validation, so the caller must validate them. By default, a leader
    /// replaces an invalid change with an empty entry.
    pub disable_conf_change_validation: bool,
    /// A leader that is removed, or made a learner, steps down.
    pub step_down_on_removal: bool,
    /// Receives log messages.
    pub logger: Arc<dyn Logger>,
    /// Randomizes election timeouts.
    pub jitter: Box<dyn Jitter>,
    /// The deliberate bug to enable, if any.
    #[cfg(feature = "seeded-bugs")]
    pub seeded_bug: Option<SeededBug>,
}

impl Config {
    /// Returns etcd's defaults for node `id`: a 10-tick election timeout, a heartbeat per tick, 512 KiB per
    /// message, 512 in-flight messages, CheckQuorum, pre-vote and synchronous writes. Logging is disabled, and the
    /// jitter is seeded with `id`.
    pub fn new(id: u64) -> Self {
        Self {
            id,
            election_tick: 10,
            heartbeat_tick: 1,
            applied: 0,
            async_storage_writes: false,
            max_size_per_msg: 512 * 1024,
            max_committed_size_per_ready: 0,
            max_uncommitted_entries_size: 0,
            max_inflight_msgs: 512,
            max_inflight_bytes: 0,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            disable_proposal_forwarding: false,
            disable_conf_change_validation: false,
            step_down_on_removal: false,
            logger: Arc::new(NoLogger),
            jitter: Box::new(SeededJitter::new(id)),
            #[cfg(feature = "seeded-bugs")]
            seeded_bug: None,
        }
    }

    /// Whether this mistake is to be made.
    #[cfg(feature = "seeded-bugs")]
    pub(crate) fn makes(&self, bug: SeededBug) -> bool {
        self.seeded_bug == Some(bug)
    }

    /// Refuses contradictions, and resolves what zero stands for; the node, and its settings.
    pub(crate) fn validated(mut self) -> Result<(NodeId, Self), Error> {
        let refuse = |what| Err(Error::Config(what));
        let Some(id) = NodeId::new(self.id) else {
            return refuse("cannot use none as id");
        };
        if is_local_target(self.id) {
            return refuse("cannot use local target as id");
        }
        if self.heartbeat_tick == 0 {
            return refuse("heartbeat tick must be greater than 0");
        }
        if self.election_tick <= self.heartbeat_tick {
            return refuse("election tick must be greater than heartbeat tick");
        }
        if self.election_tick > usize::MAX / 4 {
            return refuse("election tick is out of range");
        }
        if self.max_uncommitted_entries_size == 0 {
            self.max_uncommitted_entries_size = u64::MAX;
        }
        if self.max_committed_size_per_ready == 0 {
            self.max_committed_size_per_ready = self.max_size_per_msg;
        }
        // With no room at all nothing would ever be applied; one entry always goes.
        self.max_committed_size_per_ready = self.max_committed_size_per_ready.max(1);
        if self.max_inflight_msgs == 0 {
            return refuse("max inflight messages must be greater than 0");
        }
        if self.max_inflight_bytes == 0 {
            self.max_inflight_bytes = u64::MAX;
        } else if self.max_inflight_bytes < self.max_size_per_msg {
            return refuse("max inflight bytes must be >= max message size");
        }
        if self.read_only_option == ReadOnlyOption::LeaseBased && !self.check_quorum {
            return refuse("CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased");
        }
        Ok((id, self))
    }
}

#[cfg(test)]
mod tests;
