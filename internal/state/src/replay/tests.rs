use std::sync::Arc;

use bytes::Bytes;
use varve_archive::Target;
use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::Store;
use varve_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, Compare, DeleteRangeRequest, InternalRaftRequest,
    LeaseGrantRequest, PutRequest, RequestOp, TxnRequest,
};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::{CrashRule, Fault, OpenOptions, SimFs};
use varve_wal::outline::Outline;
use varve_wal::{Appender, Wal, WalOptions};

use super::machine::{Machine, Rules};
use super::*;
use crate::{Identity, InitialCluster, MemberPlace};

mod aged;
mod guesses;
mod restores;
mod truth;

/// The deletions that have a value.
fn last_values(
    log: &Log,
    scratch: &Scratch,
    analysis: &mut Analysis,
    (prefix, indexes): (&[u8], std::ops::Range<u64>),
    mut visit: impl FnMut(Deleted) -> Result<(), Error>,
) -> Result<u64, Error> {
    let selection = Selection {
        prefix,
        indexes,
        is_incident: false,
    };
    deleted_keys(log, scratch, analysis, selection, |it| {
        if it.is_missing { Ok(()) } else { visit(it) }
    })
}

fn put_op(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    }
}

fn put(key: &str, value: &str) -> InternalRaftRequest {
    InternalRaftRequest {
        put: Some(put_op(key, value)),
        ..InternalRaftRequest::default()
    }
}

/// A write as Kubernetes sends it. Without a value, it deletes the key.
fn guarded(key: &str, revision: i64, value: Option<&str>) -> InternalRaftRequest {
    let request = Some(match value {
        Some(value) => Request::RequestPut(put_op(key, value)),
        None => Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.to_owned().into(),
            ..DeleteRangeRequest::default()
        }),
    });
    let compare = Compare {
        key: key.to_owned().into(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    };
    InternalRaftRequest {
        txn: Some(TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request }],
            failure: Vec::new(),
        }),
        ..InternalRaftRequest::default()
    }
}

fn compact(revision: i64) -> InternalRaftRequest {
    InternalRaftRequest {
        compaction: Some(CompactionRequest {
            revision,
            physical: false,
        }),
        ..InternalRaftRequest::default()
    }
}

/// Entries of one term, from index `first`.
fn entries(term: u64, first: u64, requests: &[InternalRaftRequest]) -> Vec<Entry> {
    let entry = |(index, request): (u64, &InternalRaftRequest)| Entry {
        r#type: 0,
        term,
        index,
        data: Some(request.encode_to_vec().into()),
    };
    (first..).zip(requests).map(entry).collect()
}

/// Puts with distinct values.
fn puts(term: u64, indexes: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    let first = *indexes.start();
    let requests = indexes.map(|index| put(&format!("k{}", index % 7), &format!("{term}.{index}")));
    entries(term, first, &requests.collect::<Vec<_>>())
}

/// A disk with a WAL.
struct Disk {
    fs: SimFs,
    wal: Appender,
    scratch: Scratch,
}

impl Disk {
    fn new() -> Self {
        let fs = SimFs::new();
        let options = WalOptions {
            segment_size_bytes: 64 << 10,
            inline_pipeline: true,
            prefill: false,
            ..WalOptions::default()
        };
        fs.shared().create_dir_all("/tmp".as_ref(), 0o700).unwrap();
        Self {
            wal: Wal::create(&fs.shared(), "/wal".as_ref(), &[8, 1, 16, 2], options).unwrap(),
            scratch: Scratch::new(fs.shared(), "/tmp".as_ref()),
            fs,
        }
    }

    /// A disk whose WAL has only committed entries.
    fn with(entries: &[Entry]) -> Self {
        let mut disk = Self::new();
        disk.save(entries, entries.last().unwrap().index);
        disk
    }

    fn save(&mut self, entries: &[Entry], commit: u64) {
        let state = HardState {
            term: 9,
            vote: 1,
            commit,
        };
        self.wal.save(Some(&state), entries, true).unwrap();
    }

