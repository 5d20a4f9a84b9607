//! Notes every second which revision the store has ([`Times`]), also in `member/times`, so that a restart forgets nothing.
//!
//! The file has a line for each sample, milliseconds since 1970 and a revision, and an empty line for each start. It is not
//! synced: what a crash of the machine takes is asked for less exactly.
//!
//! [`Times`]: crate::member::times::Times
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};
use varve_archive::unix_ms;
use varve_vfs::{File, Fs as _, OpenOptions, RealFs, durable};

use crate::member::core::Core;
use crate::member::times::Sample;

const INTERVAL: Duration = Duration::from_secs(1);
/// In the member's directory.
const NAME: &str = "member/times";

/// The duty.
pub(crate) async fn run(core: Arc<Core>) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut file = None;
    loop {
        ticks.tick().await;
        let (theirs, mut open) = (Arc::clone(&core), file.take());
        // Disks keep no worker waiting.
        let noted = spawn_blocking(move || note(&theirs, &mut open).map(|()| open));
        match noted.await {
            Ok(Ok(open)) => file = open,
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to write {NAME}; revision timestamps are kept in memory only");
                break;
            }
            // The runtime ends.
            Err(_) => return,
        }
    }
    loop {
        ticks.tick().await;
        core.times().note(unix_ms(), core.store().revision());
        drop(core.times().thin());
    }
}

/// The file, open for more lines, and its length.
type Open = (Box<dyn File>, u64);

fn note(core: &Core, file: &mut Option<Open>) -> io::Result<()> {
    let (times, path) = (core.times(), core.config().data_dir.join(NAME));
    let revision = core.store().revision();
    let Some((open, at)) = file else {
        let mut samples = read(&path, revision)?;
        if samples.last().is_none_or(|last| last.revision < revision) {
            samples.push(Sample {
                time_ms: unix_ms(),
                revision,
                is_start: true,
            });
        }
        *file = Some(rewrite(&path, &samples)?);
        times.load(samples);
        return Ok(());
    };
    if let Some(sample) = times.note(unix_ms(), revision) {
        let line = lines(&[sample]);
        open.write_all_at(line.as_bytes(), *at)?;
        *at += line.len() as u64;
    }
    if let Some(samples) = times.thin() {
        *file = Some(rewrite(&path, &samples)?);
    }
    Ok(())
}

fn rewrite(path: &Path, samples: &[Sample]) -> io::Result<Open> {
    let text = lines(samples);
    durable::write_file(&RealFs, path, text.as_bytes(), 0o600)?;
    let file = RealFs.open(path, OpenOptions::read_write())?;
    Ok((file, text.len() as u64))
}

fn lines(samples: &[Sample]) -> String {
    let mut text = String::new();
    for sample in samples {
        if sample.is_start {
            text.push('\n');
        }
        writeln!(text, "{} {}", sample.time_ms, sample.revision)
            .expect("a String takes everything");
    }
    text
}

/// What an earlier run has noted of revisions up to this one. A line that is none ends it.
fn read(path: &Path, newest: i64) -> io::Result<Vec<Sample>> {
    let text = match RealFs.read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    Ok(parse(&String::from_utf8_lossy(&text), newest))
}

fn parse(text: &str, newest: i64) -> Vec<Sample> {
    let mut samples: Vec<Sample> = Vec::new();
    let mut is_start = false;
    // The last line may be torn.
    for line in text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'))
    {
        if line.is_empty() {
            is_start = true;
            continue;
        }
        let numbers = line.split_once(' ');
        let sample = numbers.and_then(|(time_ms, revision)| {
            Some(Sample {
                time_ms: time_ms.parse().ok()?,
                revision: revision.parse().ok()?,
                is_start: std::mem::take(&mut is_start),
            })
        });
        let last = samples
            .last()
            .map_or((0, 0), |last| (last.time_ms, last.revision));
        let follows = |sample: &Sample| {
            sample.time_ms >= last.0 && (last.1 + 1..=newest).contains(&sample.revision)
        };
        match sample.filter(follows) {
            Some(sample) => samples.push(sample),
            None => break,
        }
    }
    samples
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_noted_is_read_again_up_to_what_is_no_line() {
        let sample = |time_ms, revision, is_start| Sample {
            time_ms,
            revision,
            is_start,
        };
        let samples = [
            sample(1000, 1, true),
            sample(2000, 7, false),
            sample(9000, 8, true),
        ];
        let text = lines(&samples);
        assert_eq!(text, "\n1000 1\n2000 7\n\n9000 8\n");
        assert_eq!(parse(&text, 8), samples);
        assert_eq!(parse(&text, 7), samples[..2]);
        for more in ["99", "9000 9 9\n", "x\n", "8999 9\n", "9001 8\n"] {
            assert_eq!(parse(&format!("{text}{more}"), 99), samples, "{more}");
        }
    }
}
