//! What a proxy owns and knows. Without time and network of its own.
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_proto::etcdserverpb::{RangeRequest, RangeResponse};

/// For so long a key is not taken again after somebody wanted to write it: etcd's number.
const PAUSE: Duration = Duration::from_secs(2);

/// The most tokens that are remembered for a key. Every login yields a new one.
const MAX_READERS: usize = 1024;

/// A lease, and how long it is known to live.
#[derive(Clone, Copy, Debug)]
struct Session {
    lease: i64,
    until: Instant,
}

/// A key in possession, or on the way there.
#[derive(Debug, Default)]
struct Key {
    /// Tells it from another possession of the same key, before or after.
    number: u64,
    /// Since when it is owned; 0 while the cluster has not answered.
    revision: i64,
    /// Writes of this proxy that are under way.
    writing: usize,
    /// Writes of this proxy that have begun.
    writes: u64,
    answer: Option<RangeResponse>,
    /// Tokens of those who have read it.
    readers: HashSet<Bytes>,
}

/// A period in which a key is owned and not written. A response is current only if its whole read was within one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Version {
    number: u64,
    writes: u64,
}

impl Key {
    fn version(&self) -> Option<Version> {
        (self.writing == 0).then_some(Version {
            number: self.number,
            writes: self.writes,
        })
    }
}

/// How a key is to be read.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    /// This is all there is to it.
    Known(RangeResponse),
    /// From the cluster. The response may be cached if the key still has this version.
    Ask(Option<Version>),
    /// In a transaction that makes it this lease's.
    Take { lease: i64, version: Version },
}

/// A write to a key in possession.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Write {
    number: u64,
    /// Since when the key is owned.
    pub(super) revision: i64,
}

/// All keys in possession, by their keys of ownership.
#[derive(Debug, Default)]
pub(super) struct Owned {
    session: Option<Session>,
    keys: HashMap<Bytes, Key>,
    /// Keys that were ever taken.
    taken: u64,
    /// Keys that others wanted, and when: those of a while ago go with the next answer to a keep-alive.
    wanted: HashMap<Bytes, Instant>,
    /// Ranges of pending writes, in which no key is acquired. Single keys are not listed.
    reserved: Vec<(Bytes, Bytes)>,
}

impl Owned {
    /// A lease lives until then.
    pub(super) fn keep(&mut self, lease: i64, until: Instant, now: Instant) {
        self.session = Some(Session { lease, until });
        self.wanted.retain(|_, since| now < *since + PAUSE);
    }

    /// The lease of the current session.
    pub(super) fn lease(&self) -> Option<i64> {
        self.session.map(|session| session.lease)
    }

    /// Stops acquiring keys in these ranges until [`unreserve`](Self::unreserve).
    pub(super) fn reserve(&mut self, ranges: &[(Bytes, Bytes)]) {
        let ranges = ranges.iter().filter(|(_, end)| !end.is_empty());
        self.reserved.extend(ranges.cloned());
    }

    /// Undoes one [`reserve`](Self::reserve).
    pub(super) fn unreserve(&mut self, ranges: &[(Bytes, Bytes)]) {
        // In reverse order, each search usually ends at once.
        for range in ranges.iter().rev().filter(|(_, end)| !end.is_empty()) {
            if let Some(at) = self.reserved.iter().rposition(|other| other == range) {
                self.reserved.swap_remove(at);
            }
        }
    }

    /// The keys in a range that are owned or being acquired. An empty end means a single key.
    pub(super) fn keys_in(&self, (key, end): &(Bytes, Bytes)) -> Vec<Bytes> {
        if end.is_empty() {
            let owner = self.keys.contains_key(key).then(|| key.clone());
            return owner.into_iter().collect();
        }
        let keys = self.keys.keys().filter(|owner| (key..end).contains(owner));
        keys.cloned().collect()
    }

    /// Nothing is owned any more.
    pub(super) fn end(&mut self) {
        self.session = None;
        self.keys.clear();
    }

