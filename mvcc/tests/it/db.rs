//! The embedding API, `Db`.

mod access;
mod any_index;
mod any_key;
mod any_log;
mod collections;
mod crash;
mod files;
mod footprint;
mod index;
mod iterators;
mod keyspaces;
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
mod typed;
mod watch;
