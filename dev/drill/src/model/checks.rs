//! Compares responses and files with the model: checks 1 to 4.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Instant;

use super::{Address, Committed, Cursor, HistoryId, KeyValue, Model, Role, Source};
use crate::finding::Symptom;
use crate::record::{self, Write, Writes};

pub(crate) fn leased_writes(pairs: &[KeyValue]) -> Writes {
    let keys = pairs.iter().map(|pair| pair.key.as_str());
    keys.filter_map(record::parse_lease_key).collect()
}

impl Model {
    /// Records that a write is committed at `revision`.
    pub(crate) fn acknowledge(&mut self, source: Source, write: Write, revision: u64) {
        let history = &mut self.histories[source.history];
        if write < history.floor {
            return;
        }
        let committed = &mut history.committed;
        let clash = committed
            .iter()
            .find(|(other, known)| (**other == write) != (known.revision == revision));
        if let Some((other, known)) = clash {
            let text = format!(
                "{} has {} at revision {revision}, but {} was acknowledged at revision {}",
                source.name,
                record::key(write),
                record::key(*other),
                known.revision
            );
            return self.report(1, Symptom::WrongRevision, source.history, text);
        }
        committed.entry(write).or_insert(Committed {
            revision,
            known_since: Instant::now(),
        });
    }

    /// Checks a linearizable read of all keys that took place `during` an interval. Returns the writes in it.
    pub(crate) fn check_read(
        &mut self,
        source: Source,
        during: Range<Instant>,
        pairs: &[KeyValue],
    ) -> Writes {
        let Source {
            name, history: id, ..
        } = source;
        let present: Writes = pairs
            .iter()
            .filter_map(|pair| record::parse_key(&pair.key))
            .collect();
        let history = &self.histories[id];
        let due = history
            .committed
            .iter()
            .filter(|(_, known)| known.known_since < during.start);
        let due: Writes = due.map(|(write, _)| *write).collect();
        let (missing, unrestored) = (&due - &present, &history.restored - &present);
        if let Some(first) = unrestored.first().filter(|_| source.restored) {
            let text = format!(
                "{name} serves without {} of the {} keys that were restored on it, such as {}",
                unrestored.len(),
                history.restored.len(),
                record::key(*first)
            );
            self.report(2, Symptom::RestoreLost, id, text);
        } else if let Some(first) = missing.first() {
            let text = format!(
                "{name} serves without {} of {} acknowledged writes, such as {}",
                missing.len(),
                due.len(),
                record::key(*first)
            );
            self.report(1, Symptom::Contradiction, id, text);
        }
        if let Some([_, pair]) = pairs.array_windows().find(|[a, b]| a.key >= b.key) {
            let text = format!("a range on {name} has {} twice or out of order", pair.key);
            self.report(1, Symptom::Contradiction, id, text);
        }
        for pair in pairs {
            self.check_pair(source, pair);
        }
        self.check_leases(source, during, &leased_writes(pairs));
        present
    }

    fn check_leases(&mut self, source: Source, during: Range<Instant>, present: &Writes) {
        let stored = self.histories[source.history].leases.iter();
        let stored = stored.filter(|(_, lease)| lease.stored < during.start);
        let ended = &stored.map(|(write, _)| *write).collect() - present;
        for write in ended {
            self.check_lease_end(source, write, during.end);
        }
        let mut revoked = present.clone();
        revoked.retain(|write| {
            let lease = self.histories[source.history].leases.get(write);
            lease.is_some_and(|lease| lease.revoked.is_some_and(|at| at < during.start))
        });
        self.check_leases_gone(source, &revoked, "its lease was revoked");
    }

    /// Checks that no key remains of leases that must have ended.
    pub(crate) fn check_leases_gone(&mut self, source: Source, remaining: &Writes, reason: &str) {
        if let Some(write) = remaining.first() {
            let (name, key) = (source.name, record::lease_key(*write));
            let text = format!("{name} serves {key} although {reason}");
            self.report(4, Symptom::LeaseNeverEnded, source.history, text);
        }
    }

    /// Checks a watch event, and advances the cursor.
    pub(crate) fn check_event(
        &mut self,
        source: Source,
        cursor: &mut Cursor,
        pair: &KeyValue,
        is_delete: bool,
    ) {
        let KeyValue { key, revision, .. } = pair;
        let (after, history) = (cursor.revision, &self.histories[source.history]);
        let has_started = !cursor.keys.is_empty();
        if *revision != after {
            *cursor = Cursor::after(*revision);
        }
        // Only a deletion has several keys in one revision.
        let is_sibling = cursor.keys.insert(key.clone()) && is_delete && has_started;
        // Every revision has an event. The exceptions, an empty or a bumped store, precede the first event.
        let skips = |known: &Committed| after < known.revision && known.revision < *revision;
        let has_gap =
            *revision > after + 1 && (has_started || history.committed.values().any(skips));
        let problem = if *revision < after || *revision == after && !is_sibling {
            format!("returned revision {revision} after {after}")
        } else if has_gap {
            format!("skipped the events between revisions {after} and {revision}")
        } else if !is_delete {
            return self.check_pair(source, pair);
        } else if record::is_aged(key)
            || record::parse_key(key).is_some_and(|write| write < history.floor)
        {
            return;
        } else if let Some(write) = record::parse_lease_key(key)
            && history.possible.contains(&write)
        {
            return self.check_lease_end(source, write, Instant::now());
        } else {
            format!("reported that {key} was deleted")
        };
        let text = format!("a watch on {} {problem}", source.name);
        self.report(1, Symptom::Contradiction, source.history, text);
    }

