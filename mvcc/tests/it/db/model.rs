//! Seeded random workloads compared with a `BTreeMap`: transactions that commit, fail, panic or are dropped, mixed
//! with asynchronous writes, TTLs, compaction, reopening, and shortages of disk space and file descriptors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::panic::{self, AssertUnwindSafe};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use varve_mvcc::{
    Clock, Db, Durability, EngineKind, Error, Result, Snapshot, Transaction, WatchOptions, Watcher,
    WriteBatch,
};

use super::support::{Change, Fixture, PATH, change, queued_log_records, ready};

mod bounds;
mod concurrent;
mod faults;

const STEPS: usize = 240;
/// Disk and memory use are checked at this interval.
const PHASE_STEPS: usize = 80;

/// Value and deadline by key.
type State = BTreeMap<Bytes, (Bytes, Option<u64>)>;
type Bounds = (Bound<Bytes>, Bound<Bytes>);

/// The number of seeds per engine. `VARVE_DB_SEEDS` raises it.
fn seeds() -> u64 {
    std::env::var("VARVE_DB_SEEDS").map_or(6, |text| text.parse().unwrap())
}

/// One of 155 keys, including those at the edges of prefixes.
fn key(rng: &mut Rng) -> Bytes {
    let len = [1, 2, 2, 3, 3, 3][rng.usize(..6)];
    (0..len).map(|_| b"\0abc\xff"[rng.usize(..5)]).collect()
}

fn value(rng: &mut Rng) -> Bytes {
    let len = if rng.u8(..40) == 0 {
        5000
    } else {
        rng.usize(..20)
    };
    vec![rng.u8(..); len].into()
}

fn durability(rng: &mut Rng) -> Durability {
    [Durability::Immediate, Durability::Batch][rng.usize(..2)]
}

/// Possibly empty or inverted.
fn bounds(rng: &mut Rng) -> Bounds {
    let mut bound = || match rng.u8(..5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(key(rng)),
        _ => Bound::Excluded(key(rng)),
    };
    (bound(), bound())
}

/// The state also has the keys of keyspaces, in their stored form.
fn is_plain(key: &[u8]) -> bool {
    !key.starts_with(b"\xffks")
}

fn select(state: &State, wanted: impl Fn(&Bytes) -> bool) -> Vec<(Bytes, Bytes)> {
    select_stored(state, |key| is_plain(key) && wanted(key))
}

fn select_stored(state: &State, wanted: impl Fn(&Bytes) -> bool) -> Vec<(Bytes, Bytes)> {
    let pairs = state.iter().filter(|(key, _)| wanted(key));
    pairs
        .map(|(key, (value, _))| (key.clone(), value.clone()))
        .collect()
}

/// Consumes both sequences from randomly chosen ends.
fn assert_same<T: PartialEq + std::fmt::Debug>(
    rng: &mut Rng,
    mut actual: impl DoubleEndedIterator<Item = Result<T>>,
    expected: Vec<T>,
) {
    let mut expected = expected.into_iter();
    let front_share = rng.u8(..=4);
    for _ in 0..expected.len() + 2 {
        if rng.u8(..4) < front_share {
            assert_eq!(actual.next().transpose().unwrap(), expected.next());
        } else {
            assert_eq!(
                actual.next_back().transpose().unwrap(),
                expected.next_back()
            );
        }
    }
}

/// The model of an open transaction.
struct Draft {
    state: State,
    written: BTreeSet<Bytes>,
}

impl Draft {
    fn put(&mut self, key: Bytes, value: Bytes, deadline: Option<u64>) {
        self.written.insert(key.clone());
        self.state.insert(key, (value, deadline));
    }

    fn delete(&mut self, doomed: impl Fn(&Bytes) -> bool) -> usize {
        self.delete_stored(|key| is_plain(key) && doomed(key))
    }

