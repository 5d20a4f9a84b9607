//! The embedding API, `Db`.

mod any_log;
mod collections;
mod crash;
mod files;
mod iterators;
mod lifecycle;
mod links;
mod log;
mod model;
mod panics;
mod recovery;
mod retention;
mod support;
mod transactions;
mod ttl;
mod watch;
