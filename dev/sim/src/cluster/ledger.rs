//! What was applied, by index: the same for every member of a history, and the history of the store that follows.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::{Direction, KeyRange};
use varve_mvcc::schema;
use varve_mvcc::store::{RangeOptions, RowKey, Store};
use varve_proto::mvccpb::KeyValue;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType};
use varve_server::stepped::V2Store;

use super::malformed::check_canonical;
use super::permissions::Permissions;
use super::v2::Trees;
use super::versions::Versions;
use crate::check::{Checked, Property, Violation};
use crate::history::{self, Event, Span, Stored};

/// Content is compared at every index that this divides.
const COMPARED: u64 = 4;

/// Every client's value starts with this, so that damage can be aimed at values.
pub(super) const VALUE: &str = "balance";

/// A member's state at some time.
pub(super) struct Observed<'a> {
    pub(super) id: u64,
    pub(super) store: &'a Store,
    pub(super) v2: &'a V2Store,
    pub(super) time: u64,
}

/// What an index stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    /// The term and a checksum. Unknown for the index at which a history begins.
    entry: Option<(u64, u64)>,
    pub(super) revision: i64,
    /// See [`digest`]. It is kept only for an archiving cluster.
    pub(super) digest: Option<u32>,
    /// When it was first applied.
    pub(super) time: u64,
}

/// All that the members of one history have applied.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) records: BTreeMap<u64, Record>,
    /// What the revisions changed.
    pub(super) history: history::Ledger,
    /// Whether the history continues another one, and so begins with the first database that has data.
    is_fork: bool,
    /// Members that were restored separately differ in their revisions at this index, so the fork begins after it.
    pub(super) unsettled_index: u64,
    /// The highest revision of any member. The history lacks it if that member's database was unreadable.
    pub(super) reached: i64,
    has_digests: bool,
    /// The index of each applied request. Requests contain a unique ID.
    requests: BTreeMap<Bytes, u64>,
    /// Raft's configuration after each conf change, as the database records it.
    configurations: BTreeMap<u64, Option<Bytes>>,
    versions: Versions,
    /// Who may do what.
    pub(super) permissions: Permissions,
    /// The keys of the v2 API.
    pub(super) v2: Trees,
    /// The revisions that a fork must have from its parent.
    inherited: Vec<Event>,
}

/// Shared by the witnesses of all members.
pub(super) type SharedLedger = Arc<Mutex<Ledger>>;

fn unreadable(error: impl std::fmt::Display) -> Violation {
    Violation::new(Property::NoFailure, error.to_string())
}

impl Ledger {
    pub(super) fn new(has_digests: bool) -> Self {
        Self {
            has_digests,
            ..Self::default()
        }
    }

    /// The ledger of a history that has this one's revisions up to `revision`.
    pub(super) fn fork(&self, revision: i64) -> Self {
        let inherited = self
            .history
            .revisions()
            .take_while(|(at, _)| *at <= revision);
        Self {
            is_fork: true,
            inherited: inherited.flat_map(|(_, events)| events).cloned().collect(),
            ..Self::new(self.has_digests)
        }
    }

