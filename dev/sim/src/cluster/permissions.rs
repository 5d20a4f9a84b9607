//! Who may do what, by index: a second opinion on every entry.
//!
//! Users, roles and permissions follow from the entries alone ([`Accounts`]). What members keep of them, and which
//! requests they carry out, has to agree.

mod accounts;

use std::collections::BTreeMap;

use bytes::Bytes;
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType};

use crate::check::{Checked, Property, Violation};
use accounts::{Accounts, accesses};

/// The users and roles of a cluster at every index.
#[derive(Clone, Debug, Default)]
pub(super) struct Permissions {
    /// Before the first entry that changed something.
    nobody: Accounts,
    /// After each of them.
    states: BTreeMap<u64, Accounts>,
}

impl Permissions {
    fn at(&self, index: u64) -> &Accounts {
        let last = self.states.range(..=index).next_back();
        last.map_or(&self.nobody, |(_, accounts)| accounts)
    }

    /// A member has applied an entry, as the first. `changed`: its store has another revision now.
    pub(super) fn extend(
        &mut self,
        id: u64,
        entry: &Entry,
        changed: bool,
        store: &Store,
    ) -> Checked {
        if entry.r#type() != EntryType::EntryNormal {
            return Ok(());
        }
        // Transactions nested too deep to be read here are left to the comparison of members.
        let data = entry.data.clone().unwrap_or_default();
        let Ok(request) = InternalRaftRequest::decode(data) else {
            return Ok(());
        };
        // Who applied it first may have been unable to show its store: then this is the second time.
        let accounts = self.at(entry.index - 1);
        let header = request.header.clone().unwrap_or_default();
        let user = String::from_utf8_lossy(&header.username);
        if let Some(accesses) = accesses(&request) {
            let permitted = accounts.permit(&user, header.auth_revision, &accesses);
            // A deletion may find nothing, a transaction may only read.
            let must_change = request.put.is_some();
            if changed && !permitted || must_change && permitted && !changed {
                let what = format!(
                    "index {}: request by {:?} at auth revision {}, permitted: {permitted}, applied: {changed}; \
                     {accounts:?}",
                    entry.index, user, header.auth_revision
                );
                return Err(Violation::new(Property::Permissions, what));
            }
            return Ok(());
        }
        let mut next = accounts.clone();
        next.change(&user, &request);
        if next != *accounts {
            self.states.insert(entry.index, next);
        }
        self.compare(id, entry.index, store)
    }

    /// A member's users and roles are those of this index.
    pub(super) fn compare(&self, id: u64, index: u64, store: &Store) -> Checked {
        if self.states.is_empty() {
            return Ok(());
        }
        let (stored, known) = (Accounts::stored(store)?, self.at(index));
        if stored == *known {
            return Ok(());
        }
        let what = format!("member {id} has {stored:?} at index {index}, not {known:?}");
        Err(Violation::new(Property::Permissions, what))
    }

    /// Whether there was a moment, since the index `from` was applied, when a user might read this range; or, with
    /// `permitted` false, when he might not.
    pub(super) fn was(
        &self,
        permitted: bool,
        user: &str,
        range: &(Bytes, Bytes),
        from: u64,
    ) -> bool {
        let later = self.states.range(from.saturating_add(1)..);
        let mut states = std::iter::once(self.at(from)).chain(later.map(|(_, accounts)| accounts));
        states.any(|accounts| accounts.may_read(user, range) == permitted)
    }
}

#[cfg(test)]
mod tests;