    fn receive_snapshot(&mut self, index: u64, term: u64) {
        let conf_state = Some(ConfState::default());
        let snapshot = Snapshot {
            index,
            term,
            conf_state,
        };
        self.wal.save_snapshot(&snapshot).unwrap();
    }

    /// The database of a member that has applied `entries`.
    fn database(&self, role: Role, entries: &[Entry]) -> Stored {
        let empty = Stored::new(self.scratch.backend().unwrap(), role).unwrap();
        apply(&empty, entries);
        empty.duplicate(&self.scratch).unwrap()
    }

    fn analyze(
        &self,
        backup: Option<&Stored>,
        database: Option<&Stored>,
    ) -> Result<(Log, Analysis), Error> {
        let mut log = read_log(&self.fs);
        for stored in backup.into_iter().chain(database) {
            log.confirm(stored.index, stored.term);
        }
        let inputs = Inputs {
            log: &log,
            backup,
            database,
            scratch: &self.scratch,
            allows_unproven: false,
        };
        let analysis = inputs.analyze(Some(Bytes::new()))?;
        Ok((log, analysis))
    }

    fn outcomes(&self, backup: Option<&Stored>, database: Option<&Stored>) -> Vec<Outcome> {
        let (log, mut analysis) = self.analyze(backup, database).unwrap();
        let outcome = |logged: Result<Logged, Error>| {
            let outcome = analysis.outcomes.of(&log, &logged.unwrap(), |_| Ok(()));
            outcome.unwrap()
        };
        log.entries().map(outcome).collect()
    }

    /// Each outcome's revision, or the first letter of its status.
    fn summary(&self, database: Option<&Stored>) -> String {
        let word = |outcome: Outcome| match (outcome.status(), outcome.revision) {
            (Status::Applied, Some(revision)) => revision.to_string(),
            (Status::Unknown, _) => "?".to_owned(),
            (status, _) => format!("{status:?}")[..1].to_owned(),
        };
        let words: Vec<_> = self
            .outcomes(None, database)
            .into_iter()
            .map(word)
            .collect();
        words.join(" ")
    }
}

fn apply(state: &Stored, entries: &[Entry]) {
    let mut machine = Machine::open(state, 1, Rules::Newest, true).unwrap();
    for entry in entries {
        machine.step(entry).unwrap();
        machine.settle().unwrap();
    }
    state.backend.force_commit().unwrap();
}

fn read_log(fs: &SimFs) -> Log {
    let segments = Wal::open_all_read_only(&fs.shared(), "/wal".as_ref()).unwrap();
    let (segments, mut outline) = (Segments::Intact(vec![segments]), Outline::default());
    for record in segments.records() {
        outline.add(&record.unwrap()).unwrap();
    }
    Log::new(outline, segments)
}

#[test]
fn overwritten_and_uncommitted_entries_have_no_effect() {
    let mut disk = Disk::new();
    disk.save(&puts(1, 1..=4), 2);
    disk.save(&puts(2, 3..=5), 4);
    assert_eq!(disk.summary(None), "2 3 O O 4 5 U");
    // The commit index on disk lags behind the database.
    let applied = [puts(1, 1..=2), puts(2, 3..=5)].concat();
    let database = disk.database(Role::Member, &applied);
    assert_eq!(disk.summary(Some(&database)), "2 3 O O 4 5 6");
}

#[test]
fn a_leaders_snapshot_ends_the_replay() {
    let applied = [puts(1, 1..=2), puts(2, 3..=8)].concat();
    // The second snapshot leaves no gap in the indexes.
    for (index, alone, with_database) in [
        (6, "2 3 ? ? ? ?", "2 3 ? ? 8 9"),
        (4, "2 3 ? ? ? ? ? ?", "2 3 ? ? 6 7 8 9"),
    ] {
        let mut disk = Disk::new();
        disk.save(&puts(1, 1..=4), 2);
        disk.receive_snapshot(index, 2);
        disk.save(&puts(2, index + 1..=8), 8);
        assert_eq!(disk.summary(None), alone);
        let database = disk.database(Role::Member, &applied);
        assert_eq!(disk.summary(Some(&database)), with_database);
    }
}

