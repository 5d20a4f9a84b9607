//! A database on a simulated disk with a manual clock.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_mvcc::{Db, DbOptions, EngineKind, Event, ManualClock, Result, Watcher};
use varve_vfs::{Latency, SimFs};

pub(super) const ENGINES: [EngineKind; 2] = [EngineKind::Btree, EngineKind::Lsm];
pub(super) const PATH: &str = "/data/app";

pub(super) struct Fixture {
    pub disk: SimFs,
    pub clock: Arc<ManualClock>,
    pub engine: EngineKind,
}

impl Fixture {
    pub(super) fn new(engine: EngineKind) -> Self {
        Self {
            disk: SimFs::new(),
            clock: Arc::default(),
            engine,
        }
    }

    pub(super) fn options(&self) -> DbOptions {
        Db::options()
            .engine(self.engine)
            .file_system(self.disk.shared())
            .clock(self.clock.clone())
    }

    pub(super) fn open(&self) -> Db {
        self.options().open(PATH).unwrap()
    }

    /// Blocks the next disk operation. The receiver reports that it began, and dropping the sender resumes it.
    pub(super) fn stall_disk(&self) -> (Receiver<()>, Sender<()>) {
        let (began, has_begun) = mpsc::channel();
        let (resume, resumed) = mpsc::channel::<()>();
        let first = Mutex::new(Some((began, resumed)));
        self.disk.slow_down(Latency::default(), move |_| {
            let first = first.lock().take();
            if let Some((began, resumed)) = first {
                began.send(()).unwrap();
                resumed.recv().unwrap_err();
            }
        });
        (has_begun, resume)
    }
}

/// Revision, key and value (`None` for a deletion).
pub(super) type Change = (i64, Bytes, Option<Bytes>);

pub(super) fn change(event: Event) -> Change {
    let value = event.value().cloned();
    (event.revision(), event.key().clone(), value)
}

/// The events that are available without waiting.
pub(super) fn ready(watcher: &mut Watcher) -> Vec<Change> {
    let events = std::iter::from_fn(|| watcher.next_timeout(Duration::ZERO).unwrap());
    events.map(change).collect()
}

/// `key=value` of each pair.
pub(super) fn texts(pairs: impl Iterator<Item = Result<(Bytes, Bytes)>>) -> Vec<String> {
    let text =
        |(key, value): (Bytes, Bytes)| format!("{}={}", key.escape_ascii(), value.escape_ascii());
    pairs.map(|pair| text(pair.unwrap())).collect()
}