    fn delete_stored(&mut self, doomed: impl Fn(&Bytes) -> bool) -> usize {
        let keys = select_stored(&self.state, doomed);
        for (key, _) in &keys {
            self.state.remove(key);
            self.written.insert(key.clone());
        }
        keys.len()
    }

    fn value(&self, key: &Bytes) -> Option<Bytes> {
        self.state.get(key).map(|(value, _)| value.clone())
    }

    /// Runs random operations on both the transaction and the model.
    fn work(&mut self, tx: &mut Transaction<'_>, rng: &mut Rng, now_ms: u64) {
        tx.set_durability(durability(rng));
        for _ in 0..rng.usize(..16) {
            let (key, value, bounds) = (key(rng), value(rng), bounds(rng));
            let has_prefix = |other: &Bytes| other.starts_with(&key);
            match rng.u8(..100) {
                0..50 => {
                    tx.put(&key, &value).unwrap();
                    self.put(key, value, None);
                }
                50..60 => {
                    let ttl = rng.u64(1..20) * 100;
                    tx.put_with_ttl(&key, &value, Duration::from_millis(ttl))
                        .unwrap();
                    self.put(key, value, Some(now_ms + ttl));
                }
                60..70 => assert_eq!(tx.delete(&key).unwrap(), self.delete(|k| *k == key) == 1),
                70..72 => assert_eq!(tx.delete_prefix(&key).unwrap(), self.delete(has_prefix)),
                72 => {
                    let expected = self.delete(|key| bounds.contains(key));
                    assert_eq!(tx.delete_range(bounds).unwrap(), expected);
                }
                73..76 => assert!(matches!(tx.put("", value), Err(Error::EmptyKey))),
                76..86 => assert_eq!(tx.get(&key).unwrap(), self.value(&key)),
                86..93 => {
                    let expected = select(&self.state, has_prefix);
                    assert_same(rng, tx.prefix(&key).unwrap(), expected);
                }
                _ => {
                    let expected = select(&self.state, |key| bounds.contains(key));
                    assert_same(rng, tx.range(bounds).unwrap(), expected);
                }
            }
        }
    }
}

struct Model {
    /// The state at each revision, from revision 1.
    states: Vec<State>,
    log: Vec<Change>,
    oldest: i64,
}

impl Model {
    fn revision(&self) -> i64 {
        i64::try_from(self.states.len()).unwrap()
    }

    fn at(&self, revision: i64) -> &State {
        &self.states[usize::try_from(revision - 1).unwrap()]
    }

    fn draft(&self) -> Draft {
        Draft {
            state: self.at(self.revision()).clone(),
            written: BTreeSet::new(),
        }
    }

    fn commit(&mut self, draft: Draft) {
        let (revision, logged) = (self.revision(), self.log.len());
        for key in &draft.written {
            let value = draft.value(key);
            if value.is_some() || self.at(revision).contains_key(key) {
                self.log.push((revision + 1, key.clone(), value));
            }
        }
        if self.log.len() > logged {
            self.states.push(draft.state);
        }
        self.log.retain(|change| is_plain(&change.1));
    }

    /// Deletes overdue keys in one revision, by deadline.
    fn expire(&mut self, now_ms: u64) {
        let mut draft = self.draft();
        let (before, logged) = (draft.state.clone(), self.log.len());
        draft.delete(|key| before[key].1.is_some_and(|deadline| deadline <= now_ms));
        self.commit(draft);
        self.log[logged..].sort_by_key(|(_, key, _)| before[key].1);
    }

    /// The writes of `key` up to `revision` that survive a compaction at `oldest`.
    fn history(&self, key: &Bytes, oldest: i64, revision: i64) -> Vec<Change> {
        let all = self.log.iter().filter(|c| c.1 == key && c.0 <= revision);
        let kept = all.clone().rfind(|c| c.0 <= oldest);
        let kept = kept.filter(|c| c.2.is_some() || c.0 == oldest);
        kept.into_iter()
            .chain(all.filter(|c| c.0 > oldest))
            .cloned()
            .collect()
    }

