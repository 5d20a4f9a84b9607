//! The ports of a member, and what they answer beside gRPC.
mod browser;
mod budget;
pub(crate) mod console;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
pub(crate) mod gateway;
pub(crate) mod http;
pub(crate) mod own_certificates;
pub(crate) mod peer_http;
pub(crate) mod ports;
mod redirect;
pub(crate) mod reports;
pub(crate) mod v2;
