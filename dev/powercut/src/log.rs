//! A workload for the WAL: creation, appends, segment rotation, a snapshot record and purging.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use varve_mvcc::vfs::{DynFs, RealFs};
use varve_wal::proto::raftpb::{ConfState, Entry, HardState};
use varve_wal::proto::walpb::Snapshot;
use varve_wal::{Appender, Wal, WalOptions};

use crate::workload::{Acknowledge, Workload};

/// Step `n` appends entry `n`.
const ENTRIES: u64 = 12;
const SNAPSHOT_INDEX: u64 = 8;
const METADATA: &[u8] = b"member";

pub(crate) struct Log;

/// Three entries fill a segment.
fn options() -> WalOptions {
    WalOptions {
        segment_size_bytes: 24 << 10,
        ..WalOptions::default()
    }
}

fn entry(index: u64) -> Entry {
    let mut data = vec![0; 9000];
    fastrand::Rng::with_seed(index).fill(&mut data);
    Entry {
        r#type: 0,
        term: 1,
        index,
        data: Some(data.into()),
    }
}

fn append(log: &mut Appender, index: u64) -> Result<()> {
    let state = HardState {
        term: 1,
        vote: 1,
        commit: index,
    };
    log.save(Some(&state), &[entry(index)], true)?;
    Ok(())
}

impl Workload for Log {
    fn run(&self, fs: &DynFs, dir: &Path, acknowledge: Acknowledge<'_>) -> Result<()> {
        let dir = &dir.join("wal");
        acknowledge(0)?;
        let mut log = Wal::create(fs, dir, METADATA, options())?;
        for index in 1..=ENTRIES {
            append(&mut log, index)?;
            acknowledge(usize::try_from(index)?)?;
            if index == SNAPSHOT_INDEX {
                log.save_snapshot(&Snapshot {
                    index,
                    term: 1,
                    conf_state: Some(ConfState::default()),
                })?;
                log.release_to(index)?;
                let purged = varve_wal::purge(fs, dir, 1)?;
                ensure!(!purged.is_empty(), "the workload purged no segment");
            }
        }
        Ok(log.close()?)
    }

    fn check(&self, dir: &Path, acknowledged: usize) -> Result<()> {
        let (fs, dir) = (&RealFs::shared(), &dir.join("wal"));
        let acknowledged = u64::try_from(acknowledged)?;
        if !Wal::exists(fs, dir)? {
            ensure!(acknowledged == 0, "the WAL is missing");
            Wal::create(fs, dir, METADATA, options())?.close()?;
        }
        let start = Wal::valid_snapshot_entries(fs, dir)?.pop();
        let start = start.context("the WAL has no snapshot record")?;
        ensure!(
            acknowledged <= SNAPSHOT_INDEX || start.index == SNAPSHOT_INDEX,
            "the snapshot record is lost"
        );
        let read = || Wal::open(fs, dir, &start, options())?.read_all();
        let (replay, mut log) = match read() {
            Err(torn) if torn.is_repairable() => Wal::repair(fs, dir).and_then(|_| read()),
            opened => opened,
        }?;
        let last = log.last_index();
        let commit = replay.hard_state.map_or(0, |state| state.commit);
        ensure!(
            last.min(commit) >= acknowledged,
            "acknowledged writes are lost: the last index is {last}, and the commit index {commit}"
        );
        let expected: Vec<_> = (start.index + 1..=last).map(entry).collect();
        ensure!(replay.entries == expected, "the entries differ");
        ensure!(replay.metadata == METADATA, "the metadata differs");
        append(&mut log, last + 1)?;
        log.close()?;
        Wal::verify(fs, dir, &start)?;
        Ok(())
    }
}