    /// `oldest` is the compaction revision at the time the snapshot was taken.
    fn check(&self, rng: &mut Rng, snapshot: &Snapshot, oldest: i64) {
        let state = self.at(snapshot.revision());
        let (key, bounds) = (key(rng), bounds(rng));
        assert_same(rng, snapshot.range(..), select(state, |_| true));
        let expected = select(state, |key| bounds.contains(key));
        let keys = expected.iter().map(|(key, _)| key.clone()).collect();
        assert_same(rng, snapshot.range(bounds.clone()).keys().map(Ok), keys);
        assert_same(rng, snapshot.range(bounds), expected);
        assert_same(
            rng,
            snapshot.prefix(&key),
            select(state, |k| k.starts_with(&key)),
        );
        assert_eq!(
            snapshot.get(&key).unwrap().as_ref(),
            state.get(&key).map(|e| &e.0)
        );
        let history = snapshot.history(&key).map(|event| event.map(change));
        assert_same(
            rng,
            history,
            self.history(&key, oldest, snapshot.revision()),
        );
    }
}

/// Runs a transaction with a random outcome. Returns whether it committed.
fn transaction(db: &Db, rng: &mut Rng, draft: &mut Draft, now_ms: u64) -> bool {
    let ending = rng.u8(..10);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
        // Unlike `panic!`, this prints nothing. The payload tells it apart from a failed assertion.
        let abort = || panic::resume_unwind(Box::new(ending));
        if ending < 5 {
            let result = db.transaction(|tx| {
                draft.work(tx, rng, now_ms);
                match ending {
                    0 => abort(),
                    1 => tx.put("", "fails"),
                    _ => Ok(()),
                }
            });
            assert_eq!(result.is_ok(), ending != 1);
            return result.is_ok();
        }
        let mut tx = db.begin().unwrap();
        draft.work(&mut tx, rng, now_ms);
        match ending {
            5 => abort().unwrap(),
            6 => drop(tx),
            7 => tx.rollback(),
            _ => assert_eq!(tx.commit().unwrap(), db.revision()),
        }
        ending > 7
    }));
    outcome.unwrap_or_else(|payload| {
        if !payload.is::<u8>() {
            panic::resume_unwind(payload);
        }
        false
    })
}

fn single_operation(db: &Db, rng: &mut Rng, draft: &mut Draft) {
    let (key, new) = (key(rng), value(rng));
    let current = draft.value(&key);
    let guess = current.clone().filter(|_| rng.bool());
    let guess = guess.unwrap_or_else(|| value(rng));
    let matches = current.as_ref() == Some(&guess);
    let (put, deleted) = match rng.u8(..5) {
        0 => (db.put(&key, &new).unwrap() > 1, false),
        1 => {
            assert_eq!(db.delete(&key).unwrap(), current.is_some());
            (false, true)
        }
        2 => {
            assert_eq!(db.put_if_absent(&key, &new).unwrap(), current.is_none());
            (current.is_none(), false)
        }
        3 => {
            assert_eq!(db.compare_and_swap(&key, guess, &new).unwrap(), matches);
            (matches, false)
        }
        _ => {
            assert_eq!(db.compare_and_delete(&key, guess).unwrap(), matches);
            (false, matches)
        }
    };
    draft.delete(|other| deleted && *other == key);
    if put {
        draft.put(key, new, None);
    }
}

