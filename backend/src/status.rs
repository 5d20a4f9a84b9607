//! Maps storage errors to etcd's gRPC errors.
use varve_proto::rpc::{RpcError, Status};

/// Clients are told to try another member, and learn nothing about this one's files.
impl From<crate::Error> for Status {
    fn from(_: crate::Error) -> Self {
        RpcError::Stopped.into()
    }
}
