//! Cluster membership: IDs, members, validation of changes, and their records in etcd's v2 store.
mod cluster;
mod id;
mod member;
mod quorum;
mod records;

pub use cluster::{Cluster, MembershipChange, MembershipError};
pub use id::{cluster_id, member_id};
pub use member::{Attributes, ConfChangeContext, Member, RaftAttributes, conf_state_json, to_json};
#[doc(hidden)]
pub use quorum::{QuorumCheck, QuorumRisk};
pub use records::{record_attributes, record_change, record_version, stored_version};
