//! Integration tests: schedules without violations, and repeatability.

mod archive;
mod cluster;
mod cluster_users;
mod first_seeds;
mod recovery;
mod schedules;
