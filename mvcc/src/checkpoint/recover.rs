//! Finds the checkpoint that belongs to a store, and brings its index up to date.

use std::sync::Arc;

use varve_backend::{Engine, IndexAccess, View};

use super::binding::{Binding, is_token, newest_row};
use super::manifest::{Manifest, SLOT_LEN, Slot};
use super::state::{Backlog, Current, Role};
use crate::compact::dead::DeadRows;
use crate::error::Result;
use crate::index::{Index, Loaded, Pager, Pin, Unreadable};
use crate::lease::Lessor;
use crate::rebuild::{Replay, Replayed, Tombstone};
use crate::revision::Revision;
use crate::varint::Input;

/// Keys that are compacted between two checks of the budget.
const COMPACTED_AT_ONCE: usize = 256;

/// The read size that brings the file into the page cache before all of its nodes are loaded.
const WARM_BYTES: usize = 1 << 20;

/// A store that is being opened.
pub(crate) struct Opening<'a> {
    pub engine: &'a Arc<dyn Engine>,
    pub view: &'a View,
    pub role: Role,
    /// The newest accepted compaction, and the newest finished one.
    pub compacted: i64,
    pub finished: i64,
}

/// A checkpoint whose manifest is intact.
pub(crate) struct Candidate {
    pub(super) slot: Slot,
    pub(super) manifest: Manifest,
    pub(super) pager: Arc<Pager>,
}

/// The index of a store, from a checkpoint and the newer rows.
pub(crate) struct Recovered {
    pub index: Index,
    /// The newest main revision of a write.
    pub newest: i64,
    pub current: Option<Current>,
    pub backlog: Backlog,
    /// Rows that the unfinished compaction must delete, although the index lacks them.
    pub dead: DeadRows,
}

impl Recovered {
    pub(crate) fn without_checkpoint(replayed: Replayed) -> Self {
        let Replayed { rows, bytes, .. } = replayed;
        Self {
            index: replayed.index,
            newest: replayed.newest,
            current: None,
            backlog: Backlog { rows, bytes },
            dead: DeadRows::default(),
        }
    }
}

impl Opening<'_> {
    /// A pager for a new file.
    pub(crate) fn pager(&self) -> Arc<Pager> {
        let engine = (!self.role.is_read_only()).then_some(self.engine);
        Pager::new(engine, self.role.budget())
    }

    /// The main revision up to which compactions may delete tombstones. A token without a usable checkpoint still needs
    /// to be removed first, because a copy of its file may come back.
    pub(crate) fn covered(&self, current: Option<&Current>) -> Result<i64> {
        Ok(match current.map(|current| &current.manifest) {
            Some(manifest) if matches!(manifest.binding, Binding::Token(_)) => manifest.journaled,
            _ if is_token(self.engine.snapshot()?.stamp()) => -1,
            _ => i64::MAX,
        })
    }

    /// The intact checkpoints in the file, newest first.
    pub(crate) fn candidates(&self) -> Vec<Candidate> {
        let read = |sequence| {
            let file = self.engine.open_index(IndexAccess::Existing).ok()?;
            let (pager, mut bytes) = (self.pager().with_file(file), [0; SLOT_LEN]);
            pager.read_raw(&mut bytes, Slot::offset(sequence))?;
            let slot = Slot::decode(&bytes).filter(|slot| slot.sequence % 2 == sequence)?;
            let manifest = Manifest::decode(&pager.try_read(slot.manifest)?, slot.version)?;
            pager.reaches(manifest.tree.end_bytes).then_some(Candidate {
                slot,
                manifest,
                pager,
            })
        };
        let mut candidates: Vec<_> = (0..2).filter_map(read).collect();
        candidates.sort_by_key(|candidate| std::cmp::Reverse(candidate.slot.sequence));
        candidates
    }

    /// Whether the checkpoint was derived from this store's history, and this role can continue it.
    pub(crate) fn accepts(&self, candidate: &Candidate) -> bool {
        let manifest = &candidate.manifest;
        let has_token = matches!(manifest.binding, Binding::Token(_));
        let Ok(stamp) = self.engine.snapshot().map(|snapshot| snapshot.stamp()) else {
            return false;
        };
        let has_seen = |(newest, _): (i64, _)| newest.max(self.compacted).max(1) >= manifest.seen;
        (self.role.is_read_only() || has_token == (self.role != Role::Store))
            && self.compacted >= manifest.compacted
            && self.finished >= manifest.finished
            && (manifest.binding).holds(
                manifest.revision,
                self.view,
                stamp,
                (self.compacted, self.finished),
            )
            && newest_row(self.view, i64::MAX).is_some_and(has_seen)
    }

    /// Attaches the keys to their leases in `lessor`, or else in the index. The outer error concerns the rows, and the inner one the file.
    pub(crate) fn recover(
        &self,
        candidate: Candidate,
        lessor: Option<&Lessor>,
    ) -> Result<Loaded<Recovered>> {
        let pin = candidate.resume();
        let Ok((index, tombstones, dead)) = candidate.load(lessor) else {
            return Ok(Err(Unreadable));
        };
        let Candidate { slot, manifest, .. } = candidate;
        let replay = Replay {
            view: self.view,
            after: Some(manifest.revision),
            until: i64::MAX,
            tombstones: &tombstones,
            lessor,
        };
        Ok(replay.run(index)?.and_then(|replayed| {
            let mut recovered = Recovered::without_checkpoint(replayed);
            if lessor.is_none() {
                // A new checkpoint saves the next open their conversion.
                recovered.backlog.rows += manifest
                    .leases
                    .iter()
                    .map(|record| u64::from(record.len) / 16)
                    .sum::<u64>();
            }
            if self.finished > manifest.finished {
                recovered.backlog.rows +=
                    1 + forget_compacted(&mut recovered.index, self.finished)?;
            }
            Ok(Recovered {
                newest: recovered.newest.max(manifest.revision),
                current: Some(Current {
                    manifest,
                    sequence: slot.sequence,
                    pin,
                }),
                dead,
                ..recovered
            })
        }))
    }
}

