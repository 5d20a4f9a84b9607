//! The thread that writes the archive.
//!
//! # Failure model
//! What could not be written is tried again until it can; meanwhile entries wait in memory, and beyond a bound in the
//! member's log alone. When that has released them, too, a new database closes the gap: the moments in between cannot
//! be restored, all others can.
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use varve_backend::Export;
use varve_mvcc::Store;
use varve_proto::raftpb::Entry;
use varve_vfs::{DynFs, durable};

use super::chain::new_timeline;
use super::error::ArchiveError;
use super::format::Writer;
use super::missed;
use super::name::{Kind, Name};
use super::open::open;
use super::place::Place;
use super::tap::{Queue, Waiting};
use super::time::unix_ms;
use super::timeline::{Run, Timeline};
use crate::config::ArchiveConfig;
use crate::observe::metrics::Metrics;

/// In the member's directory: the name of its timeline.
const TIMELINE_FILE: &str = "archive";
/// Bytes of entries behind a database after which the next one is due, if that is not larger.
const BASE_AFTER_BYTES: u64 = 64 << 20;
/// Files of entries after which it is due: few bytes may take many files.
const BASE_AFTER_FILES: usize = 10_000;
/// How often an idle member says that nothing happened: a request to an object store costs money.
const IDLE_EVERY: Duration = Duration::from_mins(1);
/// How long a member that ends waits for the archive.
const LAST_WRITE: Duration = Duration::from_secs(5);

/// What the archive is made from, and where.
pub(crate) struct Setup {
    pub(crate) config: ArchiveConfig,
    pub(crate) fs: DynFs,
    /// `DATA_DIR/member`.
    pub(crate) member_dir: PathBuf,
    pub(crate) wal_dir: PathBuf,
    pub(crate) member_id: u64,
    pub(crate) store: Store,
    /// The newest entry that the member has applied.
    pub(crate) applied: Box<dyn Fn() -> u64 + Send>,
    pub(crate) metrics: Arc<Metrics>,
}

/// The running thread.
pub(crate) struct Archiver {
    queue: Arc<Queue>,
    ended: Receiver<()>,
}

impl Archiver {
    /// Starts it.
    ///
    /// # Errors
    /// The archive's store is not described well enough, or the system has no thread.
    pub(crate) fn start(setup: Setup, queue: Arc<Queue>) -> Result<Self, ArchiveError> {
        let (ending, ended) = channel();
        let theirs = Arc::clone(&queue);
        let worker = Worker::new(open(&setup.config.url)?, setup);
        std::thread::Builder::new()
            .name("archive".to_owned())
            .spawn(move || {
                worker.run(&theirs);
                // Nobody may wait any more.
                let _gone = ending.send(());
            })
            .map_err(|e| ArchiveError::Other(format!("failed to start the archive thread: {e}")))?;
        Ok(Self { queue, ended })
    }

    /// Has it write what the member has applied, and returns when it has. A place that hangs is not waited for long.
    pub(crate) fn stop(self) {
        self.queue.end();
        if self.ended.recv_timeout(LAST_WRITE).is_err() {
            tracing::warn!(
                "the latest writes were not archived: the archive destination is not responding"
            );
        }
    }
}

struct Worker {
    setup: Setup,
    place: Arc<dyn Place>,
    /// What is written to, once it could be reached.
    timeline: Option<Timeline>,
    /// The first entry that the archive lacks. `None`: it has nothing to build on.
    next: Option<u64>,
    /// Entries that are not written yet, and a revision that the store had reached before they were taken.
    held: Option<(Waiting, i64)>,
    base: Option<CopyUnderWay>,
    /// Bytes of the newest database, and of the entries since.
    base_bytes: u64,
    log_bytes: u64,
    log_files: usize,
    /// Copying the last one failed.
    needs_base: bool,
    /// The newest time in the archive: times never fall there, whatever the clock does.
    newest_ms: u64,
    /// What said last that nothing happened.
    idle: Option<Name>,
    is_failing: bool,
}

/// A database on its way.
struct CopyUnderWay {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<Option<u64>, ArchiveError>>>,
}

impl Drop for CopyUnderWay {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// A database as bytes.
struct Image(Box<dyn Export>);

impl Read for Image {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf).map_err(io::Error::other)
    }
}

impl Worker {
    fn new(place: Arc<dyn Place>, setup: Setup) -> Self {
        Self {
            setup,
            place,
            timeline: None,
            next: None,
            held: None,
            base: None,
            base_bytes: 0,
            log_bytes: 0,
            log_files: 0,
            needs_base: false,
            newest_ms: 0,
            idle: None,
            is_failing: false,
        }
    }

