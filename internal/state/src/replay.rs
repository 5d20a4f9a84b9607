//! Replays a WAL without a server, and reports what each entry did.
//!
//! An outcome comes from one of two sources. The server's state machine runs over a base: the empty state, a backup
//! or the member's database (`exact`). Entries before any base are matched against a database's uncompacted history
//! (`history`). All other outcomes are unknown.
//!
//! # Invariants
//! 1. The inputs are only read. Everything else goes to unlinked temporary files, which no exit can leave behind.
//! 2. Memory holds a database's key index, and nothing per entry.
//! 3. No outcome is returned before every available database has been compared with the replay.
//! 4. An outcome holds for every history that fits the files. What holds only for the likeliest one is a [`Guess`].
mod analysis;
mod deleted;
mod error;
mod exact;
mod history;
mod log;
mod machine;
pub(crate) mod offline;
mod outcome;
mod past;
mod request;
mod roll_forward;
mod scratch;
mod stored;

pub use analysis::{Analysis, Inputs};
pub use deleted::{Deleted, Selection, deleted_keys};
pub use error::Error;
pub use log::{Log, Logged, Segments};
pub use outcome::{Change, Guess, Outcome, Outcomes, Status};
pub use roll_forward::RollForward;
pub use scratch::Scratch;
pub use stored::{Role, Stored};

#[cfg(test)]
mod tests;
