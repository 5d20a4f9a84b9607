//! The members of the cluster as this member knows them.
//!
//! Changed by the apply thread only, in log order, so that every member walks through the same
//! states; read by everybody through copies. Source of the rules: etcd
//! `server/etcdserver/api/membership/cluster.go`.
//!
//! # Invariants
//! 1. An id is a member or removed, never both; a removed id never comes back
//!    (`a_removed_id_never_comes_back`).
//! 2. No two members share a peer URL (`peer_urls_are_unique`).
use std::collections::{BTreeMap, BTreeSet};

use varve_proto::raftpb::{ConfChange, ConfChangeType};

use super::member::{Attributes, ConfChangeContext, Member};

/// Why a membership change is invalid. The messages match etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The ID belongs to a removed member.
    #[error("membership: ID removed")]
    IdRemoved,
    /// The ID is a member already.
    #[error("membership: ID exists")]
    IdExists,
    /// No member has this ID.
    #[error("membership: ID not found")]
    IdNotFound,
    /// Another member listens on one of these URLs.
    #[error("membership: peerURL exists")]
    PeerUrlExists,
    /// The member to promote is a voter.
    #[error("membership: can only promote a learner member")]
    MemberNotLearner,
    /// The change would exceed the learner limit.
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    /// The conf change's type or context is not one that etcd writes.
    #[error("membership: malformed conf change")]
    Malformed,
}

/// Members, removed IDs and the agreed cluster version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// Fixed when the cluster was bootstrapped.
    pub cluster_id: u64,
    /// The ID of this member.
    pub local_id: u64,
    /// The maximum number of learners (`--max-learners`). It must be the same on all members.
    pub max_learners: usize,
    members: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
    version: Option<String>,
}

/// The effect of a conf change, which the caller must persist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// The member was added, promoted or updated.
    Saved(Member),
    /// The member was permanently removed.
    Removed(u64),
}

impl Cluster {
    /// Creates an empty cluster with a limit of one learner.
    pub fn new(cluster_id: u64, local_id: u64) -> Self {
        Self {
            cluster_id,
            local_id,
            max_learners: 1,
            members: BTreeMap::new(),
            removed: BTreeSet::new(),
            version: None,
        }
    }

    /// Members that vote, ascending by ID.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|m| !m.is_learner)
    }

    /// All members, ascending by ID.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Looks up a member by ID.
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Whether the ID was removed.
    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// The IDs of removed members, in ascending order.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.removed.iter().copied()
    }

    /// The agreed cluster version, such as `3.5.0`.
    pub fn version(&self) -> Option<&str> {
        self.version.as_deref()
    }

    /// Records the agreed cluster version.
    pub fn set_version(&mut self, version: &str) {
        self.version = Some(version.to_owned());
    }

    /// Inserts a stored member at startup, without validation.
    pub fn restore_member(&mut self, member: Member) {
        self.members.insert(member.id, member);
    }

    /// Inserts a stored removed ID at startup.
    pub fn restore_removed(&mut self, id: u64) {
        self.members.remove(&id);
        self.removed.insert(id);
    }

    /// Records a member's published attributes. An unknown ID is ignored, because the member may have been removed
    /// since it proposed them.
    pub fn set_attributes(&mut self, id: u64, attributes: Attributes) -> Option<&Member> {
        let member = self.members.get_mut(&id)?;
        member.name = attributes.name;
        member.client_urls = attributes.client_urls;
        Some(member)
    }

    /// Checks a conf change against the present members, before it is applied.
    pub fn validate(&self, change: &ConfChange) -> Result<(), MembershipError> {
        if self.removed.contains(&change.node_id) {
            return Err(MembershipError::IdRemoved);
        }
        match kind(change)? {
            add
            @ (ConfChangeType::ConfChangeAddNode | ConfChangeType::ConfChangeAddLearnerNode) => {
                let context = context(change)?;
                if context.is_promote {
                    let member = self
                        .members
                        .get(&change.node_id)
                        .ok_or(MembershipError::IdNotFound)?;
                    return if member.is_learner {
                        Ok(())
                    } else {
                        Err(MembershipError::MemberNotLearner)
                    };
                }
                if self.members.contains_key(&change.node_id) {
                    return Err(MembershipError::IdExists);
                }
                self.check_urls(change.node_id, &context.member.peer_urls)?;
                let learners = self.members.values().filter(|m| m.is_learner).count();
                if context.member.is_learner
                    && add == ConfChangeType::ConfChangeAddLearnerNode
                    && learners >= self.max_learners
                {
                    return Err(MembershipError::TooManyLearners);
                }
                Ok(())
            }
            ConfChangeType::ConfChangeRemoveNode => self
                .members
                .get(&change.node_id)
                .ok_or(MembershipError::IdNotFound)
                .map(|_| ()),
            ConfChangeType::ConfChangeUpdateNode => {
                self.members
                    .get(&change.node_id)
                    .ok_or(MembershipError::IdNotFound)?;
                self.check_urls(change.node_id, &context(change)?.member.peer_urls)
            }
        }
    }

    /// Applies a conf change that [`validate`](Self::validate) accepted.
    pub fn apply(&mut self, change: &ConfChange) -> Result<MembershipChange, MembershipError> {
        self.validate(change)?;
        let id = change.node_id;
        match kind(change)? {
            ConfChangeType::ConfChangeRemoveNode => {
                self.members.remove(&id);
                self.removed.insert(id);
                Ok(MembershipChange::Removed(id))
            }
            ConfChangeType::ConfChangeUpdateNode => {
                let urls = context(change)?.member.peer_urls;
                let member = self
                    .members
                    .get_mut(&id)
                    .ok_or(MembershipError::IdNotFound)?;
                member.peer_urls = urls;
                Ok(MembershipChange::Saved(member.clone()))
            }
            add => {
                let context = context(change)?;
                if context.is_promote {
                    let member = self
                        .members
                        .get_mut(&id)
                        .ok_or(MembershipError::IdNotFound)?;
                    member.is_learner = false;
                    return Ok(MembershipChange::Saved(member.clone()));
                }
                let mut member = context.member;
                member.id = id;
                member.is_learner = add == ConfChangeType::ConfChangeAddLearnerNode;
                self.members.insert(id, member.clone());
                Ok(MembershipChange::Saved(member))
            }
        }
    }

    fn check_urls(&self, id: u64, urls: &[String]) -> Result<(), MembershipError> {
        let taken = self
            .members
            .values()
            .any(|m| m.id != id && m.peer_urls.iter().any(|url| urls.contains(url)));
        if taken {
            Err(MembershipError::PeerUrlExists)
        } else {
            Ok(())
        }
    }
}

fn kind(change: &ConfChange) -> Result<ConfChangeType, MembershipError> {
    ConfChangeType::try_from(change.r#type).map_err(|_| MembershipError::Malformed)
}

fn context(change: &ConfChange) -> Result<ConfChangeContext, MembershipError> {
    serde_json::from_slice(change.context.as_deref().unwrap_or_default())
        .map_err(|_| MembershipError::Malformed)
}

#[cfg(test)]
mod tests;
