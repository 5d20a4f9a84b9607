//! `--audit-log`: one JSON line for each request that changes something.
//!
//! A request only appends its record to a bounded queue. A dedicated thread formats and writes the records, so a slow
//! disk drops records and never delays a client.
mod record;
mod search;

use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use varve_telemetry::logging::{LogRotation, RotatingFile};

use super::metrics::AuditMetrics;
pub(crate) use record::{Outcome, Record, Subject, is_audited};
pub(crate) use search::search;

/// The memory of the records that wait for the writer, including the requests that they refer to.
const MAX_QUEUED_BYTES: usize = 32 << 20;
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);
/// Files are rotated between writes of about this size.
const WRITE_BYTES: usize = 32 << 10;
/// How long a shutdown waits for the last records.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct AuditLog {
    queue: Mutex<Queue>,
    changed: Condvar,
    metrics: AuditMetrics,
}

#[derive(Debug, Default)]
struct Queue {
    records: Vec<Record>,
    bytes: usize,
    /// Records that were dropped since the writer last looked.
    dropped: u64,
    is_closing: bool,
    is_closed: bool,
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
        Self::start(file, has_torn_line(path)?, metrics)
    }

    fn start(
        output: impl Write + Send + 'static,
        is_torn: bool,
        metrics: AuditMetrics,
    ) -> io::Result<Arc<Self>> {
        let log = Arc::new(Self {
            queue: Mutex::default(),
            changed: Condvar::new(),
            metrics,
        });
        let writer = Writer {
            log: Arc::clone(&log),
            output,
            lines: record::Lines::default(),
            is_torn,
            lost: 0,
        };
        std::thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || writer.run())?;
        Ok(log)
    }

    pub(crate) fn record(&self, record: Record) {
        let mut queue = self.queue.lock();
        if queue.bytes > MAX_QUEUED_BYTES || queue.is_closed {
            queue.dropped += 1;
            return self.metrics.dropped.inc();
        }
        queue.bytes += record.memory_bytes();
        queue.records.push(record);
        if queue.records.len() == 1 || queue.bytes > MAX_QUEUED_BYTES / 4 {
            self.changed.notify_all();
        }
    }

    /// Writes the queued records and ends the writer.
    pub(crate) fn close(&self) {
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

struct Writer<W> {
    log: Arc<AuditLog>,
    output: W,
    lines: record::Lines,
    is_torn: bool,
    /// Dropped records that the file does not mention yet.
    lost: u64,
}

impl<W: Write> Writer<W> {
    fn run(mut self) {
        let mut records = Vec::new();
        loop {
            let mut queue = self.log.queue.lock();
            self.log.changed.wait_while(&mut queue, |queue| {
                queue.records.is_empty() && !queue.is_closing
            });
            let is_small =
                |queue: &mut Queue| queue.bytes <= MAX_QUEUED_BYTES / 4 && !queue.is_closing;
            self.log
                .changed
                .wait_while_for(&mut queue, is_small, FLUSH_INTERVAL);
            if queue.records.is_empty() {
                queue.is_closed = true;
                self.log.changed.notify_all();
                return;
            }
            std::mem::swap(&mut queue.records, &mut records);
            queue.bytes = 0;
            let dropped = std::mem::take(&mut queue.dropped);
            drop(queue);

            let mut count = 0;
            for record in &records {
                self.lines.push(record);
                count += 1;
                if self.lines.text.len() >= WRITE_BYTES {
                    self.write(std::mem::take(&mut count));
                }
            }
            records.clear();
            self.lost += dropped;
            self.write(count);
        }
    }

    /// Writes the formatted lines, which hold `count` records.
    fn write(&mut self, count: u64) {
        if self.lost > 0 {
            self.lines.push_dropped(self.lost);
        }
        if self.is_torn {
            self.lines.text.insert(0, b'\n');
        }
        match self.output.write_all(&self.lines.text) {
            Ok(()) => {
                self.log.metrics.records.inc_by(count);
                (self.is_torn, self.lost) = (false, 0);
            }
            Err(error) => {
                if self.lost == 0 {
                    tracing::warn!(%error, "failed to write the audit log; dropping records");
                }
                self.log.metrics.dropped.inc_by(count);
                (self.is_torn, self.lost) = (true, self.lost + count);
            }
        }
        self.lines.text.clear();
    }
}

#[cfg(test)]
mod tests;
