//! Integration tests: schedules without violations, and repeatability.

mod archive;
mod cluster;
mod cluster_users;
mod recovery;
mod schedules;
