//! Debug assertions on the state that each `Ready` exposes.

use super::RawNode;
use crate::message::NONE;
use crate::raft::UNKNOWN_VOTE;
use crate::storage::Storage;

impl<S: Storage> RawNode<S> {
    /// Seeded bugs break these invariants on purpose, and the simulator's own checkers must find them.
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) || cfg!(feature = "seeded-bugs") {
            return;
        }
        let (raft, log) = (&self.raft, &self.raft.log);
        let (old, new) = (self.hard_state, raft.hard_state());
        assert!(new.term >= old.term, "the term decreased");
        assert!(new.commit >= old.commit, "the commit index decreased");
        assert!(
            new.term > old.term || [NONE, UNKNOWN_VOTE, new.vote].contains(&old.vote),
            "the vote changed within a term"
        );
        assert!(
            log.applied() <= log.committed() && log.committed() <= log.last_index(),
            "the log's indexes are out of order: {log}"
        );
        if raft.role.leader().is_some() {
            for (id, progress) in raft.tracker.progress.iter() {
                assert!(
                    progress.matched <= log.last_index(),
                    "{id} matches entries that the leader does not have: {progress}"
                );
            }
        }
    }
}
