//! Commands on members and their databases.
pub(crate) mod alarm;
pub(crate) mod check;
pub(crate) mod defrag;
pub(crate) mod downgrade;
pub(crate) mod endpoint;
pub(crate) mod member;
mod member_arg;
pub(crate) mod move_leader;
mod offline;
mod reclaim;
pub(crate) mod snapshot;
mod targets;
