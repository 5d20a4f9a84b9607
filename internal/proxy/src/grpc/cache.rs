//! Answers to serializable reads, until a write that passes through touches their range.
//!
//! As in etcd a write that takes another way is not noticed: who needs the newest state asks for a linearizable read, which
//! always goes to the cluster and renews what is kept here.
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use http::HeaderValue;
use parking_lot::Mutex;
use varve_client::Secret;
use varve_proto::etcdserverpb::RangeRequest;
use varve_proto::prost::Message as _;

/// Answers kept: etcd's number.
const MAX_ENTRIES: usize = 2048;
/// The limit for the size of all responses. Unlike in etcd, each token has its own copy of a response.
const MAX_BYTES: usize = 256 << 20;
/// A write to more ranges than this invalidates every range, because each one costs a scan of the cache.
const MAX_RANGES: usize = 512;

/// What an answer belongs to: the request, and whose rights it was read with.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct CacheKey {
    token: Secret<Bytes>,
    request: Bytes,
}

impl CacheKey {
    /// Linearizable reads fill the cache for serializable ones.
    pub(super) fn new(token: Option<&HeaderValue>, request: &RangeRequest) -> Self {
        let request = RangeRequest {
            serializable: true,
            ..request.clone()
        };
        Self {
            token: token
                .map_or_default(|token| Bytes::copy_from_slice(token.as_bytes()))
                .into(),
            request: request.encode_to_vec().into(),
        }
    }
}

/// The range that a read saw; reads at a revision never change.
#[derive(Clone, Debug)]
struct Range {
    key: Bytes,
    end: Bytes,
}

#[derive(Debug)]
struct Entry {
    answer: Bytes,
    /// None: nothing invalidates it.
    range: Option<Range>,
    used: u64,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<CacheKey, Entry>,
    /// By when they were used last.
    order: BTreeMap<u64, CacheKey>,
    clock: u64,
    /// The size of all responses.
    bytes: usize,
    /// Writes so far: an answer that was on its way meanwhile may be older than them.
    writes: u64,
    compacted: i64,
}

/// The cache.
#[derive(Debug, Default)]
pub(super) struct Cache(Mutex<State>);

/// The asked revision is gone.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Compacted;

impl Cache {
    /// Looks for an answer.
    pub(super) fn get(
        &self,
        question: &CacheKey,
        revision: i64,
    ) -> Result<Option<Bytes>, Compacted> {
        let mut state = self.0.lock();
        if revision > 0 && revision < state.compacted {
            state.remove(question);
            return Err(Compacted);
        }
        state.clock += 1;
        let now = state.clock;
        let Some(entry) = state.entries.get_mut(question) else {
            return Ok(None);
        };
        let before = std::mem::replace(&mut entry.used, now);
        let answer = entry.answer.clone();
        state.order.remove(&before);
        state.order.insert(now, question.clone());
        Ok(Some(answer))
    }

    /// Writes so far, to be asked before a read is sent.
    pub(super) fn writes(&self) -> u64 {
        self.0.lock().writes
    }

    /// Keeps an answer, unless there was a write since `writes`.
    pub(super) fn add(
        &self,
        question: CacheKey,
        request: &RangeRequest,
        answer: Bytes,
        writes: u64,
    ) {
        let mut state = self.0.lock();
        // The previous response is older than this one, even if this one cannot be cached.
        state.remove(&question);
        if state.writes != writes || request.revision > 0 && request.revision < state.compacted {
            return;
        }
        state.clock += 1;
        let used = state.clock;
        let range = (request.revision <= 0).then(|| Range {
            key: request.key.clone(),
            end: request.range_end.clone(),
        });
        state.bytes += answer.len();
        state.order.insert(used, question.clone());
        state.entries.insert(
            question,
            Entry {
                answer,
                range,
                used,
            },
        );
        while (state.entries.len() > MAX_ENTRIES || state.bytes > MAX_BYTES)
            && let Some((_, oldest)) = state.order.pop_first()
        {
            state.remove(&oldest);
        }
    }

    /// Forgets what a write to this range may have changed. Called before the write is sent, and after it was answered.
    pub(super) fn invalidate(&self, key: &[u8], end: &[u8]) {
        self.invalidate_ranges(&[(key, end)]);
    }

    /// The same for several ranges.
    pub(super) fn invalidate_ranges(&self, ranges: &[(&[u8], &[u8])]) {
        let is_written = |read: &Range| {
            let overlaps = |written: &(&[u8], &[u8])| overlap((&read.key, &read.end), *written);
            ranges.len() > MAX_RANGES || ranges.iter().any(overlaps)
        };
        let mut state = self.0.lock();
        state.writes += 1;
        let touched = state
            .entries
            .iter()
            .filter(|(_, entry)| entry.range.as_ref().is_some_and(is_written));
        let touched: Vec<CacheKey> = touched.map(|(question, _)| question.clone()).collect();
        for question in touched {
            state.remove(&question);
        }
    }

    /// Revisions below this one cannot be read any more.
    pub(super) fn compact(&self, revision: i64) {
        let mut state = self.0.lock();
        state.compacted = state.compacted.max(revision);
    }

    pub(super) fn len(&self) -> usize {
        self.0.lock().entries.len()
    }
}

impl State {
    fn remove(&mut self, question: &CacheKey) {
        if let Some(entry) = self.entries.remove(question) {
            self.order.remove(&entry.used);
            self.bytes -= entry.answer.len();
        }
    }
}

/// Whether two ranges have a key in common. An empty end is a single key, one zero byte is no end.
fn overlap((a, a_end): (&[u8], &[u8]), (b, b_end): (&[u8], &[u8])) -> bool {
    let starts_within = |start: &[u8], key: &[u8], end: &[u8]| match end {
        [] => start == key,
        [0] => start >= key,
        _ => start >= key && start < end,
    };
    starts_within(a, b, b_end) || starts_within(b, a, a_end)
}

#[cfg(test)]
mod tests;
