//! One set of voters that decides by majority.

use std::fmt;

use super::{NodeSet, VoteResult};
use crate::ids::{Index, NodeId};

/// Up to this many voters, indexes are sorted on the stack; larger clusters are rare enough to
/// allocate.
const ON_STACK: usize = 7;

/// A set of voters that decides by majority.
///
/// An empty set wins every vote, so the unused set of a [`super::JointConfig`] has no effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MajorityConfig {
    voters: NodeSet,
}

impl MajorityConfig {
    /// The voters.
    pub fn ids(&self) -> &NodeSet {
        &self.voters
    }

    /// Mutable access to the voters.
    pub fn ids_mut(&mut self) -> &mut NodeSet {
        &mut self.voters
    }

    /// Whether there are no voters.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// The highest index, or other ordered value, acknowledged by a majority. A missing acknowledgment counts as
    /// `P::default()`. Returns `None` if there are no voters.
    pub fn committed<P: Copy + Ord + Default>(
        &self,
        acked: impl Fn(NodeId) -> Option<P>,
    ) -> Option<P> {
        let count = self.voters.len();
        if count == 0 {
            return None;
        }
        let mut stack = [P::default(); ON_STACK];
        let mut heap = Vec::new();
        let positions: &mut [P] = if count <= ON_STACK {
            &mut stack[..count]
        } else {
            heap.resize(count, P::default());
            &mut heap
        };
        for (slot, id) in positions.iter_mut().zip(self.voters.iter()) {
            *slot = acked(id).unwrap_or_default();
        }
        positions.sort_unstable();
        // A majority is count/2 + 1 voters: it sits at or above this place.
        Some(positions[count - (count / 2 + 1)])
    }

    /// Tallies the votes. `vote` returns `None` for a member that has not voted.
    pub fn vote_result(&self, vote: impl Fn(NodeId) -> Option<bool>) -> VoteResult {
        if self.voters.is_empty() {
            return VoteResult::Won;
        }
        let quorum = self.voters.len() / 2 + 1;
        let (mut yes, mut missing) = (0, 0);
        for id in self.voters.iter() {
            match vote(id) {
                Some(true) => yes += 1,
                Some(false) => {}
                None => missing += 1,
            }
        }
        if yes >= quorum {
            VoteResult::Won
        } else if yes + missing >= quorum {
            VoteResult::Pending
        } else {
            VoteResult::Lost
        }
    }

    /// Draws a text bar chart of the acknowledged indexes, for conformance tests and debugging.
    pub fn describe(&self, acked: impl Fn(NodeId) -> Option<Index>) -> String {
        if self.voters.is_empty() {
            return "<empty majority quorum>".to_owned();
        }
        let count = self.voters.len();
        let mut lines = vec![format!("{:count$}    idx\n", "")];
        for id in self.voters.iter() {
            let index = acked(id);
            let bar = match index {
                None => format!("?{:count$}", ""),
                Some(mine) => {
                    // As long as the number of voters strictly behind, so that equal indexes get
                    // equal bars; who said nothing counts as being at zero.
                    let behind = |other| acked(other).unwrap_or_default() < mine;
                    let bar = self.voters.iter().filter(|&other| behind(other)).count();
                    format!("{:x<bar$}>{:rest$}", "", "", rest = count - bar)
                }
            };
            lines.push(format!(
                "{bar} {:>5}    (id={id})\n",
                index.unwrap_or_default()
            ));
        }
        lines.concat()
    }
}

impl FromIterator<NodeId> for MajorityConfig {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        Self {
            voters: ids.into_iter().collect(),
        }
    }
}

impl fmt::Display for MajorityConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.voters.fmt(f)
    }
}