/// A batch, or a removal from the plain keys or from one keyspace.
fn collection_operation(db: &Db, rng: &mut Rng, draft: &mut Draft) {
    let space = db.keyspace(["a", "ab"][rng.usize(..2)]);
    let (prefix, state) = (space.key(""), draft.state.clone());
    let all = select(&state, |_| true);
    let inside = select_stored(&state, |key| key.starts_with(&prefix));
    let strip = |(key, value): &(Bytes, Bytes)| (key.slice(prefix.len()..), value.clone());
    assert_eq!(db.len().unwrap(), all.len());
    assert_eq!(db.last().unwrap().as_ref(), all.last());
    assert_eq!(space.len().unwrap(), inside.len());
    assert_same(
        rng,
        space.range(..).unwrap(),
        inside.iter().map(strip).collect(),
    );
    let keep = |_: &[u8], value: &[u8]| value.len() > 3;
    let is_dropped = |key: &Bytes| !keep(key, &state[key].0);
    match rng.u8(..8) {
        0 => {
            assert_eq!(db.pop_first().unwrap().as_ref(), all.first());
            draft.delete(|key| all.first().is_some_and(|first| first.0 == key));
        }
        1 => {
            assert_eq!(space.pop_first().unwrap(), inside.first().map(strip));
            draft.delete_stored(|key| inside.first().is_some_and(|first| first.0 == key));
        }
        2 => assert_eq!(db.retain(keep).unwrap(), draft.delete(is_dropped)),
        3 => {
            let expected = draft.delete_stored(|key| key.starts_with(&prefix) && is_dropped(key));
            assert_eq!(space.retain(keep).unwrap(), expected);
        }
        _ => {
            let mut batch = WriteBatch::new();
            for _ in 0..rng.usize(..12) {
                let (key, value) = (key(rng), value(rng));
                let (is_inside, is_deletion) = (rng.bool(), rng.u8(..4) == 0);
                match (is_inside, is_deletion) {
                    (true, true) => space.in_batch(&mut batch).delete(&key),
                    (true, false) => space.in_batch(&mut batch).put(&key, &value).unwrap(),
                    (false, true) => batch.delete(&key),
                    (false, false) => batch.put(&key, &value).unwrap(),
                }
                let key = if is_inside {
                    space.key(key).into()
                } else {
                    key
                };
                if is_deletion {
                    draft.delete_stored(|other| *other == key);
                } else {
                    draft.put(key, value, None);
                }
            }
            db.write(batch).unwrap();
        }
    }
}

/// Fails if a step does not return.
fn run(engine: EngineKind, seed: u64) -> usize {
    let (progress, steps) = mpsc::channel();
    let worker = std::thread::spawn(move || run_steps(engine, seed, &progress));
    loop {
        match steps.recv_timeout(varve_testkit::TIMEOUT) {
            Ok(()) => {}
            Err(RecvTimeoutError::Timeout) => panic!("{engine}, seed {seed}: a call hangs"),
            Err(RecvTimeoutError::Disconnected) => return worker.join().unwrap(),
        }
    }
}

