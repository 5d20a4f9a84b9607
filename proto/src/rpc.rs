//! The method names, status codes and error messages of etcd's gRPC API.

mod code;
mod error;
mod method;
mod status;

pub use code::Code;
pub use error::{OUTVOTED, RpcError};
pub use method::{Kind, Method};
pub use status::Status;