    /// Says how to read a key. Told to take it, the caller has to report by [`taken`](Self::taken) or
    /// [`not_taken`](Self::not_taken).
    pub(super) fn read(
        &mut self,
        owner: &Bytes,
        reader: &Bytes,
        may_take: bool,
        now: Instant,
    ) -> Step {
        let Some(session) = self.session.filter(|session| now < session.until) else {
            return Step::Ask(None);
        };
        if let Some(key) = self.keys.get(owner) {
            let known = key.answer.as_ref();
            return match known.filter(|_| key.readers.contains(reader)) {
                Some(answer) => Step::Known(answer.clone()),
                None => Step::Ask(key.version().filter(|_| key.revision > 0)),
            };
        }
        let wanted = self.wanted.get(owner);
        let mut reserved = self.reserved.iter();
        let is_reserved = reserved.any(|(key, end)| (key..end).contains(&owner));
        if !may_take || is_reserved || wanted.is_some_and(|since| now < *since + PAUSE) {
            return Step::Ask(None);
        }
        self.taken += 1;
        let key = Key {
            number: self.taken,
            ..Key::default()
        };
        self.keys.insert(owner.clone(), key);
        Step::Take {
            lease: session.lease,
            version: Version {
                number: self.taken,
                writes: 0,
            },
        }
    }

    /// The cluster has made this proxy the owner, if that is still so.
    pub(super) fn taken(
        &mut self,
        owner: &Bytes,
        version: Version,
        revision: i64,
        answer: &RangeResponse,
        reader: Bytes,
    ) {
        let key = self.keys.get_mut(owner);
        if let Some(key) = key.filter(|key| key.number == version.number) {
            key.revision = revision;
            self.learn(owner, version, answer, reader);
        }
    }

    /// It has not, or may not have.
    pub(super) fn not_taken(&mut self, owner: &Bytes) {
        self.keys.remove(owner);
    }

    /// Remembers an answer of the cluster, unless a write or a change of owner overlapped the read.
    pub(super) fn learn(
        &mut self,
        owner: &Bytes,
        version: Version,
        answer: &RangeResponse,
        reader: Bytes,
    ) {
        // What hangs on a lease ends without notice.
        let has_lease = answer.kvs.iter().any(|kv| kv.lease != 0);
        if let Some(key) = self.keys.get_mut(owner)
            && key.version() == Some(version)
            && !has_lease
        {
            key.answer = Some(answer.clone());
            if key.readers.len() >= MAX_READERS {
                key.readers.clear();
            }
            key.readers.insert(reader);
        }
    }

    /// A write begins: what is known of the key counts no more. `None` if it is not owned.
    pub(super) fn begin_write(&mut self, owner: &Bytes) -> Option<Write> {
        let key = self.keys.get_mut(owner)?;
        key.writing += 1;
        key.writes += 1;
        key.answer = None;
        Some(Write {
            number: key.number,
            revision: key.revision,
        })
    }

    /// It has ended.
    pub(super) fn end_write(&mut self, owner: &Bytes, write: Write) {
        if let Some(key) = self.keys.get_mut(owner)
            && key.number == write.number
        {
            key.writing -= 1;
        }
    }

    /// Somebody else wants to write the key, or it is this proxy's no more.
    pub(super) fn let_go(&mut self, owner: &Bytes, now: Instant) {
        self.keys.remove(owner);
        self.wanted.insert(owner.clone(), now);
    }
}

/// What a request selects of a key.
pub(super) fn selected(mut answer: RangeResponse, request: &RangeRequest) -> RangeResponse {
    let within = |revision: i64, least: i64, greatest: i64| {
        least <= revision && (greatest == 0 || revision <= greatest)
    };
    answer.kvs.retain(|kv| {
        let RangeRequest {
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
            ..
        } = *request;
        !request.count_only
            && within(kv.mod_revision, min_mod_revision, max_mod_revision)
            && within(kv.create_revision, min_create_revision, max_create_revision)
    });
    if request.keys_only {
        for kv in &mut answer.kvs {
            kv.value = Bytes::new();
        }
    }
    answer
}

#[cfg(test)]
mod tests;
