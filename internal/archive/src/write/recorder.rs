//! Collects applied entries and quorum confirmations. Runs on the apply path, so it only copies references.
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use parking_lot::Mutex;
use varve_proto::raftpb::Entry;

use crate::clock::{Clock, StepDetector, Timestamp};
use crate::format::position::{Position, UNKNOWN};
use crate::format::segment::Batch;

/// Beyond this size, entries are dropped from the queue and later read from the WAL.
const QUEUE_BYTES: usize = 64 << 20;
/// The size at which a segment is uploaded early. It leaves room for one more batch in a single-part upload.
pub(super) const SEGMENT_BYTES: usize = 6 << 20;

/// The archiver's view of a member's state machine. All changes to the state must go through it.
#[derive(Debug)]
pub struct Recorder {
    pub(super) clock: Arc<dyn Clock>,
    /// The state at startup. Entries up to this index are replayed without effect.
    pub(super) initial: Position,
    /// Woken when a segment is full.
    pub(super) shipper: OnceLock<Thread>,
    /// Held while the state machine changes, so that a base snapshot matches a position.
    applying: Mutex<()>,
    state: Mutex<State>,
}

/// A batch in the upload queue.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) batch: Batch,
    pub(super) previous: u64,
    pub(super) end: Position,
    pub(super) time: Timestamp,
    pub(super) bytes: usize,
}

/// Proof that every entry committed before `time` is at or before `position`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Confirmed {
    pub(super) position: Position,
    pub(super) time: Timestamp,
}

#[derive(Debug, Default)]
struct State {
    detector: StepDetector,
    position: Position,
    /// Whether the entry at `position` was queued, which requires a fingerprint.
    is_anchored: bool,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    /// Read indexes that are not applied yet, with the time of each request.
    pending: VecDeque<(u64, Timestamp)>,
    confirmed: Option<Timestamp>,
    first_confirmed: Option<Confirmed>,
}

impl Recorder {
    /// Records a state machine that starts at the given Raft index and revision.
    pub fn new(clock: Arc<dyn Clock>, index: u64, revision: i64) -> Arc<Self> {
        let initial = Position {
            index,
            revision,
            ..Position::default()
        };
        Arc::new(Self {
            clock,
            initial,
            shipper: OnceLock::new(),
            applying: Mutex::default(),
            state: Mutex::default(),
        })
    }

    /// Records `entries`. The closure applies them and returns the store's revision.
    ///
    /// `is_sole_voter` promises that no client has seen the entries yet, which makes their time exact.
    pub fn apply<E>(
        &self,
        entries: &[Entry],
        is_sole_voter: bool,
        apply: impl FnOnce() -> Result<i64, E>,
    ) -> Result<(), E> {
        let _applying = self.applying.lock();
        let time = self.now();
        let revision = apply();
        let mut state = self.state.lock();
        let revision = revision.inspect_err(|_| state.is_anchored = false)?;
        let Some(first) = entries.first() else {
            return Ok(());
        };
        let previous = state.position.fingerprint_before(first.index);
        let end = state.position.after(entries, revision);
        state.position = end;
        state.is_anchored = end.index > self.initial.index && end.fingerprint != UNKNOWN;
        if state.is_anchored {
            let earliest_ms = match state.confirmed {
                Some(_) if is_sole_voter => time.wall_ms,
                Some(confirmed) if confirmed.clock_steps == time.clock_steps => confirmed.wall_ms,
                _ => 0,
            };
            let batch = Batch {
                applied_ms: time.wall_ms,
                earliest_ms,
                revision,
                entries: entries.to_vec(),
            };
            let had_room = state.queued_bytes < SEGMENT_BYTES;
            state.enqueue(Queued {
                batch,
                previous,
                end,
                time,
                bytes: entries.iter().map(memory_size).sum(),
            });
            if had_room
                && state.queued_bytes >= SEGMENT_BYTES
                && let Some(shipper) = self.shipper.get()
            {
                shipper.unpark();
            }
        }
        state.settle();
        Ok(())
    }

    /// Records that the closure replaces the state with a snapshot at `index`.
    pub fn install<E>(&self, index: u64, install: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let _applying = self.applying.lock();
        let result = install();
        let mut state = self.state.lock();
        state.position = Position {
            index,
            ..Position::default()
        };
        state.is_anchored = false;
        result
    }

    pub(super) fn now(&self) -> Timestamp {
        self.state.lock().detector.now(&*self.clock)
    }

    /// Records the result of a ReadIndex request that was made at `time`.
    pub(super) fn confirm(&self, index: u64, time: Timestamp) {
        let mut state = self.state.lock();
        state.pending.pop_back_if(|(pending, _)| *pending == index);
        state.pending.push_back((index, time));
        state.settle();
    }

    /// Whether the member has a quorum, but needs another request before its position can be identified.
    pub(super) fn needs_anchor(&self) -> bool {
        let state = self.state.lock();
        !state.is_anchored && (state.confirmed.is_some() || !state.pending.is_empty())
    }

    pub(super) fn first_confirmed(&self) -> Option<Confirmed> {
        self.state.lock().first_confirmed
    }

    pub(super) fn last_confirmed(&self) -> Option<Confirmed> {
        self.state.lock().confirmation()
    }

    /// Takes the queue, with the confirmation that holds once it is uploaded.
    pub(super) fn drain(&self) -> (VecDeque<Queued>, Option<Confirmed>) {
        let mut state = self.state.lock();
        state.queued_bytes = 0;
        (std::mem::take(&mut state.queue), state.confirmation())
    }

    /// Runs `capture` while no entry is being applied. Returns `None` if the position cannot be identified.
    pub(super) fn paused<T>(
        &self,
        capture: impl FnOnce() -> T,
    ) -> Option<(Position, Timestamp, T)> {
        let _applying = self.applying.lock();
        let position = self.state.lock().confirmation()?.position;
        Some((position, self.now(), capture()))
    }
}

impl State {
    fn enqueue(&mut self, mut new: Queued) {
        // The newest batch always stays: it proves which WAL entries before it are committed.
        if self.queued_bytes > QUEUE_BYTES
            && let Some(dropped) = self.queue.pop_back()
        {
            self.queued_bytes -= dropped.bytes;
        }
        self.queued_bytes += new.bytes;
        match self.queue.back_mut() {
            Some(last)
                if last.time == new.time
                    && last.end.fingerprint == new.previous
                    && last.bytes < SEGMENT_BYTES =>
            {
                last.batch.entries.append(&mut new.batch.entries);
                last.batch.revision = new.batch.revision;
                last.end = new.end;
                last.bytes += new.bytes;
            }
            _ => self.queue.push_back(new),
        }
    }

    fn settle(&mut self) {
        while let Some((_, time)) = self
            .pending
            .pop_front_if(|(index, _)| *index <= self.position.index)
        {
            if self
                .confirmed
                .is_none_or(|confirmed| confirmed.monotonic_ms <= time.monotonic_ms)
            {
                self.confirmed = Some(time);
            }
        }
        self.first_confirmed = self.first_confirmed.or_else(|| self.confirmation());
    }

    fn confirmation(&self) -> Option<Confirmed> {
        let time = self.confirmed.filter(|_| self.is_anchored)?;
        Some(Confirmed {
            position: self.position,
            time,
        })
    }
}

pub(super) fn memory_size(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.as_ref().map_or(0, bytes::Bytes::len)
}
