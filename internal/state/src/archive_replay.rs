//! Replays an archive or a WAL into a new database, for a recovery, a restore or a repair.
pub(crate) mod outcome;
pub(crate) mod rebuild;
pub(crate) mod replay;
