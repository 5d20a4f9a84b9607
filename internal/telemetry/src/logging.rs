//! Log lines in the shapes operators of etcd know: zap's JSON and console encodings, and plain text for a terminal.
//!
//! Every crate logs through `tracing`; this layer turns an event into one line on the thread that
//! logs and hands it to a writer thread, so that a slow disk or terminal blocks no caller.
//!
//! # Invariants
//! 1. Lines of one thread keep their order.
//! 2. Logging never waits: a full queue drops the line, and the next line that fits says how many.
//! 3. Dropping [`LogGuard`] returns only after everything accepted was written.

mod format;
mod journal;
mod options;
mod plain;
mod rotation;
mod rotation_config;
mod timestamp;
mod writer;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::time::SystemTime;

use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt as _};

use journal::Journal;
pub use options::{LogFormat, LogLevel, LogOutput};
pub use rotation::RotatingFile;
pub use rotation_config::LogRotation;
pub use writer::LogGuard;
use writer::Queue;

/// Target of events that end the process; they carry level `fatal`.
pub const FATAL: &str = "fatal";

/// Installs the global logger. `rotation` applies to file outputs.
///
/// # Errors
/// A log file cannot be opened, or logging was started before.
pub fn init(
    level: LogLevel,
    format: LogFormat,
    outputs: &[LogOutput],
    rotation: Option<LogRotation>,
) -> io::Result<LogGuard> {
    let outputs = outputs
        .iter()
        .map(|output| open(output, rotation))
        .collect::<io::Result<Vec<_>>>()?;
    let (queue, guard) = writer::spawn(outputs)?;
    let layer = LogLayer {
        queue,
        level,
        format,
    };
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer))
        .map_err(io::Error::other)?;
    Ok(guard)
}

fn open(output: &LogOutput, rotation: Option<LogRotation>) -> io::Result<Box<dyn Write + Send>> {
    Ok(match output {
        LogOutput::Stderr => Box::new(io::stderr()),
        LogOutput::Stdout => Box::new(io::stdout()),
        LogOutput::Journal => Box::new(Journal::connect(Path::new(journal::SOCKET))?),
        LogOutput::File(path) => {
            let failed = |e: io::Error| {
                let text = format!("failed to open log file {}: {e}", path.display());
                io::Error::new(e.kind(), text)
            };
            if let Some(rotation) = rotation {
                return Ok(Box::new(
                    RotatingFile::open(path, rotation).map_err(failed)?,
                ));
            }
            let mut options = OpenOptions::new();
            Box::new(
                options
                    .append(true)
                    .create(true)
                    .open(path)
                    .map_err(failed)?,
            )
        }
    })
}

/// The line that `main` prints where logging does not run yet: same shape, level fatal.
pub fn fatal_line(message: &str, error: &str) -> String {
    fatal_line_as(LogFormat::Json, message, error)
}

/// Like [`fatal_line`], in any format.
pub fn fatal_line_as(format: LogFormat, message: &str, error: &str) -> String {
    let mut line = format::Line::new(format, "fatal", SystemTime::now());
    line.message(message);
    line.text("error", error);
    String::from_utf8_lossy(&line.finish(file!(), line!())).into_owned()
}

struct LogLayer {
    queue: Queue,
    level: LogLevel,
    format: LogFormat,
}

impl LogLayer {
    fn wants(&self, metadata: &Metadata<'_>) -> bool {
        if metadata.target() == FATAL
            || self.format == LogFormat::Plain && metadata.fields().field("on_terminal").is_some()
        {
            return true;
        }
        let least = match self.level {
            LogLevel::Debug => Level::DEBUG,
            LogLevel::Info => Level::INFO,
            LogLevel::Warn => Level::WARN,
            LogLevel::Error => Level::ERROR,
            LogLevel::Fatal => return false,
        };
        // Of other people's crates only what went wrong: their debugging is not about the store.
        let ours = metadata.target().starts_with("varve");
        *metadata.level() <= if ours { least } else { least.min(Level::WARN) }
    }
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.is_event() && self.wants(metadata)
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let level = match *metadata.level() {
            _ if metadata.target() == FATAL => "fatal",
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            _ => "debug",
        };
        let mut line = format::Line::new(self.format, level, SystemTime::now());
        event.record(&mut line);
        let file = metadata.file().unwrap_or("unknown");
        self.queue
            .push(line.finish(file, metadata.line().unwrap_or(0)));
    }
}

#[cfg(test)]
mod tests;
