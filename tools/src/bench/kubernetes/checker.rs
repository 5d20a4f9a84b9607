//! Checks one watch for gaps, duplicates, reordering and a missing or wrong `prev_kv`.
//!
//! Every write of the generator changes one key, so revisions increase strictly. Each event's `prev_kv` must be the
//! version that the watch delivered last for that key, which exposes a dropped event at the key's next write. The last
//! write to each key is covered by [`Checker::verify_complete`].

use varve_client::proto::mvccpb::Event;
use varve_client::proto::mvccpb::event::EventType;

use super::table::{Digest, Table, Version};

#[derive(Clone, Debug)]
pub(super) struct Checker {
    seen: Table,
    /// The revision of the list that the watch continues.
    listed_revision: i64,
    revision: i64,
}

impl Checker {
    /// `listed` has the objects at `revision`, and the watch starts at the next revision.
    pub(super) const fn new(listed: Table, revision: i64) -> Self {
        Self {
            seen: listed,
            listed_revision: revision,
            revision,
        }
    }

    /// The revision up to which the watch has delivered all events.
    pub(super) const fn revision(&self) -> i64 {
        self.revision
    }

    /// The digest that a list at [`Self::revision`] must have.
    pub(super) const fn digest(&self) -> Digest {
        self.seen.digest()
    }

    /// Applies a progress notification.
    pub(super) fn progress(&mut self, revision: i64) {
        self.revision = self.revision.max(revision);
    }

    /// Applies the next event, or describes why it is wrong.
    pub(super) fn event(&mut self, event: &Event) -> Result<(), String> {
        let pair = event.kv.as_ref().ok_or("an event has no key")?;
        let number = self.seen.number_of(&pair.key)?;
        let (last, revision) = (self.seen.versions()[number], pair.mod_revision);
        let wrong = |problem: &str| {
            let key = pair.key.escape_ascii();
            Err(format!("event for {key} at revision {revision}: {problem}"))
        };
        if revision == last.revision {
            return wrong("duplicate event");
        }
        if revision <= self.revision {
            let reached = self.revision;
            return wrong(&format!("out of order, after revision {reached}"));
        }
        let is_delete = event.r#type == i32::from(EventType::Delete);
        let is_create = !is_delete && pair.create_revision == revision;
        match &event.prev_kv {
            None if !is_create => return wrong("prev_kv is missing"),
            None if last.value.is_some() => return wrong("gap: the key's deletion is missing"),
            None => {}
            Some(previous) if previous.mod_revision > last.revision => {
                let missed = previous.mod_revision;
                return wrong(&format!("gap: the event at revision {missed} is missing"));
            }
            Some(previous) if previous.key != pair.key || Version::of(previous) != last => {
                return wrong(&format!(
                    "wrong prev_kv: its revision is {}, but it must equal the pair at revision {}",
                    previous.mod_revision, last.revision
                ));
            }
            Some(_) => {}
        }
        let version = if is_delete {
            Version::deleted(revision)
        } else {
            Version::of(pair)
        };
        self.seen.update(number, version);
        self.revision = revision;
        Ok(())
    }

    /// Checks that a watch that has caught up delivered the last acknowledged write to every object.
    pub(super) fn verify_complete(&self, acknowledged: &Table) -> Result<(), String> {
        let objects = acknowledged.versions().iter().zip(self.seen.versions());
        for (number, (written, seen)) in objects.enumerate() {
            // A list omits deleted objects. A write that timed out can be newer than the acknowledged one.
            let is_unlisted = seen.revision == 0 && written.revision <= self.listed_revision;
            if written != seen && seen.revision <= written.revision && !is_unlisted {
                return Err(format!(
                    "gap: the acknowledged write to object {number} at revision {} was not delivered",
                    written.revision
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
