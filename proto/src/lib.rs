#![doc = include_str!("../README.md")]
//!
//! # Invariants
//!
//! 1. The encoding matches etcd up to 3.6 byte for byte: fields are in ascending order, and proto2 scalars are written even
//!    when zero (`tests/it/golden.rs`).
//! 2. Absent fields decode as zero, unknown fields are skipped, and unknown enum values are kept (`tests/it/tolerance.rs`).
//! 3. Each protobuf package is one module. Names are etcd's, with fields in snake case; the URL lists are `peer_urls` and
//!    `client_urls`.
//! 4. Fields of type `bytes` are [`Bytes`](bytes::Bytes), so decoding from a `Bytes` buffer does not copy them.
#![forbid(unsafe_code)]
#![warn(unnameable_types)]

mod error;
pub mod json;
pub mod rpc;
pub mod versionpb;
pub mod wire;

pub use error::Error;

pub use bytes;
pub use prost;

/// The raft log's entries, hard state and configurations, and the peers' messages.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod raftpb {
    include!("gen/raftpb.rs");
}

/// Records of the write-ahead log.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod walpb {
    include!("gen/walpb.rs");
}

/// Container of a `.snap` file.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod snappb {
    include!("gen/snappb.rs");
}

/// Key-value records and watch events.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod mvccpb {
    include!("gen/mvccpb.rs");
}

/// Users, roles and permissions.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod authpb {
    include!("gen/authpb.rs");
}

/// Lease records, and lease requests between members.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod leasepb {
    include!("gen/leasepb.rs");
}

/// Membership requests in the raft log.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod membershippb {
    include!("gen/membershippb.rs");
}

/// The client API, the requests inside the raft log, and the v2 request.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod etcdserverpb {
    include!("gen/etcdserverpb.rs");
    #[cfg(feature = "grpc")]
    include!("gen/etcdserverpb_grpc.rs");
}

/// Locks.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod v3lockpb {
    include!("gen/v3lockpb.rs");
    #[cfg(feature = "grpc")]
    include!("gen/v3lockpb_grpc.rs");
}

/// Leader election among clients.
#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod v3electionpb {
    include!("gen/v3electionpb.rs");
    #[cfg(feature = "grpc")]
    include!("gen/v3electionpb_grpc.rs");
}
