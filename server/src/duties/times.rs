//! Samples the cluster's revision every second ([`Times`]), and stores the samples in `member/times`.
//!
//! Each line is `TIME REVISION AFTER`, the fields of a [`Sample`]. Older releases omit `AFTER`. An empty line marks a
//! gap. The file is not synced, so a crash of the machine widens the gap before the next start.
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval};
use varve_proto::rpc::Status;
use varve_vfs::{File, Fs, OpenOptions, durable};

use crate::member::core::Core;
use crate::member::reads::read_index;
use crate::member::times::{Sample, Times};
use crate::runtime::{spawn_blocking, unix_ms};

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed write. The samples stay in memory meanwhile.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Loads the samples and returns the background task. Call it before serving clients, so that a sample precedes every
/// audit record.
pub(crate) fn run(core: Arc<Core>) -> impl Future<Output = ()> {
    let revision = core.store().revision();
    let stored = read(&**core.files().0, &core.files().1.times(), revision);
    // An unreadable file is not replaced, because a later start may be able to read its samples.
    let is_usable = stored.is_ok();
    report(&core, stored.as_ref().err());
    core.times().load(stored.unwrap_or_default());
    let now_ms = unix_ms();
    let is_current = core.node().published().reads_are_linearizable();
    core.times()
        .record(is_current.then_some(now_ms), now_ms, revision);
    sample(core, is_usable)
}

async fn sample(core: Arc<Core>, has_file: bool) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut file, mut retry_at) = (None, Instant::now());
    loop {
        ticks.tick().await;
        let read_ms = unix_ms();
        if catch_up(&core).await.is_err() {
            continue;
        }
        let revision = core.store().revision();
        let sample = core.times().record(Some(read_ms), unix_ms(), revision);
        if core.times().thin() {
            file = None;
        }
        if !has_file || Instant::now() < retry_at || (sample.is_none() && file.is_some()) {
            continue;
        }
        let (member, open) = (Arc::clone(&core), file.take());
        let stored = spawn_blocking(move || match open {
            Some(open) => append(open, sample.as_slice()),
            None => rewrite(
                &**member.files().0,
                &member.files().1.times(),
                member.times(),
            ),
        });
        // The task fails only when the runtime shuts down.
        let Ok(stored) = stored.await else { return };
        report(&core, stored.as_ref().err());
        match stored {
            Ok(open) => file = Some(open),
            Err(_) => retry_at = Instant::now() + RETRY_AFTER,
        }
    }
}

/// A linearizable read that waits out an outage, and does not count in the metrics of client reads.
async fn catch_up(core: &Core) -> Result<(), Status> {
    if core.node().published().reads_are_linearizable() {
        return Ok(());
    }
    core.wait_applied(read_index(core.node()).await?).await
}

fn report(core: &Core, error: Option<&io::Error>) {
    core.metrics().faults().set_derived_file("times", error);
}

/// The file and its length.
type Open = (Box<dyn File>, u64);

fn append((file, len): Open, samples: &[Sample]) -> io::Result<Open> {
    let text = lines(samples);
    file.write_all_at(text.as_bytes(), len)?;
    Ok((file, len + text.len() as u64))
}

fn rewrite(fs: &dyn Fs, path: &Path, times: &Times) -> io::Result<Open> {
    let text = lines(&times.samples());
    durable::write_file(fs, path, text.as_bytes(), 0o600)?;
    let file = fs.open(path, OpenOptions::read_write())?;
    Ok((file, text.len() as u64))
}

fn lines(samples: &[Sample]) -> String {
    let mut text = String::new();
    for sample in samples {
        if sample.follows_gap {
            text.push('\n');
        }
        let _infallible = writeln!(
            text,
            "{} {} {}",
            sample.time_ms, sample.revision, sample.after_ms
        );
    }
    text
}

/// The stored samples up to the revision `newest` or the first invalid line.
fn read(fs: &dyn Fs, path: &Path, newest: i64) -> io::Result<Vec<Sample>> {
    let text = match fs.read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    Ok(parse(&String::from_utf8_lossy(&text), newest))
}

fn parse(text: &str, newest: i64) -> Vec<Sample> {
    let mut samples: Vec<Sample> = Vec::new();
    let mut follows_gap = false;
    // The last line may be torn.
    for line in text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'))
    {
        if line.is_empty() {
            follows_gap = true;
            continue;
        }
        let last = samples
            .last()
            .map_or((0, 0), |last| (last.time_ms, last.revision));
        let mut fields = line.splitn(3, ' ');
        let sample = fields.next().and_then(|time_ms| {
            Some(Sample {
                time_ms: time_ms.parse().ok()?,
                revision: fields.next()?.parse().ok()?,
                after_ms: fields.next().map_or(Ok(last.0), str::parse).ok()?,
                follows_gap: std::mem::take(&mut follows_gap),
            })
        });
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
    fn both_line_formats_are_read_up_to_an_invalid_line() {
        let samples = parse("\n1000 1\n2000 7\n\n9000 8 5000\n", 8);
        let text = lines(&samples);
        assert_eq!(text, "\n1000 1 0\n2000 7 1000\n\n9000 8 5000\n");
        assert_eq!(parse(&text, 7), samples[..2]);
        for more in ["", "99", "9000 9 9 9\n", "x\n", "8999 9\n", "9001 8\n"] {
            assert_eq!(parse(&format!("{text}{more}"), 99), samples, "{more}");
        }
    }
}
