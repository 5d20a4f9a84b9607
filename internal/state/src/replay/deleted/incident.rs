//! The values from before an incident, which often changes a key before it deletes it. Kubernetes first marks an object as
//! being deleted, and would delete that version again.
use bytes::Bytes;

use super::super::error::Error;
use super::{BEFORE, Deleted, GONE, Table, row_key};

impl Table<'_> {
    /// Records a key's state, if the entry at `index` is the incident's first to write it. `None` means that it did not exist.
    pub(super) fn note_before(
        &self,
        key: &Bytes,
        index: u64,
        state: Option<Deleted>,
    ) -> Result<(), Error> {
        if self.is_incident && self.indexes.contains(&index) && self.row(BEFORE, key)?.is_none() {
            // It is the state before the incident only if no earlier entry of that can have changed the key.
            let follows_gap = self.log.outline.reach(self.indexes.start.saturating_sub(1)) < index;
            let mut state = state.unwrap_or_default();
            state.is_confirmed &= !follows_gap;
            state.may_exist |= follows_gap || self.has_unseen_deletions.get();
            self.write(BEFORE, row_key(key), &state);
        }
        Ok(())
    }

    /// Takes a put whose outcome is unknown, and that compares the key with revision `required`.
    pub(super) fn note_put(
        &self,
        key: &Bytes,
        live: Option<&Deleted>,
        required: Option<i64>,
        index: u64,
    ) -> Result<(), Error> {
        let probably_absent = Deleted {
            may_exist: true,
            ..Deleted::default()
        };
        let state = match (live, required) {
            (None, _) if self.row(GONE, key)?.is_some() => None,
            (None, Some(0)) => Some(probably_absent),
            (None, _) => Some(Deleted {
                is_missing: true,
                ..Deleted::default()
            }),
            (Some(live), None | Some(..=0)) if live.may_exist && live.is_probably_gone => {
                Some(probably_absent)
            }
            (Some(live), _) => Some(Deleted {
                is_confirmed: live.is_confirmed
                    && !live.may_exist
                    && self.is_continuous(live, index),
                ..live.clone()
            }),
        };
        self.note_before(key, index, state)
    }

    /// Replaces a key's last value by its state before the incident, which can be missing. A key that the incident created
    /// keeps its last value.
    pub(super) fn rewind(&self, deleted: &mut Deleted) -> Result<(), Error> {
        let before = self.row(BEFORE, &deleted.key)?.unwrap_or_default();
        if before.key.is_empty() && !before.is_missing {
            deleted.is_confirmed &= !before.may_exist;
        } else if !before.is_missing
            && (&before.value, before.lease) == (&deleted.value, deleted.lease)
        {
            deleted.is_confirmed &= before.is_confirmed;
        } else {
            deleted.last_value = Some(std::mem::replace(&mut deleted.value, before.value));
            (deleted.lease, deleted.put_index, deleted.is_missing) =
                (before.lease, before.put_index, before.is_missing);
            // A later write means that the comparison which confirmed a snapshot's value may have failed.
            deleted.is_confirmed = before.is_confirmed && before.mod_revision == 0;
        }
        Ok(())
    }
}