#[test]
fn a_restored_cluster_does_not_start_empty() {
    let mut disk = Disk::with(&puts(1, 1..=2));
    disk.receive_snapshot(2, 1);
    assert_eq!(disk.summary(None), "? ?");
}

#[test]
fn entries_dropped_by_force_new_cluster_may_have_been_applied() {
    let removal = ConfChange {
        r#type: ConfChangeType::ConfChangeRemoveNode.into(),
        node_id: 7,
        ..ConfChange::default()
    };
    let removal = Entry {
        r#type: EntryType::EntryConfChange.into(),
        data: Some(removal.encode_to_vec().into()),
        ..puts(1, 3..=3).remove(0)
    };
    let mut disk = Disk::new();
    disk.save(&puts(1, 1..=3), 2);
    disk.save(&[vec![removal.clone()], puts(2, 4..=5)].concat(), 5);
    assert_eq!(disk.summary(None), "2 3 ? ? ? ?");
    let with_it = disk.database(Role::Member, &[puts(1, 1..=3), puts(2, 4..=5)].concat());
    assert_eq!(disk.summary(Some(&with_it)), "2 3 ? ? 5 6");
    let without_it = [puts(1, 1..=2), vec![removal], puts(2, 4..=5)].concat();
    let without_it = disk.database(Role::Member, &without_it);
    assert_eq!(disk.summary(Some(&without_it)), "2 3 ? R 4 5");
}

#[test]
fn a_database_of_another_history_is_a_contradiction() {
    let ours = puts(1, 1..=20);
    for first in [0, 5] {
        for changed in [8, 19] {
            let disk = Disk::with(&ours[first..]);
            let mut theirs = ours.clone();
            theirs[changed].data = Some(put("k", "other").encode_to_vec().into());
            let database = disk.database(Role::Member, &theirs);
            let error = disk.analyze(None, Some(&database)).unwrap_err();
            assert!(matches!(error, Error::Contradiction { .. }), "{error}");
        }
    }
}

/// Conflicting, repeated and stale writes to a few keys, with a compaction.
fn contended_writes(seed: u64, count: u64) -> Vec<Entry> {
    let mut state = seed;
    let mut random = |bound: u64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) % bound
    };
    let (mut revision, mut modified, mut requests) = (1, [0; 5], Vec::new());
    for n in 0..count {
        let slot = usize::try_from(random(5)).unwrap();
        let (key, known) = (format!("k{slot}"), modified[slot]);
        // Even seeds repeat values, so that content does not identify an entry.
        let value = if seed.is_multiple_of(2) { random(2) } else { n }.to_string();
        let request = match random(10) {
            _ if n == count / 3 && seed % 4 < 2 => compact(revision),
            0 if n > 0 => requests
                .last()
                .cloned()
                .filter(|it: &InternalRaftRequest| it.txn.is_some())
                .unwrap_or(compact(0)),
            1 => guarded(&key, known + 1000, Some(&value)),
            2 | 3 if known > 0 => {
                (revision, modified[slot]) = (revision + 1, 0);
                guarded(&key, known, None)
            }
            kind => {
                revision += 1;
                modified[slot] = revision;
                if kind == 4 && seed.is_multiple_of(3) {
                    put(&key, &value)
                } else {
                    guarded(&key, known, Some(&value))
                }
            }
        };
        requests.push(request);
    }
    entries(1, 1, &requests)
}

#[test]
fn matched_outcomes_equal_replayed_ones() {
    for seed in 0..24 {
        let all = contended_writes(seed, 400);
        let replayed = Disk::with(&all).outcomes(None, None);
        let disk = Disk::with(&all[20..]);
        let matched = disk.outcomes(None, Some(&disk.database(Role::Member, &all)));
        let (mut proven, mut guessed) = (0, 0);
        for (found, expected) in matched.iter().zip(&replayed[20..]) {
            let what = format!("seed {seed}: {found:?} {expected:?}");
            assert!(
                found
                    .revision
                    .is_none_or(|it| Some(it) == expected.revision),
                "{what}"
            );
            if found.status() != Status::Unknown {
                assert_eq!(
                    (found.status, &found.branches),
                    (expected.status, &expected.branches),
                    "{what}"
                );
            }
            proven += u32::from(found.revision.is_some());
            guessed += u32::from(found.guess.map(|it| it.revision) == expected.revision);
        }
        // Only these seeds have unconditional puts, which rule out repetitions.
        if seed.is_multiple_of(3) {
            assert!(proven > 250, "seed {seed}: {proven} proven");
        } else {
            assert!(guessed > 150, "seed {seed}: {guessed} correct guesses");
        }
    }
}

