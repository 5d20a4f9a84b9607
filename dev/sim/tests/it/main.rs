//! Integration tests: schedules without violations, and repeatability.

mod cluster;
mod cluster_users;
mod first_seeds;
mod schedules;
