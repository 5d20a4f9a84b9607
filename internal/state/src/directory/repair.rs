//! The steps that change a damaged data directory. The server's startup and `varveutl repair` choose among them.
//!
//! The journal records each irreversible step first, so that the next run can finish it.
mod difference;
mod disk_error;
mod explicit;
mod install;
mod quarantine;
mod rebuild;
mod replicated;

pub use difference::difference;
pub use disk_error::DiskError;
pub use explicit::{Plan, Remedy, Source};
pub use rebuild::{Base, Failure};
pub use replicated::replicated;
