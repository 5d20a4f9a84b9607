//! `--audit-log`: one JSON line for each request that changes something.
//!
//! A request formats its record while its data is in the CPU cache, and appends the text to a bounded queue. A dedicated
//! thread writes the text, so a slow disk drops records and never delays a client.
//!
//! Records that need no permission get a bounded share of the log. The excess goes to a second log with its own queue
//! and rotation, so that a rejected client cannot displace the records of changes.
mod record;
mod search;

use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use varve_telemetry::logging::{LogRotation, RotatingFile};

use super::metrics::AuditMetrics;
pub(crate) use record::{Outcome, Record, Subject, is_audited};
pub(crate) use search::search;

/// The text that may wait for the writer.
const MAX_QUEUED_BYTES: usize = 32 << 20;
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
/// Files are rotated between writes of about this size.
const WRITE_BYTES: usize = 32 << 10;
/// How long a shutdown waits for the last records.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Records that need no permission may use one byte for this many bytes of other records.
const SHARE_DIVISOR: usize = 4;
/// The most that they may use at once.
const MAX_BURST_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct AuditLog {
    queue: Mutex<Queue>,
    changed: Condvar,
    max_queued_bytes: usize,
    metrics: AuditMetrics,
    overflow: Option<Overflow>,
}

#[derive(Debug)]
struct Overflow {
    log: Arc<AuditLog>,
    /// The excess that the main log accepts.
    burst_bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    batches: Vec<Batch>,
    bytes: usize,
    /// The bytes by which the records that need no permission exceed their share.
    excess_bytes: usize,
    timestamp: record::Timestamp,
    /// Records that were dropped since the writer last looked.
    dropped: u64,
    is_closing: bool,
    is_closed: bool,
}

/// The lines of one write.
#[derive(Debug)]
struct Batch {
    text: Vec<u8>,
    records: u64,
}

impl AuditLog {
    pub(crate) fn open(
        path: &Path,
        max_bytes: u64,
        max_files: usize,
        metrics: AuditMetrics,
    ) -> io::Result<Arc<Self>> {
        let mut rotation = LogRotation::default();
        (rotation.max_bytes, rotation.max_backups) = (max_bytes, max_files);
        let file = RotatingFile::open(path, rotation)?;
        // A pipe or a terminal has no older records to protect.
        let overflow = if path.is_file() {
            rotation.max_backups = 1;
            let output = LazyFile {
                path: path.with_added_extension("overflow"),
                rotation,
                file: None,
            };
            let is_torn = has_torn_line(&output.path).unwrap_or(false);
            let file_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
            Some(Overflow {
                log: Self::start(output, is_torn, MAX_BURST_BYTES, metrics.clone(), None)?,
                burst_bytes: MAX_BURST_BYTES.min(file_bytes / SHARE_DIVISOR),
            })
        } else {
            None
        };
        Self::start(
            file,
            has_torn_line(path)?,
            MAX_QUEUED_BYTES,
            metrics,
            overflow,
        )
    }

    fn start(
        output: impl Write + Send + 'static,
        is_torn: bool,
        max_queued_bytes: usize,
        metrics: AuditMetrics,
        overflow: Option<Overflow>,
    ) -> io::Result<Arc<Self>> {
        let log = Arc::new(Self {
            queue: Mutex::default(),
            changed: Condvar::new(),
            max_queued_bytes,
            metrics,
            overflow,
        });
        let writer = Writer {
            log: Arc::clone(&log),
            output,
            is_torn,
            lost: 0,
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || writer.run())?;
        Ok(log)
    }

    pub(crate) fn record(&self, time_ms: u64, record: &Record<'_>) {
        let fields = record.fields();
        let queue = &mut *self.queue.lock();
        if let Some(Overflow { log, burst_bytes }) = &self.overflow {
            if !record.needs_no_permission() {
                queue.excess_bytes = queue
                    .excess_bytes
                    .saturating_sub(fields.len() / SHARE_DIVISOR);
            } else if queue.excess_bytes + fields.len() <= *burst_bytes {
                queue.excess_bytes += fields.len();
            } else {
                return log.push(&mut log.queue.lock(), time_ms, &fields);
            }
        }
        self.push(queue, time_ms, &fields);
    }