    fn run(mut self, queue: &Queue) {
        // Half for waiting, half for writing.
        let pause = self.setup.config.lag / 2;
        loop {
            // More entries are no reason to try again what has just failed.
            let is_ending = if self.is_failing {
                queue.pause(pause)
            } else {
                queue.wait(pause)
            };
            let outcome = self.write(queue, is_ending);
            self.report(outcome);
            if is_ending {
                return;
            }
        }
    }

    fn report(&mut self, outcome: Result<(), ArchiveError>) {
        let metrics = &self.setup.metrics;
        match outcome {
            Ok(()) => {
                metrics.archive_written();
                if std::mem::take(&mut self.is_failing) {
                    tracing::info!("archiving resumed");
                }
            }
            Err(error) => {
                metrics.archive_failed();
                if !std::mem::replace(&mut self.is_failing, true) {
                    tracing::error!(
                        %error,
                        "failed to write to the archive; the member stays available and will retry"
                    );
                }
            }
        }
    }

    /// Writes everything that was applied.
    fn write(&mut self, queue: &Queue, is_ending: bool) -> Result<(), ArchiveError> {
        let timeline = self.open()?;
        self.look_after_base(&timeline)?;
        if self.next.is_none() {
            self.begin_base(&timeline)?;
        }
        let mut has_taken = false;
        loop {
            if self.held.is_none() {
                // What came meanwhile waits for the next round, or a busy member would write small files without end.
                if std::mem::replace(&mut has_taken, true) && !is_ending {
                    break;
                }
                let revision = self.setup.store.revision();
                let now_ms = unix_ms();
                let taken = queue.take();
                if taken.entries.is_empty() {
                    self.say_idle(&timeline, revision, now_ms, is_ending)?;
                    break;
                }
                self.held = Some((taken, revision));
            }
            // It stays when this fails.
            if let Some((waiting, revision)) = self.held.take() {
                let written = self.write_entries(&timeline, &waiting, revision);
                if written.is_err() {
                    self.held = Some((waiting, revision));
                }
                written?;
            }
        }
        let is_due = self.log_bytes > BASE_AFTER_BYTES.max(self.base_bytes)
            || self.log_files > BASE_AFTER_FILES;
        if self.base.is_none() && (is_due || self.needs_base) {
            self.begin_base(&timeline)?;
        }
        Ok(())
    }

    /// Notes that up to a time nothing followed on the last entry: a moment without writes can be restored, too.
    fn say_idle(
        &mut self,
        timeline: &Timeline,
        revision: i64,
        now_ms: u64,
        is_ending: bool,
    ) -> Result<(), ArchiveError> {
        let since = Duration::from_millis(now_ms.saturating_sub(self.newest_ms));
        let is_due = is_ending || since >= IDLE_EVERY.max(self.setup.config.lag);
        let last = self.next.unwrap_or_default().saturating_sub(1);
        // After a restart the log may have more than what came by.
        if !is_due || (self.setup.applied)() != last {
            return Ok(());
        }
        self.newest_ms = self.newest_ms.max(now_ms);
        let name = Name {
            kind: Kind::Idle,
            first: last,
            last,
            revision,
            time_ms: self.newest_ms,
        };
        timeline.put(name, &[])?;
        match self.idle.replace(name) {
            Some(before) if before != name => timeline.remove(before),
            _ => Ok(()),
        }
    }

