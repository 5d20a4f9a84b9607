//! Uploads entries and heartbeats, in log order. A failed upload is repeated with the same contents.
use std::collections::VecDeque;
use std::ops::ControlFlow;

use parking_lot::Mutex;
use varve_proto::raftpb::Entry;

use super::ancestry::Discovery;
use super::context::Context;
use super::recorder::{Confirmed, Queued, SEGMENT_BYTES, memory_size};
use super::{ancestry, backfill};
use crate::clock::Timestamp;
use crate::error::{ArchiveError, Pause, Result};
use crate::format::manifest::{self, Manifest};
use crate::format::name::{Kind, Name};
use crate::format::position::{Position, UNKNOWN, is_request, replace_request};
use crate::format::segment::{self, Batch};

#[derive(Debug, Default)]
pub(super) struct Shipper {
    /// The last archived index, in this timeline or an earlier one.
    archived: Option<u64>,
    /// Batches taken from the recorder but not uploaded yet.
    held: VecDeque<Queued>,
    /// Set while the timeline's creation waits for another confirmation.
    discovery: Option<Discovery>,
    sequence: u64,
    heartbeat: Option<Confirmed>,
    /// The verdict in the last heartbeat.
    outvoted_base: Option<u64>,
    /// The source's rejected members at the last heartbeat.
    rejected: Vec<u64>,
}

impl Shipper {
    /// Uploads everything applied so far. Writes nothing until a quorum has confirmed the member once.
    pub(super) fn step(&mut self, context: &Context, is_last: bool) -> Result<()> {
        let is_outvoted = context.check_verdict().is_err();
        let result = self
            .publish_verdict(context)
            .and_then(|()| self.ship(context, is_last));
        // A timeline without a position is no parent, and can be pruned before the timelines that its verdict covers.
        if !is_outvoted && self.heartbeat.is_some() {
            context.close_verdict(self.outvoted_base);
        }
        let pause = result.as_ref().err().and_then(ArchiveError::pause);
        // The pause is the error to report, and the next step tries these again.
        let _best_effort = match (pause, context.manifest.get(), self.heartbeat) {
            (Some(Pause::Encryption), None, _) => withdraw(context),
            // The pruner, which can free space, waits for its changes to the manifest to be stored.
            (Some(Pause::DiskSpace), Some(manifest), Some(last)) => {
                let manifest = manifest.lock().clone();
                self.put_heartbeat(context, &manifest, last)
            }
            _ => Ok(()),
        };
        result
    }

    /// Stores a new verdict at once, because the member may be stopping or may have no quorum.
    fn publish_verdict(&mut self, context: &Context) -> Result<()> {
        if (context.outvoted_base() != self.outvoted_base
            || context.source.rejected_members() != self.rejected)
            && let Some(manifest) = context.manifest.get()
            && let Some(started) = context.recorder.first_confirmed()
        {
            let manifest = manifest.lock().clone();
            let last = self.heartbeat.unwrap_or(Confirmed {
                position: Position::default(),
                ..started
            });
            self.put_heartbeat(context, &manifest, last)?;
        }
        Ok(())
    }

    fn ship(&mut self, context: &Context, is_last: bool) -> Result<()> {
        let Some(started) = context.recorder.first_confirmed() else {
            return Ok(());
        };
        let manifest = match context.manifest.get() {
            Some(manifest) => manifest,
            None => {
                let mut discovery = match self.discovery.take() {
                    Some(discovery) => discovery,
                    None => Discovery::new(context, started)?,
                };
                if !discovery.exclude_branches(context.recorder.last_confirmed()) && !is_last {
                    self.discovery = Some(discovery);
                    return Ok(());
                }
                self.create_timeline(context, started, discovery)?
            }
        };
        self.upload_held(context, is_last)?;
        if !self.held.is_empty() {
            return Ok(());
        }
        let confirmed;
        (self.held, confirmed) = context.recorder.drain();
        self.upload_held(context, is_last)?;
        let Some(confirmed) = confirmed.filter(|_| self.held.is_empty()) else {
            return Ok(());
        };
        // Rounds are half the lag apart, so an idle member writes in every second round.
        let interval_ms = if is_last {
            1
        } else {
            context.policy.lag_ms / 4 * 3
        };
        let is_due = self.heartbeat.is_none_or(|last| {
            last.position != confirmed.position
                || confirmed.time.monotonic_ms - last.time.monotonic_ms >= interval_ms
        });
        if is_due {
            let manifest = manifest.lock().clone();
            self.put_heartbeat(context, &manifest, confirmed)?;
            self.heartbeat = Some(confirmed);
        }
        context.handoff.lock().confirmed = Some(confirmed);
        Ok(())
    }

