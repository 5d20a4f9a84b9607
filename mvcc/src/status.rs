//! Maps the store's errors to etcd's gRPC errors.
use varve_proto::rpc::{RpcError, Status};

use crate::error::Error;

impl Error {
    /// The etcd API error for a rejected request. `None` if etcd has none, or if the store itself failed.
    pub fn rpc_error(&self) -> Option<RpcError> {
        match self {
            Self::Compacted => Some(RpcError::Compacted),
            Self::FutureRevision => Some(RpcError::FutureRev),
            Self::LeaseNotFound => Some(RpcError::LeaseNotFound),
            Self::LeaseExists => Some(RpcError::LeaseExist),
            Self::LeaseTtlTooLarge => Some(RpcError::LeaseTtlTooLarge),
            _ => None,
        }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error.rpc_error() {
            Some(refused) => refused.into(),
            None if error.is_corruption() => RpcError::Stopped.into(),
            None => match error {
                Error::Backend(error) => error.into(),
                // What etcd has no code for goes out as Unknown with its own text.
                error => Self::unknown(error.to_string()),
            },
        }
    }
}