/// Returns the number of rolled-back transactions that had written something.
#[expect(clippy::print_stdout, reason = "identifies the failing seed")]
fn run_steps(engine: EngineKind, seed: u64, progress: &Sender<()>) -> usize {
    println!("{engine}, seed {seed}");
    let rng = &mut Rng::with_seed(seed);
    let fixture = Fixture::for_seed(engine, seed).paging(seed % 3 == 2);
    let open = |rng: &mut Rng| -> (Db, Watcher) {
        let db = fixture
            .options()
            .durability(durability(rng))
            .open(PATH)
            .unwrap();
        let watcher = db.watch_prefix("").unwrap();
        (db, watcher)
    };
    let (mut db, mut watcher) = open(rng);
    let mut model = Model {
        states: vec![State::new()],
        log: Vec::new(),
        oldest: 1,
    };
    let mut held: Option<(Snapshot, i64)> = None;
    let mut rollbacks = 0;
    for step in 0..STEPS {
        let now_ms = fixture.clock.now_ms();
        let mut logged = model.log.len();
        let mut draft = model.draft();
        match rng.u8(..136) {
            _ if step % PHASE_STEPS == PHASE_STEPS / 2 => {
                held = None;
                bounds::overwrite(&db, rng, &mut model);
                // The compaction would cancel a watcher that lags.
                let events = watcher.by_ref().take(model.log.len() - logged);
                let events: Vec<_> = events.map(|event| change(event.unwrap())).collect();
                assert_eq!(events, model.log[logged..]);
                logged = model.log.len();
                bounds::check(&db, &fixture, &mut model);
            }
            0..60 => {
                if transaction(&db, rng, &mut draft, now_ms) {
                    model.commit(draft);
                } else {
                    rollbacks += usize::from(!draft.written.is_empty());
                }
            }
            60..78 => {
                single_operation(&db, rng, &mut draft);
                model.commit(draft);
            }
            78..86 => {
                fixture.clock.advance_ms(rng.u64(1..6) * 100);
                db.run_maintenance().unwrap();
                model.expire(fixture.clock.now_ms());
            }
            86..91 => {
                let revision = rng.i64(model.oldest - 1..=model.revision());
                db.compact(revision).unwrap();
                model.oldest = model.oldest.max(revision);
            }
            91..97 => {
                let revision = rng.i64(model.oldest..=model.revision());
                held = Some((db.snapshot_at(revision).unwrap(), model.oldest));
            }
            97..114 => {
                collection_operation(&db, rng, &mut draft);
                model.commit(draft);
            }
            114..117 => {
                db.reclaim().unwrap();
            }
            117..125 => faults::write_async(&db, rng, &fixture, &mut model),
            125..129 => {
                fixture.clock.advance_ms(rng.u64(1..6) * 100);
                model.expire(fixture.clock.now_ms());
                faults::write_blocking(&db, rng, &mut model);
            }
            129..133 => faults::write_during_shortage(&db, rng, &fixture, &mut model),
            _ => {
                held = None;
                db.close().unwrap();
                assert!(watcher.next().is_none());
                let reader = fixture.options().read_only(true).open(PATH).unwrap();
                model.check(rng, &reader.snapshot().unwrap(), model.oldest);
                reader.close().unwrap();
                fixture.clock.advance_ms(rng.u64(0..6) * 100);
                (db, watcher) = open(rng);
                model.expire(fixture.clock.now_ms());
                logged = model.log.len();
            }
        }
        progress.send(()).unwrap();
        assert!(queued_log_records(&db) <= 2 * faults::MAX_BATCHES, "{db:?}");
        assert_eq!(db.revision(), model.revision());
        assert_eq!(db.oldest_revision().unwrap(), model.oldest);
        assert_eq!(ready(&mut watcher), model.log[logged..]);
        model.check(rng, &db.snapshot().unwrap(), model.oldest);
        if let Some((snapshot, oldest)) = &held {
            model.check(rng, snapshot, *oldest);
        }
        let key = key(rng);
        let deadline = model.at(model.revision()).get(&key).and_then(|e| e.1);
        let left = deadline.map(|at| Duration::from_millis(at - fixture.clock.now_ms()));
        assert_eq!(db.ttl(key).unwrap(), left);
    }

    // Aborted writes are not in the stored history either.
    model.log.retain(|change| change.0 > model.oldest);
    model
        .log
        .push((db.put("end", "").unwrap(), "end".into(), Some("".into())));
    let replay = db.watch_with(WatchOptions::prefix("").since(model.oldest + 1));
    let replay = replay.unwrap().take(model.log.len());
    assert_eq!(
        replay.map(|e| change(e.unwrap())).collect::<Vec<_>>(),
        model.log
    );
    rollbacks
}

#[test]
fn the_btree_engine_matches_the_model() {
    let rollbacks: usize = (0..seeds()).map(|seed| run(EngineKind::Btree, seed)).sum();
    assert!(rollbacks > 200, "only {rollbacks} rollbacks");
}

#[test]
fn the_lsm_engine_matches_the_model() {
    let rollbacks: usize = (seeds()..2 * seeds())
        .map(|seed| run(EngineKind::Lsm, seed))
        .sum();
    assert!(rollbacks > 200, "only {rollbacks} rollbacks");
}