    fn push(&self, queue: &mut Queue, time_ms: u64, fields: &[u8]) {
        if queue.bytes > self.max_queued_bytes || queue.is_closed {
            queue.dropped += 1;
            return self.metrics.dropped.inc();
        }
        let start = queue.timestamp.line_start(time_ms);
        let len = start.len() + fields.len();
        queue.bytes += len;
        match queue.batches.last_mut() {
            Some(batch) if batch.text.len() + len <= WRITE_BYTES => {
                batch.text.extend_from_slice(start);
                batch.text.extend_from_slice(fields);
                batch.records += 1;
            }
            _ => {
                let mut text = Vec::with_capacity(WRITE_BYTES.max(len));
                text.extend_from_slice(start);
                text.extend_from_slice(fields);
                queue.batches.push(Batch { text, records: 1 });
                if queue.batches.len() == 1 || self.is_filling_up(queue) {
                    self.changed.notify_all();
                }
            }
        }
    }

    /// Whether the writer should not wait for the flush interval.
    fn is_filling_up(&self, queue: &Queue) -> bool {
        queue.bytes > self.max_queued_bytes / 4
    }

    /// Writes the queued records and ends the writer.
    pub(crate) fn close(&self) {
        if let Some(overflow) = &self.overflow {
            overflow.log.close();
        }
        let mut queue = self.queue.lock();
        queue.is_closing = true;
        self.changed.notify_all();
        self.changed
            .wait_while_for(&mut queue, |queue| !queue.is_closed, CLOSE_TIMEOUT);
    }
}

/// Whether a crash left the last line incomplete.
fn has_torn_line(path: &Path) -> io::Result<bool> {
    let Some(end) = std::fs::metadata(path)?.len().checked_sub(1) else {
        return Ok(false);
    };
    let mut last = [0];
    std::fs::File::open(path)?.read_exact_at(&mut last, end)?;
    Ok(last != *b"\n")
}

/// A rotating file that is created by the first write.
struct LazyFile {
    path: PathBuf,
    rotation: LogRotation,
    file: Option<RotatingFile>,
}

impl Write for LazyFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.file {
            Some(file) => file.write(bytes),
            none => none
                .insert(RotatingFile::open(&self.path, self.rotation)?)
                .write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }
}

struct Writer<W> {
    log: Arc<AuditLog>,
    output: W,
    is_torn: bool,
    /// Dropped records that the file does not mention yet.
    lost: u64,
}

impl<W: Write> Writer<W> {
    fn run(mut self) {
        loop {
            let log = &self.log;
            let mut queue = log.queue.lock();
            log.changed.wait_while(&mut queue, |queue| {
                queue.batches.is_empty() && !queue.is_closing
            });
            let can_wait = |queue: &mut Queue| !log.is_filling_up(queue) && !queue.is_closing;
            log.changed
                .wait_while_for(&mut queue, can_wait, FLUSH_INTERVAL);
            let mut batches = std::mem::take(&mut queue.batches);
            let Some(last) = batches.pop() else {
                queue.is_closed = true;
                log.changed.notify_all();
                return;
            };
            queue.bytes = 0;
            let dropped = std::mem::take(&mut queue.dropped);
            drop(queue);

            for batch in batches {
                self.write(batch);
            }
            self.lost += dropped;
            self.write(last);
        }
    }

    fn write(&mut self, Batch { mut text, records }: Batch) {
        if self.lost > 0 {
            record::push_dropped(&mut text, self.lost);
        }
        if self.is_torn {
            text.insert(0, b'\n');
        }
        match self.output.write_all(&text) {
            Ok(()) => {
                self.log.metrics.records.inc_by(records);
                (self.is_torn, self.lost) = (false, 0);
            }
            Err(error) => {
                if self.lost == 0 {
                    tracing::warn!(%error, "failed to write the audit log; dropping records");
                }
                self.log.metrics.dropped.inc_by(records);
                (self.is_torn, self.lost) = (true, self.lost + records);
            }
        }
    }
}

#[cfg(test)]
mod tests;
