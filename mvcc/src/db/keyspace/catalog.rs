//! Lists and drops keyspaces. There is no stored catalog: a keyspace exists while it has keys.

use varve_backend::Direction;

use super::source::{KeySource, Span};
use crate::db::bounds::Interval;
use crate::db::handle::Db;
use crate::db::snapshot::Snapshot;
use crate::db::stored_key::{self, MARK};
use crate::db::transaction::Transaction;
use crate::error::Result;

/// One commit of a drop ends at this many keys, or at [`STEP_BYTES`] of them.
const STEP_KEYS: usize = 4096;
const STEP_BYTES: usize = 512 << 10;

/// Needs one search per keyspace, and one per key under the mark that belongs to none.
fn names(source: impl KeySource) -> Result<Vec<String>> {
    let (mut names, mut rest) = (Vec::new(), Interval::of_prefix(MARK).with_keyspaces());
    while let Some(key) = source.first_key_in(Span(rest.clone()))? {
        match stored_key::keyspace_of(&key) {
            Some(name) => {
                names.push(name.to_owned());
                rest.skip_keyspace(&Interval::of_keyspace(name), Direction::Forward);
            }
            None => rest.skip_through(&key, Direction::Forward),
        }
    }
    // The terminator puts a name after those that extend it.
    names.sort_unstable();
    Ok(names)
}

/// # Listing and dropping keyspaces
impl Db {
    /// Returns the sorted names of the keyspaces that have keys. The cost does not depend on their sizes.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.keyspace("users").put("ada", "admin")?;
    /// db.keyspace("jobs").put("1", "build")?;
    /// let _empty = db.keyspace("logs");
    /// assert_eq!(db.keyspaces()?, ["jobs", "users"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn keyspaces(&self) -> Result<Vec<String>> {
        self.snapshot()?.keyspaces()
    }

    /// For the dump tools: the name of the keyspace that has the stored key `key`, and the key within it.
    #[doc(hidden)]
    pub fn split_stored_key(key: &[u8]) -> Option<(&str, &[u8])> {
        stored_key::split(key)
    }

    /// For the dump tools: the bytes that precede every stored key of a keyspace.
    #[doc(hidden)]
    pub fn stored_prefix(name: &str) -> Vec<u8> {
        stored_key::prefix_of(name)
    }

    /// Deletes all keys of a keyspace, however large. Returns whether it had any.
    ///
    /// This is **not atomic**. It commits a few thousand keys at a time, in key order, so it needs little memory and does
    /// not block other writers for long. Readers can see a partly dropped keyspace, and keys that are written meanwhile
    /// may remain. After a crash or an error, call it again. [`Keyspace::clear`](crate::Keyspace::clear) is the atomic
    /// alternative.
    ///
    /// Watchers see a deletion of each key, and earlier revisions keep the keys until they are [compacted](Self::compact).
    /// On a full disk, this deletes as many keys as the reserve allows; compact, and call it again.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.keyspace("logs").put("1", "started")?;
    /// assert!(db.drop_keyspace("logs")?);
    /// assert!(db.keyspaces()?.is_empty());
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn drop_keyspace(&self, name: &str) -> Result<bool> {
        let mut rest = Interval::of_keyspace(name);
        let tx = self.begin()?;
        let existed = tx
            .scan(rest.clone())?
            .keys_only()
            .next()
            .transpose()?
            .is_some();
        let last = tx.stored_keys(rest.clone())?.next_back().transpose()?;
        tx.abort()?;
        let Some((last, _)) = last else {
            return Ok(false);
        };
        // Otherwise, a writer that keeps appending could prevent the end.
        rest.end = Interval::of(&(..=&last)).end;

        let mut limit = STEP_KEYS;
        loop {
            let mut tx = self.begin()?;
            let (count, through) = tx.delete_committed(rest.clone(), limit, STEP_BYTES)?;
            let Some(through) = through else {
                return tx.abort().map(|()| existed);
            };
            match tx.commit() {
                // On a full disk, only some of the tombstones may fit.
                Err(error) if error.is_shortage() && count > 1 => limit = count / 2,
                Err(error) => return Err(error),
                Ok(_) => rest.skip_through(&through, Direction::Forward),
            }
        }
    }
}

impl Snapshot {
    /// Like [`Db::keyspaces`], at this snapshot's revision.
    pub fn keyspaces(&self) -> Result<Vec<String>> {
        names(self)
    }
}

impl Transaction<'_> {
    /// Like [`Db::keyspaces`], including this transaction's writes.
    pub fn keyspaces(&self) -> Result<Vec<String>> {
        names(self)
    }
}
