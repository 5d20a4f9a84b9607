//! The embedding API, `Db`.

mod any_log;
mod collections;
mod crash;
mod files;
mod iterators;
mod lifecycle;
mod lineage;
mod links;
mod log;
mod model;
mod order;
mod panics;
mod recovery;
mod retention;
mod shortage;
mod support;
mod transactions;
mod ttl;
mod watch;