    fn create_timeline<'a>(
        &mut self,
        context: &'a Context,
        started: Confirmed,
        Discovery {
            manifest, archived, ..
        }: Discovery,
    ) -> Result<&'a Mutex<Manifest>> {
        // The manifest precedes all data and claims no position, so a crash here leaves nothing that affects a restore.
        self.put_heartbeat(
            context,
            &manifest,
            Confirmed {
                position: Position::default(),
                ..started
            },
        )?;
        context.recheck_keys()?;
        ancestry::remember(context)?;
        self.archived = archived;
        let parent = manifest.parent.as_ref().map(|parent| &parent.timeline);
        tracing::info!(
            to = %context.repository.location(&context.timeline).display(),
            parent,
            encrypted = context.repository.keys.is_some(),
            "archiving started"
        );
        Ok(context.manifest.get_or_init(|| Mutex::new(manifest)))
    }

    fn put_heartbeat(
        &mut self,
        context: &Context,
        manifest: &Manifest,
        confirmed: Confirmed,
    ) -> Result<()> {
        self.sequence += 1;
        let name = Name::new(
            Kind::Heartbeat,
            self.sequence,
            confirmed.position,
            confirmed.time,
        );
        let rejected = context.source.rejected_members();
        let manifest = Manifest {
            rejected: manifest.rejected.iter().chain(&rejected).copied().collect(),
            outvoted_base: context.outvoted_base(),
            ..manifest.clone()
        };
        let receipt = context.put(name, &manifest::encode(&manifest)?)?;
        self.outvoted_base = manifest.outvoted_base;
        self.rejected = rejected;
        context.handoff.lock().heartbeats.push_back(receipt.object);
        Ok(())
    }

    /// Leaves batches in `held` if the gap before them has to be read from a WAL that is still behind.
    fn upload_held(&mut self, context: &Context, is_last: bool) -> Result<()> {
        while let Some(first) = self.held.front() {
            let (entry, time, previous) =
                (first.batch.entries[0].clone(), first.time, first.previous);
            if let Some(archived) = self.archived
                && (archived + 1 < entry.index || previous == UNKNOWN)
            {
                if !is_last && !context.source.is_durable(entry.index) {
                    return Ok(());
                }
                let recovered =
                    self.backfill(context, archived.min(entry.index - 1), &entry, time)?;
                if previous == UNKNOWN {
                    self.held[0].previous = recovered.fingerprint_before(entry.index);
                }
            }
            let held = self.held.make_contiguous();
            let mut bytes = 0;
            let following = held.windows(2).take_while(|pair| {
                bytes += pair[0].bytes;
                bytes < SEGMENT_BYTES + SEGMENT_BYTES / 4
                    && pair[0].end.fingerprint == pair[1].previous
            });
            let count = 1 + following.count();
            self.archived = Some(put_segment(context, &mut held[..count])?);
            self.held.drain(..count);
        }
        Ok(())
    }

    /// Uploads the entries between `archived` and `next` from the WAL. Returns the position of the last one read.
    fn backfill(
        &mut self,
        context: &Context,
        archived: u64,
        next: &Entry,
        time: Timestamp,
    ) -> Result<Position> {
        let (mut position, mut recovered) = (Position::default(), 0);
        let mut open: Option<Queued> = None;
        let mut flush = |full: Option<Queued>| -> Result<()> {
            if let Some(full) = full {
                self.archived = Some(put_segment(context, &mut [full])?);
            }
            Ok(())
        };
        let mut uploaded = Ok(());
        let local = &context.local;
        let read = backfill::read(
            &local.fs,
            &local.wal_dir,
            archived + 1,
            next,
            &mut |entry| {
                let previous = position.fingerprint_before(entry.index);
                position = position.after(std::slice::from_ref(&entry), 0);
                if entry.index <= archived || position.fingerprint == UNKNOWN {
                    return ControlFlow::Continue(());
                }
                uploaded = flush(open.take_if(|open| {
                    open.bytes >= SEGMENT_BYTES || open.end.fingerprint != previous
                }));
                if uploaded.is_err() {
                    return ControlFlow::Break(());
                }
                // The WAL has no timestamps, so only the upper bound of the commit time is known.
                let batch = Batch {
                    applied_ms: time.wall_ms,
                    earliest_ms: 0,
                    revision: 0,
                    entries: Vec::new(),
                };
                let open = open.get_or_insert(Queued {
                    batch,
                    previous,
                    end: position,
                    time,
                    bytes: 0,
                });
                open.end = position;
                open.bytes += memory_size(&entry);
                open.batch.entries.push(entry);
                recovered += 1;
                ControlFlow::Continue(())
            },
        );
        uploaded?;
        flush(open)?;
        if archived + recovered + 1 < next.index {
            tracing::warn!(
                after_index = archived,
                before_index = next.index,
                error = read.err().map(|error| error.to_string()),
                "unarchived entries are not in this member's WAL; point-in-time recovery has a gap unless another member archived them"
            );
        }
        self.archived = Some(next.index - 1);
        Ok(position)
    }
}

