//! The embedding API, `Db`.

mod crash;
mod iterators;
mod lifecycle;
mod model;
mod retention;
mod support;
mod transactions;
mod ttl;
mod watch;