    fn check_pair(&mut self, source: Source, pair: &KeyValue) {
        let Source {
            name, history: id, ..
        } = source;
        if pair.key == record::PADDING_KEY && pair.value == record::padding()
            || record::is_aged(&pair.key)
                && pair.value == record::aged_value(&pair.key, pair.value.len())
        {
            return;
        }
        let leased = record::parse_lease_key(&pair.key);
        let Some(write) = leased.or_else(|| record::parse_key(&pair.key)) else {
            let text = format!("{name} serves {:?}, which no client wrote", pair.key);
            return self.report(1, Symptom::CorruptValue, id, text);
        };
        let history = &self.histories[id];
        if !history.possible.contains(&write) {
            let text = format!(
                "{name} serves {}, which belongs to another history",
                pair.key
            );
            let check = if source.restored { 2 } else { 1 };
            return self.report(check, Symptom::Contradiction, id, text);
        }
        if leased.is_some() {
            if pair.value != record::lease_value(write) {
                let text = format!("for {}, {name} serves a corrupt value", pair.key);
                self.report(1, Symptom::CorruptValue, id, text);
            }
            return;
        }
        let is_known = history
            .committed
            .get(&write)
            .is_some_and(|known| known.revision == pair.revision);
        if pair.value != record::value(write) {
            let is_forged = history.forgeries.contains(&(write, pair.value.clone()));
            let must_be_intact = !history.harmed.contains(&name) && !history.may_send_snapshots;
            let (symptom, what) = match (is_forged, must_be_intact) {
                (false, _) => (Symptom::CorruptValue, "a corrupt value"),
                (true, false) => (Symptom::ForgedValue, "a forged value"),
                (true, true) => (
                    Symptom::ForgerySpread,
                    "another member's forged value in place of its own intact one",
                ),
            };
            self.report(
                1,
                symptom,
                id,
                format!("for {}, {name} serves {what}", pair.key),
            );
        }
        if !is_known {
            self.acknowledge(source, write, pair.revision);
        }
    }

    fn check_lease_end(&mut self, source: Source, write: Write, ended_by: Instant) {
        let leases = &mut self.histories[source.history].leases;
        if let Some(lease) = leases.get(&write)
            && ended_by < lease.valid_until
        {
            let (key, early) = (record::lease_key(write), lease.valid_until - ended_by);
            // A later history must not inherit the lease.
            leases.remove(&write);
            let text = format!(
                "on {}, {key} ended {early:.1?} before its acknowledged TTL",
                source.name
            );
            self.report(4, Symptom::LeaseEndedEarly, source.history, text);
        }
    }

    /// Checks a member list. `None` is an address that the drill did not assign.
    pub(crate) fn check_members(&mut self, source: Source, listed: &[(Option<Address>, Role)]) {
        let history = &self.histories[source.history];
        // An automatic rejoin replaces a voter with a learner that has a placeholder URL at first.
        let placeholders = listed
            .iter()
            .filter(|member| **member == (None, Role::Learner))
            .count();
        let mut addresses: BTreeSet<_> =
            listed.iter().filter_map(|(address, _)| *address).collect();
        addresses.retain(|address| history.members.contains_key(address));
        // This includes a second member at one address.
        let extra = listed.len() - placeholders - addresses.len();
        let missing = history.members.len() - addresses.len();
        if !history.membership_unknown && (extra > 0 || missing > placeholders) {
            let text = format!(
                "the member list of {} lacks {missing} of the cluster's members, and has {extra} that do not belong to it",
                source.name
            );
            self.report(1, Symptom::WrongMembership, source.history, text);
        }
    }

    /// The acknowledged writes that had an intact copy in their history's files, and are now not `remaining`.
    pub(crate) fn deleted_copies(
        &self,
        before: &BTreeMap<HistoryId, Writes>,
        remaining: &Writes,
    ) -> Option<(HistoryId, Writes)> {
        before.iter().find_map(|(id, writes)| {
            let history = &self.histories[*id];
            let mut deleted = writes - remaining;
            deleted.retain(|write| history.committed.contains_key(write));
            (!deleted.is_empty() && !history.diverged).then_some((*id, deleted))
        })
    }
}
