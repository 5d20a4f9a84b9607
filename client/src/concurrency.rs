//! What processes agree on through the store: who holds a lock, who leads.
//!
//! Keys are those of etcd's Go package `concurrency`, so that its users, `etcdctl lock` and `etcdctl elect` take part:
//! everybody who wants a name puts a key `<name>/<lease in hex>`, and the oldest key has it.
mod election;
mod mutex;
mod queue;
mod session;
mod stm;
mod transaction;

pub use election::{Election, Leaders, Leadership};
pub use mutex::{LockGuard, Mutex};
pub use session::Session;
pub use stm::{Isolation, Stm};
pub use transaction::Transaction;
