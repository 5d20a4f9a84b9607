//! Compares responses and files with the model: checks 1 to 4.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Instant;

use super::{Address, Committed, HistoryId, KeyValue, Model, Role, Source};
use crate::finding::Symptom;
use crate::record::{self, Write, Writes};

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
        for pair in pairs {
            self.check_pair(source, pair);
        }
        let held = self
            .leases
            .iter()
            .filter(|(_, lease)| lease.stored < during.start);
        let ended: Vec<_> = held
            .map(|(key, _)| key.clone())
            .filter(|key| pairs.iter().all(|pair| pair.key != *key))
            .collect();
        for key in ended {
            self.check_lease_end(source, &key, during.end);
        }
        present
    }

    /// Checks a watch event. The previous event, or the start of the watch, was at revision `after`.
    pub(crate) fn check_event(
        &mut self,
        source: Source,
        after: u64,
        pair: &KeyValue,
        is_delete: bool,
    ) {
        let (name, revision) = (source.name, pair.revision);
        let history = &self.histories[source.history];
        let write = record::parse_key(&pair.key);
        if is_delete && revision >= after && write.is_some_and(|write| write < history.floor) {
            return;
        }
        let mut committed = history.committed.iter();
        let skipped =
            committed.find(|(_, known)| after < known.revision && known.revision < revision);
        let problem = if revision <= after {
            format!("a watch on {name} returned revision {revision} after {after}")
        } else if let Some((write, _)) = skipped {
            format!("a watch on {name} skipped {}", record::key(*write))
        } else if is_delete && write.is_some() {
            format!("a watch on {name} reported that {} was deleted", pair.key)
        } else if is_delete {
            return self.check_lease_end(source, &pair.key, Instant::now());
        } else {
            return self.check_pair(source, pair);
        };
        self.report(1, Symptom::Contradiction, source.history, problem);
    }

    fn check_pair(&mut self, source: Source, pair: &KeyValue) {
        let Some(write) = record::parse_key(&pair.key) else {
            return;
        };
        let Source {
            name, history: id, ..
        } = source;
        let history = &self.histories[id];
        if !history.possible.contains(&write) {
            let text = format!(
                "{name} serves {}, which belongs to another history",
                pair.key
            );
            let check = if source.restored { 2 } else { 1 };
            return self.report(check, Symptom::Contradiction, id, text);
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

    fn check_lease_end(&mut self, source: Source, key: &str, ended_by: Instant) {
        if let Some(lease) = self.leases.get(key)
            && lease.history == source.history
            && ended_by < lease.valid_until
            && !self.histories[source.history].is_at_risk()
        {
            let early = lease.valid_until - ended_by;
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
        let voters = listed.iter().filter(|(_, role)| *role == Role::Voter);
        let is_expected = |address: Address| history.members.contains_key(&address);
        let extra = voters
            .filter(|(address, _)| !address.is_some_and(is_expected))
            .count();
        // An automatic rejoin replaces a voter with a learner that has a placeholder URL at first.
        let placeholders = listed
            .iter()
            .filter(|member| **member == (None, Role::Learner))
            .count();
        let addresses: BTreeSet<_> = listed.iter().filter_map(|(address, _)| *address).collect();
        let missing = history
            .voters()
            .filter(|address| !addresses.contains(address))
            .count();
        if !history.membership_unknown && (extra > 0 || missing > placeholders) {
            let text = format!(
                "the member list of {} lacks {missing} of the cluster's voters, and has {extra} that do not belong to it",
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
