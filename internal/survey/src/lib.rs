//! Finds and queries the members of a cluster, for `varvectl` and the web console.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! [`Survey::members`] gets each member's status and metrics, and [`Survey::ask`] gets one of its `/varve/` reports.
//! Both follow these rules:
//!
//! 1. An endpoint that leads to a member, such as a forwarded port, takes precedence over the member's client URLs.
//! 2. Credentials go only to a [`Route`]. Every route but an endpoint comes from [`Survey::admit`].
//! 3. If the user chose TLS, no request goes to a plaintext URL that is not an endpoint.
//! 4. A response counts only if it comes from the intended member of the intended cluster.
//! 5. A member that does not respond stays in the result, with the cause.
//! 6. Two requests to one URL may reach different members, because it may lead to a load balancer or a gRPC proxy.
#![forbid(unsafe_code)]
#![allow(missing_docs, reason = "only the other Varve crates use these items")]

mod admit;
mod ask;
mod clients;
mod leaders;
mod login;
mod members;
pub mod probe;
mod roster;
mod route;
pub mod servers;
mod survey;
mod transport;
mod twins;
mod unconfirmed;
pub mod urls;

pub use ask::{Response, Responses};
pub use clients::Clients;
pub use members::Seen;
pub use roster::{Identity, Roster};
pub use route::Route;
pub use survey::{MAX_ATTEMPTS, Preference, Survey};
pub use transport::{HttpError, Reply, Transport};
pub use unconfirmed::Unconfirmed;
