//! Ties a log to the state of the tree that it continues.
//!
//! A *session* lasts from opening a database to closing it. Its first commit stores a random ID in the tree, so two
//! copies of a database have the same ID only while the history of one is a prefix of the other's.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use crate::error::Result;
use crate::schema::{self, META};
use crate::store::Store;
use crate::write::WriteTxn;

/// The key in the `meta` bucket, which etcd ignores.
const META_SESSION: &str = "varveSession";

/// The trees that a log can be applied to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lineage {
    /// The ID of the session that wrote the log.
    pub session: u64,
    /// The ID in the tree when that session began, or 0.
    pub parent: u64,
    /// The revision at that time.
    pub base_revision: i64,
}

impl Lineage {
    pub(super) fn includes(&self, store: &Store) -> Result<bool> {
        let is_base = |id| id == self.parent && store.revision() == self.base_revision;
        Ok(stored_id(store)?.is_some_and(|id| id == self.session || is_base(id)))
    }
}

/// It changes only under the write lock, or during opening.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The ID that the next commit must store, or 0.
    unstored: AtomicU64,
    is_tree_named: AtomicBool,
}

impl Session {
    /// Makes replayed commits store the ID of the session that logged them.
    pub(super) fn replay(&self, lineage: &Lineage) {
        self.unstored.store(lineage.session, Ordering::Relaxed);
    }

    /// Starts a session. A database that has never had a log gets no ID.
    pub(super) fn begin(&self, store: &Store, has_log: bool) -> Result<Lineage> {
        let base_revision = store.revision();
        if has_log && base_revision == 1 && stored_id(store)?.is_none() {
            let mut txn = store.write();
            store_id(&mut txn, random_id());
            txn.end();
        }
        let (session, parent) = (random_id(), stored_id(store)?);
        if has_log || parent.is_some() {
            self.unstored.store(session, Ordering::Relaxed);
        }
        self.is_tree_named
            .store(parent.is_some(), Ordering::Relaxed);
        Ok(Lineage {
            session,
            parent: parent.unwrap_or(0),
            base_revision,
        })
    }

    /// If false, the next commit must bypass the log, which could not name the tree.
    pub(super) fn is_tree_named(&self) -> bool {
        self.is_tree_named.load(Ordering::Relaxed)
    }

    /// Call this in each transaction that creates a revision.
    pub(super) fn mark(&self, txn: &mut WriteTxn<'_>) {
        if let id @ 1.. = self.unstored.load(Ordering::Relaxed) {
            store_id(txn, id);
            self.unstored.store(0, Ordering::Relaxed);
            self.is_tree_named.store(true, Ordering::Relaxed);
        }
    }
}

/// Never 0.
pub(super) fn random_id() -> u64 {
    RandomState::new().hash_one(()).max(1)
}

fn stored_id(store: &Store) -> Result<Option<u64>> {
    schema::number(&store.backend().view(), META_SESSION)
}

fn store_id(txn: &mut WriteTxn<'_>, id: u64) {
    let value = Bytes::copy_from_slice(&id.to_be_bytes());
    txn.put_raw(META, META_SESSION.into(), value);
}