impl Candidate {
    /// Returns the pin that protects the checkpoint's nodes while the index changes.
    fn resume(&self) -> Arc<Pin> {
        let (mut records, mut ledger) = (self.manifest.records(), self.pager.ledger());
        records.push(self.slot.manifest);
        ledger.resume(&self.manifest.tree, records.clone());
        let pin = ledger.pin(&self.pager);
        ledger.hold(&pin, &records, Some(0));
        pin
    }

    fn load(&self, lessor: Option<&Lessor>) -> Loaded<(Index, Vec<Tombstone>, DeadRows)> {
        let Self {
            manifest, pager, ..
        } = self;
        if pager.budget().is_none() {
            let mut buffer = vec![0; WARM_BYTES];
            for offset in (0..manifest.tree.end_bytes).step_by(WARM_BYTES) {
                pager.read_raw(&mut buffer, offset);
            }
        }
        let mut index = Index::open(pager, &manifest.tree, manifest.garbage.clone())?;
        for record in &manifest.leases {
            let record = pager.read(*record)?;
            let attachment =
                |input: &mut _| Some((Input::bytes(input)?, input.number()?.cast_signed()));
            let attachments = pager.verified(decode_all(&record, attachment))?;
            if let Some(lessor) = lessor {
                lessor.attach_restored(attachments.into_iter());
                continue;
            }
            // The checkpoint is a server's, or of version 1.
            for (key, lease) in attachments {
                if let Some(put) = index.get(key, i64::MAX)? {
                    index.attach(lease, key, put.revision)?;
                }
                index.trim_while_building();
            }
        }
        let mut dead = DeadRows::default();
        for record in &manifest.dead {
            pager.verified(dead.add_record(&pager.read(*record)?))?;
        }
        let mut tombstones = Vec::new();
        for record in &manifest.journal {
            let tombstone = |input: &mut Input<'_>| {
                let revision = Revision::new(input.fitting()?, input.fitting()?);
                Some((revision, input.bytes()?.to_vec()))
            };
            tombstones.extend(pager.verified(decode_all(&pager.read(*record)?, tombstone))?);
        }
        let journaled = manifest.revision + 1..=manifest.journaled;
        let is_valid = tombstones.is_sorted_by(|a, b| a.0 < b.0)
            && tombstones
                .iter()
                .all(|(revision, _)| journaled.contains(&revision.main));
        pager.verified(is_valid.then_some((index, tombstones, dead)))
    }
}

fn decode_all<'a, T>(
    bytes: &'a [u8],
    item: impl Fn(&mut Input<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    let mut input = Input(bytes);
    std::iter::from_fn(|| (!input.is_empty()).then(|| item(&mut input))).collect()
}

/// Removes the writes whose rows a finished compaction has deleted, and returns their number.
fn forget_compacted(index: &mut Index, finished: i64) -> Loaded<u64> {
    let (mut dead, mut count) = (Vec::new(), 0);
    loop {
        let is_done = index.compact_some(finished, COMPACTED_AT_ONCE, &mut dead)?;
        count += dead.len() as u64;
        dead.clear();
        index.trim_while_building();
        if is_done {
            return Ok(count);
        }
    }
}