#[test]
fn a_repetition_of_a_purged_request_is_not_taken_for_it() {
    let creates = ["a", "b", "c"].map(|key| guarded(key, 0, Some("v")));
    let all = entries(1, 1, &[&creates[..], &creates, &[put("d", "v")]].concat());
    let disk = Disk::with(&all[3..6]);
    let database = disk.database(Role::Member, &all[..6]);
    assert_eq!(disk.summary(Some(&database)), "? ? ?");
}

#[test]
#[expect(clippy::large_stack_arrays, reason = "a test's stack has room")]
fn the_winner_of_a_conflict_is_the_deleted_value() {
    let all = entries(
        1,
        1,
        &[
            put("old", "purged"),
            guarded("pod", 0, Some("created")),
            guarded("pod", 3, Some("winner")),
            guarded("pod", 3, Some("loser")),
            guarded("pod", 4, None),
            guarded("pod", 4, Some("late")),
            put("plain", "last"),
            guarded("plain", 6, None),
            put("kept", "v"),
            guarded("kept", 1, None),
            put("other", "v"),
            compact(9),
        ],
    );
    for (first, is_confirmed) in [(0, true), (1, false)] {
        let disk = Disk::with(&all[first..]);
        let database = disk.database(Role::Member, &all);
        let (log, mut analysis) = disk.analyze(None, Some(&database)).unwrap();
        let mut found = Vec::new();
        last_values(
            &log,
            &disk.scratch,
            &mut analysis,
            (b"", 1..u64::MAX),
            |it| {
                found.push((it.key, it.value, it.is_confirmed));
                Ok::<_, Error>(())
            },
        )
        .unwrap();
        let plain = ("plain".into(), "last".into(), true);
        assert_eq!(
            found,
            [plain, ("pod".into(), "winner".into(), is_confirmed)]
        );
    }
}

#[test]
fn a_full_scratch_disk_fails_and_leaves_nothing() {
    let requests = vec![put("k", &"v".repeat(1000)); 3000];
    let disk = Disk::with(&entries(1, 1, &requests));
    disk.fs.limit_space(Some(disk.fs.used_bytes() + 100_000));
    let error = disk.analyze(None, None).unwrap_err();
    assert!(matches!(error, Error::Storage(_)), "{error}");
    assert!(
        disk.fs
            .shared()
            .read_dir("/tmp".as_ref())
            .unwrap()
            .is_empty()
    );
}

#[test]
fn the_key_index_does_not_grow_with_the_history() {
    let index_bytes = |count| {
        let (_, analysis) = Disk::with(&puts(1, 1..=count)).analyze(None, None).unwrap();
        analysis.last_state.unwrap().index_memory_bytes()
    };
    let (short, long) = (index_bytes(4000), index_bytes(40_000));
    assert!(long <= short * 2, "{short} {long}");
}

#[test]
fn a_v2_expiry_is_not_reported_as_no_change() {
    /// Keys that expire before the year 2000 are permanent.
    const NOW: i64 = 1 << 60;
    let requests = [("PUT", 0), ("SYNC", 5), ("SYNC", 15), ("DELETE", 0)];
    let entry = |(index, (method, time)): (u64, (&str, i64))| {
        let request = varve_v2store::Request {
            id: index,
            method: method.into(),
            path: "/1/k".into(),
            expiration: NOW + 10,
            time: NOW + time,
            ..varve_v2store::Request::default()
        };
        Entry {
            data: Some(request.encode().into()),
            ..puts(1, index..=index).remove(0)
        }
    };
    let all: Vec<_> = (1..).zip(requests).map(entry).collect();
    assert_eq!(Disk::with(&all).summary(None), "1 1 A R");
}
