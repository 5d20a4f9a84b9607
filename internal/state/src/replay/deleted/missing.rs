//! Deletions of keys that were written before the WAL begins. An older snapshot may have their values.
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::DeleteRangeRequest;

use super::super::error::Error;
use super::super::stored::rows;
use super::{DELETED, Deleted, GONE, MISSING, Table, row_key};

impl Table<'_> {
    /// Starts with a snapshot's keys. They may have changed in the gap after it, so none is confirmed.
    pub(super) fn seed(&self, snapshot: &Store) -> Result<(), Error> {
        let (view, state) = (snapshot.backend().view(), snapshot.read());
        for row in rows(&view, 0, state.revision())? {
            let pair = row?.pair;
            // The row of a revision bump has no key.
            if !pair.key.is_empty()
                && pair.key.starts_with(self.prefix)
                && state.get(&pair.key)?.as_ref() == Some(&pair)
            {
                self.put(&Deleted {
                    key: pair.key,
                    value: pair.value,
                    lease: pair.lease,
                    mod_revision: pair.mod_revision,
                    stale_revision: pair.mod_revision - 1,
                    ..Deleted::default()
                });
            }
        }
        Ok(())
    }

    /// Records a request that may have deleted keys which the table lacks. `required` is the revision that it compares.
    pub(super) fn note_missing(
        &self,
        delete: &DeleteRangeRequest,
        required: Option<i64>,
        index: u64,
        is_certain: bool,
    ) -> Result<(), Error> {
        let (start, end) = (&delete.key, &delete.range_end);
        let missing = Deleted {
            key: start.clone(),
            range_end: end.clone(),
            is_missing: true,
            delete_index: index,
            mod_revision: required.unwrap_or(0),
            ..Deleted::default()
        };
        let mut row = row_key(start);
        let is_relevant = if end.is_empty() {
            start.starts_with(self.prefix)
                && required != Some(0)
                && self.get(&row)?.is_none()
                && self.row(GONE, start)?.is_none()
        } else {
            row = [&row[..], &[0], &row_key(end)].concat().into();
            let first = self.prefix.max(&start[..]);
            first.starts_with(self.prefix) && (end[..] == [0] || first < &end[..])
        };
        if is_relevant && self.indexes.contains(&index) {
            self.has_unseen_deletions
                .update(|has| has || !end.is_empty());
            self.write(MISSING, row.clone(), &missing);
        }
        if is_relevant && is_certain && end.is_empty() {
            self.write(GONE, row, &Deleted::default());
        }
        Ok(())
    }

    /// Returns `None` if the deletion certainly failed, or a later deletion of the key is listed with a value.
    pub(super) fn check_missing(&self, mut missing: Deleted) -> Result<Option<Deleted>, Error> {
        if !missing.range_end.is_empty() {
            return Ok(Some(missing));
        }
        if let Some(state) = self.state_after(missing.delete_index) {
            let current = state.read().get(&missing.key)?;
            missing.exists = Some(current.is_some());
            // Without a put in the WAL, nothing can have created the key again.
            let was_never_put = self.indexes.end > self.last_index
                && self.log.outline.reach(missing.delete_index) >= self.last_index
                && self.get(&row_key(&missing.key))?.is_none();
            if current
                .is_some_and(|pair| was_never_put || pair.create_revision <= missing.mod_revision)
            {
                return Ok(None);
            }
        }
        let is_replaced = !self.is_incident && self.row(DELETED, &missing.key)?.is_some();
        Ok((!is_replaced).then_some(missing))
    }
}
