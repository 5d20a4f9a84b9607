//! The salvage reader returns only records that were written, and reports a gap for all others.
use std::path::Path;

use varve_vfs::{Fs as _, OpenOptions, SimFs};
use varve_wal::{Gap, Record, RecordKind, SegmentSalvage, Wal};

use crate::support::{create, entry, segments, state};

const COPY: &str = "/copy";

type Summary = (u64, RecordKind, Vec<u8>);

/// A second segment, whose checksum does not start at 0.
fn segment() -> Vec<u8> {
    let sim = SimFs::new();
    let mut log = create(&sim);
    for index in 1..=50 {
        log.save(Some(&state(3, index)), &[entry(3, index, 150)], true)
            .unwrap();
    }
    log.close().unwrap();
    segments(&sim).swap_remove(1).1
}

fn disk(bytes: &[u8]) -> SimFs {
    let sim = SimFs::new();
    let file = sim
        .open(Path::new(COPY), OpenOptions::create_new())
        .unwrap();
    file.write_all_at(bytes, 0).unwrap();
    sim
}

fn summary(record: Record) -> Summary {
    (record.offset, record.kind, record.data.to_vec())
}

fn salvage(sim: &SimFs) -> (Vec<Summary>, Vec<Gap>) {
    let (mut records, mut gaps) = (Vec::new(), Vec::new());
    for item in SegmentSalvage::open(&sim.shared(), Path::new(COPY)).unwrap() {
        match item {
            Ok(record) => records.push(summary(record)),
            Err(gap) => gaps.push(gap),
        }
    }
    (records, gaps)
}

/// Returns how many records were lost, after checking that each lies in a gap.
fn lost(written: &[Summary], sim: &SimFs) -> usize {
    let (records, gaps) = salvage(sim);
    assert!(records.iter().all(|record| written.contains(record)));
    for record in written.iter().filter(|record| !records.contains(record)) {
        assert!(
            gaps.iter().any(|gap| gap.bytes.contains(&record.0)),
            "{record:?} {gaps:?}"
        );
    }
    written.len() - records.len()
}

#[test]
fn an_intact_segment_matches_the_strict_reader_under_any_name() {
    let sim = disk(&segment());
    let strict = Wal::open_segment_read_only(&sim.shared(), Path::new(COPY)).unwrap();
    let strict: Vec<_> = strict
        .records()
        .unwrap()
        .map(|r| summary(r.unwrap()))
        .collect();
    assert!(strict.len() > 30);
    assert_eq!(salvage(&sim), (strict, Vec::new()));
}

#[test]
fn any_bit_flip_loses_at_most_two_records() {
    let bytes = segment();
    let written = salvage(&disk(&bytes)).0;
    for bit in 0..8 * 700 {
        let mut bytes = bytes.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(lost(&written, &disk(&bytes)) <= 2, "bit {bit}");
    }
}

#[test]
fn reading_resumes_after_a_zeroed_sector() {
    let bytes = segment();
    let written = salvage(&disk(&bytes)).0;
    for start in (0..bytes.len() - 1024).step_by(512) {
        let mut bytes = bytes.clone();
        bytes[start..start + 512].fill(0);
        assert!(
            (1..=9).contains(&lost(&written, &disk(&bytes))),
            "offset {start}"
        );
    }
}

#[test]
fn any_truncation_leaves_a_prefix() {
    let bytes = segment();
    let written = salvage(&disk(&bytes)).0;
    for len in 0..1000 {
        let (records, gaps) = salvage(&disk(&bytes[..len]));
        assert_eq!(records, written[..records.len()]);
        let next = written[records.len()].0;
        // A cut between two records, or in the padding, leaves no trace.
        assert!(
            gaps.len() == 1 || (records.len() >= 2 && len as u64 <= next),
            "{len}"
        );
    }
}
