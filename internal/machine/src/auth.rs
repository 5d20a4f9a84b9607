//! Who may do what: users, their roles, and the ranges of keys that roles may read and write.
//!
//! The state is replicated. The apply thread changes it inside the write of an entry ([`AuthStore::apply`]);
//! everybody else reads an immutable [`Rules`]. Records are etcd's, byte for byte, in the buckets `auth`,
//! `authUsers` and `authRoles`. Source: etcd `server/auth/store.go`.
//!
//! # Invariants
//! 1. Every change raises the auth revision by one; enabling does not.
//! 2. An identity that is older than the rules is refused, so a permission is never honoured after the
//!    revision that took it away.
//! 3. Passwords are checked and hashed outside the log: entries carry hashes. For etcd 3.4, they also carry the
//!    plaintext.
//!
//! # Not here
//! Which identity a request has: `member::identity`.

mod change;
pub mod credentials;
mod jwt;
mod key_set;
mod names;
mod order;
pub mod password;
mod provider;
mod records;
mod rules;
pub mod simple_token;
mod store;
mod token_owner;

pub use change::AuthOutcome;
pub(crate) use change::is_range;
#[cfg(feature = "fuzzing")]
pub use jwt::fuzzing;
pub use provider::TokenProvider;
pub(crate) use records::RecordKey;
pub use rules::{Access, Identity, Rules};
pub use store::AuthStore;
pub use token_owner::TokenOwner;