    /// The last index, 0 for none.
    pub(super) fn last(&self) -> u64 {
        self.records.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Whether a fork knows nothing about `index`, because it begins there or later.
    fn precedes_fork(&self, index: u64) -> bool {
        self.is_fork
            && self
                .records
                .keys()
                .next()
                .is_none_or(|first| index <= *first)
    }

    /// Begins a fork with the member's state at `index`, unless the member has no data. Later members are compared with it.
    fn begin_fork(&mut self, member: &Observed<'_>, index: u64) -> Checked {
        if self.unsettled_index > 0 && index <= self.unsettled_index {
            return Ok(());
        }
        let revision = member.store.revision();
        if self.records.contains_key(&index) && revision > 1 {
            return self.compare(member, index, Property::StateMachineSafety);
        }
        // Only a restore of a snapshot file can leave some members empty.
        if !self.records.is_empty() || revision == 1 && !self.has_digests {
            return Ok(());
        }
        self.catch_up(member.store)?;
        self.compare_content(member, index)?;
        self.record(member, index, None)
    }

    /// Adds the revisions that the store has beyond the history.
    fn catch_up(&mut self, store: &Store) -> Checked {
        while self.history.last() < store.revision() {
            let next = self.history.last() + 1;
            let mut events: Vec<_> = self
                .inherited
                .iter()
                .filter(|event| event.revision() == next)
                .cloned()
                .collect();
            if events.is_empty() {
                events = changes(store, next)?;
            }
            match self.inherited.iter().find(|event| event.revision() > next) {
                _ if !events.is_empty() => events
                    .into_iter()
                    .try_for_each(|event| self.history.push(event))?,
                _ if !self.records.is_empty() || !self.is_fork => {
                    return Err(Violation::new(
                        Property::Revisions,
                        format!("revision {next} changed nothing"),
                    ));
                }
                Some(later) => self.history.bump_to(later.revision() - 1),
                None => self.history.bump_to(unchanged_until(store, next)?),
            }
        }
        Ok(())
    }

    fn record(&mut self, member: &Observed<'_>, index: u64, entry: Option<(u64, u64)>) -> Checked {
        let record = Record {
            entry,
            revision: member.store.revision(),
            digest: self
                .has_digests
                .then(|| digest(member.store, member.v2))
                .transpose()?,
            time: member.time,
        };
        self.records.insert(index, record);
        self.history.add_compaction(member.store.compact_revision());
        Ok(())
    }

    /// A member has applied an entry. `is_new`: its database did not contain it before.
    pub(super) fn applied(
        &mut self,
        member: &Observed<'_>,
        entry: &Entry,
        is_new: bool,
    ) -> Checked {
        let (id, index, store) = (member.id, entry.index, member.store);
        self.reached = self.reached.max(store.revision());
        if self.precedes_fork(index) {
            return if is_new {
                self.begin_fork(member, index)
            } else {
                Ok(())
            };
        }
        let checksum = Some((entry.term, checksum_of(entry)));
        match self.records.get(&index) {
            None => self.extend(member, entry, checksum, is_new)?,
            Some(known) if known.entry != checksum => {
                let what = format!("member {id} has a different entry at index {index}");
                return Err(Violation::new(Property::StateMachineSafety, what));
            }
            Some(_) => {}
        }
        if !is_new {
            return Ok(());
        }
        self.compare(member, index, Property::StateMachineSafety)?;
        if let Some(known) = self.records.get(&index).and_then(|known| known.digest)
            && known != digest(store, member.v2)?
        {
            let what = format!("member {id} has different keys or leases at index {index}");
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        if entry.r#type() == EntryType::EntryConfChange {
            self.compare_configuration(id, index, store)?;
        }
        Ok(())
    }

    /// Whether this is a normal entry that a member has applied before.
    pub(super) fn has_request(&self, entry: &Entry) -> bool {
        let known = self.records.get(&entry.index).and_then(|known| known.entry);
        entry.r#type() == EntryType::EntryNormal
            && !self.precedes_fork(entry.index)
            && known == Some((entry.term, checksum_of(entry)))
    }

    fn compare_configuration(&mut self, id: u64, index: u64, store: &Store) -> Checked {
        let own = store
            .backend()
            .view()
            .get(schema::META, schema::META_CONF_STATE.as_bytes());
        let own = own
            .map_err(unreadable)?
            .map(|json| Bytes::copy_from_slice(&json));
        if *self
            .configurations
            .entry(index)
            .or_insert_with(|| own.clone())
            == own
        {
            return Ok(());
        }
        let what = format!("member {id} has a different configuration at index {index}");
        Err(Violation::new(Property::StateMachineSafety, what))
    }

    /// The first member to apply this index.
    fn extend(
        &mut self,
        member: &Observed<'_>,
        entry: &Entry,
        checksum: Option<(u64, u64)>,
        is_new: bool,
    ) -> Checked {
        let (id, index, last) = (member.id, entry.index, self.last());
        if !is_new || index != last + 1 {
            let what = format!(
                "member {id} applied index {index}, but the highest applied index is {last}"
            );
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        // Conf changes may be proposed twice, because the second one is rejected.
        if entry.r#type() == EntryType::EntryNormal
            && let Some(request) = entry.data.clone().filter(|data| !data.is_empty())
            && let Some(first) = self
                .requests
                .insert(request, index)
                .filter(|first| *first != index)
        {
            let what = format!("the request at index {first} was applied again at index {index}");
            return Err(Violation::new(Property::Atomicity, what));
        }
        check_canonical(entry)?;
        self.versions.applied(entry)?;
        let before = self.records.get(&last).map_or(1, |record| record.revision);
        if member.store.revision() > before + 1 {
            let what = format!("index {index} made several revisions after {before}");
            return Err(Violation::new(Property::Revisions, what));
        }
        self.catch_up(member.store)?;
        self.record(member, index, checksum)?;
        self.permissions
            .extend(id, entry, member.store.revision() != before, member.store)
    }

    /// The member must have the state that `index` stands for.
    fn compare(&self, member: &Observed<'_>, index: u64, property: Property) -> Checked {
        let (id, revision) = (member.id, member.store.revision());
        let known = self.records.get(&index).map_or(1, |known| known.revision);
        if known != revision {
            let what =
                format!("member {id} has revision {revision}, not {known}, at index {index}");
            return Err(Violation::new(property, what));
        }
        if index.is_multiple_of(COMPARED) {
            self.compare_content(member, index)?;
        }
        self.permissions.compare(id, index, member.store)
    }

    pub(super) fn compare_content(&self, member: &Observed<'_>, index: u64) -> Checked {
        let expected = self
            .history
            .range(&Span::Prefix(Bytes::new()), member.store.revision());
        let content: Vec<_> = content(member.store)?.into_iter().map(stored).collect();
        if expected.into_iter().eq(&content) {
            return Ok(());
        }
        let what = format!(
            "member {} has different content at index {index}",
            member.id
        );
        Err(Violation::new(Property::StateMachineSafety, what))
    }

    pub(super) fn compare_v2(&mut self, member: &Observed<'_>, index: u64) -> Checked {
        if self.precedes_fork(index) {
            return Ok(());
        }
        self.v2.compare(member.id, index, &member.v2.read())
    }

    /// A database that says it contains `index` must contain what that index stands for.
    pub(super) fn contains(&mut self, member: &Observed<'_>, index: u64, source: &str) -> Checked {
        if self.precedes_fork(index) {
            return self.begin_fork(member, index);
        }
        if index > self.last() {
            let what = format!(
                "member {}: the database {source} is at index {index}, which no member applied",
                member.id
            );
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        self.compare(member, index, Property::Atomicity)
    }
}

/// Everything that is stored now.
fn content(store: &Store) -> Result<Vec<KeyValue>, Violation> {
    let found = store
        .read()
        .range(&RangeOptions::prefix(""))
        .map_err(unreadable)?;
    found
        .kvs
        .into_iter()
        .map(|kv| KeyValue::decode(kv).map_err(unreadable))
        .collect()
}

/// Whether a value was changed under a valid checksum, in the last letter of [`VALUE`].
pub(super) fn is_forged(value: &[u8]) -> bool {
    value.get(VALUE.len() - 1).is_some_and(u8::is_ascii_digit)
}

/// Whether the store has a forged value. Returns `None` if it is unreadable.
pub(super) fn has_forgery(store: &Store) -> Option<bool> {
    Some(content(store).ok()?.iter().any(|kv| is_forged(&kv.value)))
}

/// A checksum of all keys with their metadata, the leases and the v2 keys.
pub(super) fn digest(store: &Store, v2: &V2Store) -> Result<u32, Violation> {
    let mut bytes = store
        .read()
        .range(&RangeOptions::prefix(""))
        .map_err(unreadable)?
        .kvs
        .concat();
    let mut leases = store.lessor().leases();
    leases.sort_unstable();
    bytes.extend(leases.iter().flat_map(|id| id.to_le_bytes()));
    let v2 = v2.read();
    let nodes = v2
        .entry(varve_v2store::KEYS)
        .into_iter()
        .flat_map(varve_v2store::Entry::children);
    for (name, value) in nodes
        .map(|(name, node)| (name, node.value()))
        .collect::<BTreeMap<_, _>>()
    {
        bytes.extend(name.as_bytes());
        bytes.extend(value.into_iter().flat_map(varve_v2store::Text::as_bytes));
    }
    Ok(crc32c::crc32c(&bytes))
}

/// A pair as histories have it. A forgery is undone, because separate checks decide where one is acceptable.
pub(super) fn stored(mut kv: KeyValue) -> Stored {
    if is_forged(&kv.value) {
        kv.value = [VALUE.as_bytes(), &kv.value[VALUE.len()..]].concat().into();
    }
    Stored {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

/// Whether a row only holds the revision of a bump.
fn is_bump(value: &[u8]) -> bool {
    value.is_empty()
}

/// What a revision changed, in order: its rows.
fn changes(store: &Store, revision: i64) -> Result<Vec<Event>, Violation> {
    let bound = |revision: i64| Bytes::copy_from_slice(&revision.to_be_bytes());
    let rows = KeyRange::range(bound(revision), bound(revision + 1));
    let view = store.backend().view();
    let mut scan = view
        .scan(schema::KEY, &rows, Direction::Forward)
        .map_err(unreadable)?;
    let mut events = Vec::new();
    while let Some((key, value)) = scan.next().map_err(unreadable)? {
        if is_bump(&value) {
            continue;
        }
        let row = RowKey::decode(&key).map_err(unreadable)?;
        let stored = stored(KeyValue::decode(value).map_err(unreadable)?);
        events.push(if row.tombstone {
            Event::Delete {
                key: stored.key,
                revision,
            }
        } else {
            Event::Put(stored)
        });
    }
    Ok(events)
}

/// The last revision before the store's first change from `revision` on.
fn unchanged_until(store: &Store, revision: i64) -> Result<i64, Violation> {
    let rows = KeyRange {
        start: Bytes::copy_from_slice(&revision.to_be_bytes()),
        end: None,
    };
    let view = store.backend().view();
    let mut scan = view
        .scan(schema::KEY, &rows, Direction::Forward)
        .map_err(unreadable)?;
    while let Some((key, value)) = scan.next().map_err(unreadable)? {
        if !is_bump(&value) {
            return Ok(RowKey::decode(&key).map_err(unreadable)?.revision.main - 1);
        }
    }
    Ok(store.revision())
}

fn checksum_of(entry: &Entry) -> u64 {
    let data = entry.data.as_deref().unwrap_or_default();
    u64::from(crc32c::crc32c(data)) << 32
        | u64::from(entry.r#type.cast_unsigned()) << 24 ^ data.len() as u64
}
