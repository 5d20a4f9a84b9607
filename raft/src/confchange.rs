//! Changing the members of a cluster: what a configuration change means, and which are refused.
//!
//! [`Changer`] computes a new configuration from the present one and leaves it to its owner to adopt
//! it; the core does so when a change is *applied*, not when it is appended.

mod change;
mod changer;
mod restore;

use std::fmt;

pub use change::{ConfChangeExt, decode_conf_change, parse_conf_changes};
pub(crate) use change::{Mode, leave_joint_entry, mode};
pub use changer::{Change, Changer};

/// Why a configuration change is invalid. Messages match etcd's where it has the same error.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfChangeError {
    /// The configuration is already joint.
    AlreadyJoint,
    /// A configuration without voters cannot become joint.
    NoVotersToJoin,
    /// There is no joint configuration to leave.
    NotJoint,
    /// A simple change was requested in a joint configuration.
    SimpleInJoint,
    /// A simple change adds or removes more than one voter, so the old and new quorums might not overlap.
    TooManyVoters,
    /// The change would remove all voters.
    NoVotersLeft,
    /// The change type is unknown.
    UnknownType(i32),
    /// The transition type is unknown.
    UnknownTransition(i32),
    /// A member has no progress entry.
    NoProgress(u64),
    /// A member in `learners_next` is not an outgoing voter.
    NextNotOutgoing(u64),
    /// A member in `learners_next` is already a learner.
    NextAlreadyLearner(u64),
    /// A learner is also an outgoing voter.
    LearnerOutgoing(u64),
    /// A learner is also an incoming voter.
    LearnerIncoming(u64),
    /// A learner's progress does not have `is_learner` set.
    LearnerUnmarked(u64),
    /// `learners_next` is not empty outside a joint configuration.
    NextWithoutJoint,
    /// `auto_leave` is set outside a joint configuration.
    AutoLeaveWithoutJoint,
    /// The configuration change could not be decoded.
    Undecodable(String),
    /// A stored configuration is inconsistent: restoring it produces a different one.
    NotEquivalent {
        /// The configuration as recorded.
        recorded: String,
        /// The configuration after restoring it.
        restored: String,
    },
}

impl fmt::Display for ConfChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfChangeError::AlreadyJoint => f.write_str("config is already joint"),
            ConfChangeError::NoVotersToJoin => f.write_str("can't make a zero-voter config joint"),
            ConfChangeError::NotJoint => f.write_str("can't leave a non-joint config"),
            ConfChangeError::SimpleInJoint => {
                f.write_str("can't apply simple config change in joint config")
            }
            ConfChangeError::TooManyVoters => {
                f.write_str("more than one voter changed without entering joint config")
            }
            ConfChangeError::NoVotersLeft => f.write_str("removed all voters"),
            ConfChangeError::UnknownType(value) => write!(f, "unexpected conf type {value}"),
            ConfChangeError::UnknownTransition(value) => write!(f, "unknown transition {value}"),
            ConfChangeError::NoProgress(value) => write!(f, "no progress for {value}"),
            ConfChangeError::NextNotOutgoing(value) => {
                write!(f, "{value} is in LearnersNext, but not Voters[1]")
            }
            ConfChangeError::NextAlreadyLearner(value) => write!(
                f,
                "{value} is in LearnersNext, but is already marked as learner"
            ),
            ConfChangeError::LearnerOutgoing(value) => {
                write!(f, "{value} is in Learners and Voters[1]")
            }
            ConfChangeError::LearnerIncoming(value) => {
                write!(f, "{value} is in Learners and Voters[0]")
            }
            ConfChangeError::LearnerUnmarked(value) => {
                write!(f, "{value} is in Learners, but is not marked as learner")
            }
            ConfChangeError::NextWithoutJoint => {
                f.write_str("cfg.LearnersNext must be nil when not joint")
            }
            ConfChangeError::AutoLeaveWithoutJoint => {
                f.write_str("AutoLeave must be false when not joint")
            }
            ConfChangeError::Undecodable(value) => {
                write!(f, "failed to decode configuration change: {value}")
            }
            ConfChangeError::NotEquivalent { recorded, restored } => write!(
                f,
                "failed to restore configuration {recorded}: the result is {restored}"
            ),
        }
    }
}

impl std::error::Error for ConfChangeError {}

#[cfg(test)]
mod tests;