    /// Finds out where the archive ends, or begins one.
    fn open(&mut self) -> Result<Timeline, ArchiveError> {
        if let Some(timeline) = &self.timeline {
            return Ok(timeline.clone());
        }
        let fs = &self.setup.fs;
        let note = self.setup.member_dir.join(TIMELINE_FILE);
        let name = match fs.read(&note) {
            Ok(text) => String::from_utf8_lossy(&text).trim().to_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                new_timeline(unix_ms(), self.setup.member_id)
            }
            Err(error) => return Err(ArchiveError::io("read", &note)(error)),
        };
        self.place.make_timeline(&name)?;
        durable::write_file(&**fs, &note, name.as_bytes(), 0o600)
            .map_err(ArchiveError::io("write", &note))?;
        let place = Arc::clone(&self.place);
        let timeline = Timeline { place, name };
        let pieces = timeline.list()?;
        let names = || pieces.iter().map(|piece| piece.name);
        let newest = names().rfind(|name| name.kind == Kind::Base);
        // A gap is closed by a new database.
        let run = newest.map(|base| Run::behind(&pieces, base));
        if let Some(run) = run.filter(|run| !run.is_cut) {
            self.next = Some(run.next);
            self.log_files = run.files.len();
        }
        self.newest_ms = names().map(|name| name.time_ms).max().unwrap_or(0);
        self.idle = names().rfind(|name| name.kind == Kind::Idle);
        tracing::info!(
            to = %self.place.location(&timeline.name).display(),
            next_index = self.next,
            "archiving started"
        );
        self.timeline = Some(timeline.clone());
        Ok(timeline)
    }

    /// Writes entries, after those that are missing before them.
    fn write_entries(
        &mut self,
        timeline: &Timeline,
        waiting: &Waiting,
        revision: i64,
    ) -> Result<(), ArchiveError> {
        let known = |next: u64| waiting.entries.partition_point(|entry| entry.index < next);
        let mut from = known(self.next.unwrap_or_default());
        let Some(first) = waiting.entries.get(from) else {
            return Ok(());
        };
        let next = self.next.unwrap_or(first.index);
        if next < first.index {
            let (fs, wal) = (self.setup.fs.clone(), self.setup.wal_dir.clone());
            let time_ms = waiting.marks.first().map_or(0, |mark| mark.1);
            let complete = missed::read(&fs, &wal, next, first, &mut |entries| {
                self.put(timeline, &[(time_ms, entries)], revision)
            })?;
            if !complete {
                tracing::warn!(
                    first_missing = self.next,
                    last_missing = first.index - 1,
                    "WAL entries were purged before they were archived; point-in-time recovery has a gap"
                );
                self.base = None;
                self.next = None;
                self.begin_base(timeline)?;
            }
            from = known(self.next.unwrap_or_default());
        }
        let mut frames = Vec::with_capacity(waiting.marks.len());
        for (end, time_ms) in &waiting.marks {
            if let Some(entries) = waiting.entries.get(from..*end).filter(|e| !e.is_empty()) {
                frames.push((*time_ms, entries));
                from = *end;
            }
        }
        self.put(timeline, &frames, revision)
    }

    /// Writes a file of entries, which follow on what the archive has.
    fn put(
        &mut self,
        timeline: &Timeline,
        frames: &[(u64, &[Entry])],
        revision: i64,
    ) -> Result<(), ArchiveError> {
        let first = frames.first().and_then(|(_, entries)| entries.first());
        let last = frames.last().and_then(|(_, entries)| entries.last());
        let (Some(first), Some(last)) = (first, last) else {
            return Ok(());
        };
        let mut writer = Writer::new();
        let mut newest_ms = self.newest_ms;
        for (time_ms, entries) in frames {
            newest_ms = newest_ms.max(*time_ms);
            let written = writer.frame(newest_ms, entries);
            written.map_err(|error| ArchiveError::Other(error.to_string()))?;
        }
        let name = Name {
            kind: Kind::Log,
            first: first.index,
            last: last.index,
            revision,
            time_ms: newest_ms,
        };
        let bytes = writer.finish();
        timeline.put(name, &bytes)?;
        self.newest_ms = newest_ms;
        self.next = Some(last.index + 1);
        self.log_bytes += bytes.len() as u64;
        self.log_files += 1;
        Ok(())
    }

    /// Has another thread copy the database as it is now. Entries go on being written meanwhile.
    fn begin_base(&mut self, timeline: &Timeline) -> Result<(), ArchiveError> {
        let member = |error: &dyn std::fmt::Display| ArchiveError::Other(error.to_string());
        let export = self.setup.store.export().map_err(|e| member(&e))?;
        let last = export.consistent_index.unwrap_or_default();
        self.newest_ms = self.newest_ms.max(unix_ms());
        let name = Name {
            kind: Kind::Base,
            first: 0,
            last,
            revision: export.revision,
            time_ms: self.newest_ms,
        };
        let timeline = timeline.clone();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::Builder::new()
            .name("archive-base".to_owned())
            .spawn(move || timeline.put_database(name, &mut Image(export.image), &stopped))
            .map_err(|e| member(&e))?;
        self.base = Some(CopyUnderWay {
            stop,
            thread: Some(thread),
        });
        self.needs_base = false;
        self.next.get_or_insert(last + 1);
        self.log_bytes = 0;
        self.log_files = 0;
        Ok(())
    }

    /// Takes note of a database that was copied, and removes what it makes superfluous.
    fn look_after_base(&mut self, timeline: &Timeline) -> Result<(), ArchiveError> {
        let Some(copy) = &mut self.base else {
            return Ok(());
        };
        let Some(thread) = copy.thread.take_if(|thread| thread.is_finished()) else {
            return Ok(());
        };
        self.base = None;
        let copied = thread.join().unwrap_or_else(|_| {
            Err(ArchiveError::Other(
                "the base snapshot thread panicked".to_owned(),
            ))
        });
        match copied {
            Ok(bytes) => self.base_bytes = bytes.unwrap_or_default(),
            Err(error) => {
                self.needs_base = true;
                return Err(error);
            }
        }
        let config = &self.setup.config;
        let keep = u64::try_from(config.keep.as_millis()).unwrap_or(u64::MAX);
        let removed = timeline.prune(unix_ms().saturating_sub(keep), config.max_bytes)?;
        if removed > 0 {
            tracing::info!(removed, "pruned old archive files");
        }
        Ok(())
    }
}
