//! The open watch streams, for the report of lagging watchers.
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use varve_diagnosis::reports::{WatcherLag, Watchers, key_text};
use varve_mvcc::store::WatchMonitor;

use super::load::Client;

const REPORTED: usize = 100;
const MAX_KEY_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Watches(Mutex<HashMap<usize, Arc<Stream>>>);

#[derive(Debug)]
struct Stream {
    client: Arc<Client>,
    monitor: WatchMonitor,
    /// The watcher and the revision of a response that has left the store's queue, but that the client has not accepted.
    sending: Mutex<Option<(i64, i64)>>,
}

/// Lists a stream until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration<'a> {
    watches: &'a Watches,
    stream: Arc<Stream>,
}

impl Registration<'_> {
    pub(crate) fn set_sending(&self, sending: Option<(i64, i64)>) {
        *self.stream.sending.lock() = sending;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.watches
            .0
            .lock()
            .remove(&Arc::as_ptr(&self.stream).addr());
    }
}

impl Watches {
    pub(crate) fn register(&self, client: Arc<Client>, monitor: WatchMonitor) -> Registration<'_> {
        let stream = Arc::new(Stream {
            client,
            monitor,
            sending: Mutex::default(),
        });
        self.0
            .lock()
            .insert(Arc::as_ptr(&stream).addr(), Arc::clone(&stream));
        Registration {
            watches: self,
            stream,
        }
    }

    /// `age_ms` returns the age of a revision.
    pub(crate) fn report(&self, revision: i64, age_ms: impl Fn(i64) -> Option<u64>) -> Watchers {
        let streams: Vec<_> = self.0.lock().values().cloned().collect();
        let mut report = Watchers::default();
        report.revision = revision;
        let lag = |pending: Option<i64>| {
            pending.map_or(0, |pending| (revision + 1 - pending).max(0).unsigned_abs())
        };
        let text = |key: &[u8]| key_text(&key[..key.len().min(MAX_KEY_BYTES)]);
        for stream in streams {
            let mut watchers = stream.monitor.watchers();
            report.total += watchers.len() as u64;
            if let Some((id, pending)) = *stream.sending.lock()
                && let Some(watcher) = watchers.iter_mut().find(|watcher| watcher.id == id)
            {
                watcher.pending = Some(pending);
            }
            watchers.sort_by_key(|watcher| std::cmp::Reverse(lag(watcher.pending)));
            for watcher in watchers.iter().take(REPORTED) {
                let mut entry = WatcherLag::default();
                (entry.user, entry.address) = stream.client.labels();
                (entry.id, entry.key, entry.range_end) =
                    (watcher.id, text(&watcher.key), text(&watcher.end));
                entry.lag_revisions = lag(watcher.pending);
                entry.lag_ms = watcher.pending.map_or(Some(0), &age_ms);
                entry.queued_bytes = stream.monitor.queued_bytes() as u64;
                report.watchers.push(entry);
            }
            report
                .watchers
                .sort_by_key(|entry| std::cmp::Reverse(entry.lag_revisions));
            report.watchers.truncate(REPORTED);
        }
        report
    }
}