/// Deletes the heartbeats of a timeline that was not created, so that its key does not hold up other members.
fn withdraw(context: &Context) -> Result<()> {
    let heartbeats = context.handoff.lock().heartbeats.clone();
    if heartbeats.is_empty() {
        return Ok(());
    }
    let repository = &context.repository;
    for heartbeat in heartbeats {
        repository.remove(&heartbeat.path())?;
    }
    context.handoff.lock().heartbeats.clear();
    let removed = repository.store.remove_empty_directory(&context.timeline);
    removed.map_err(ArchiveError::io(
        "delete",
        &repository.location(&context.timeline),
    ))
}

fn redact(context: &Context, batches: &mut [Queued]) -> Result<()> {
    let Some(redactor) = &context.local.redactor else {
        return Ok(());
    };
    let entries = batches
        .iter_mut()
        .flat_map(|queued| &mut queued.batch.entries);
    for entry in entries.filter(|entry| is_request(entry)) {
        let redacted = redactor.redact(entry.data.as_deref().unwrap_or_default());
        let redacted = redacted.map_err(|error| {
            ArchiveError::Other(format!(
                "failed to remove the credentials from entry {}: {error}",
                entry.index
            ))
        })?;
        if let Some(message) = redacted {
            replace_request(entry, &message);
        }
    }
    Ok(())
}

/// Uploads consecutive batches without their credentials, and returns their last index.
fn put_segment(context: &Context, batches: &mut [Queued]) -> Result<u64> {
    redact(context, batches)?;
    let (first, last) = (&batches[0], &batches[batches.len() - 1]);
    let name = Name {
        previous: first.previous,
        ..Name::new(Kind::Log, first.batch.first_index(), last.end, last.time)
    };
    let size_hint = batches.iter().map(|queued| queued.bytes as u64).sum();
    let receipt = context.upload(name, size_hint, &mut |output| {
        segment::encode(batches.iter().map(|queued| &queued.batch), output)
    })?;
    context.handoff.lock().segments.push(receipt);
    Ok(last.end.index)
}
