//! Maps storage errors to etcd's gRPC errors.
use varve_proto::rpc::{RpcError, Status};

/// The status directs clients to another member, and reveals nothing about local files.
impl From<crate::Error> for Status {
    fn from(_: crate::Error) -> Self {
        RpcError::Stopped.into()
    }
}
