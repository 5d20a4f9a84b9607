//! The outline agrees with the replay, and tells a power cut from a zeroed sector.
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions, SimFs};
use varve_wal::outline::{End, Outline};
use varve_wal::{RecordKind, Result, Wal, WalOptions};

use crate::support::{METADATA, dir, entry, open, options, segments, snapshot, state};

/// Writes what a Raft member would, and syncs as rarely as etcd or Varve does.
fn write_history(sim: &SimFs, seed: u64, segment_size_bytes: u64) -> Result<()> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let options = WalOptions {
        segment_size_bytes,
        ..options()
    };
    let mut wal = Wal::create(&sim.shared(), dir(), METADATA, options)?;
    let (mut term, mut commit, mut last) = (2, 0, 0);
    for _ in 0..12 {
        let is_elected = rng.u8(..5) == 0;
        if is_elected {
            (term, last) = (term + 1, rng.u64(commit..=last));
        }
        let first = last + 1;
        last += rng.u64(1..5);
        let entries: Vec<_> = (first..=last)
            .map(|index| entry(term, index, rng.usize(1..700)))
            .collect();
        let has_state = is_elected || rng.bool();
        if has_state {
            commit = rng.u64(commit..=last);
        }
        let gets_snapshot = rng.u8(..6) == 0;
        wal.save(
            has_state.then_some(&state(term, commit)),
            &entries,
            !gets_snapshot,
        )?;
        if gets_snapshot {
            last += rng.u64(..3);
            commit = last;
            wal.save_snapshot(&snapshot(term, last))?;
            wal.save(Some(&state(term, commit)), &[], false)?;
        }
        // Enough of them to fill a sector.
        for _ in 0..[0, 1, 30][rng.usize(..3)] {
            commit = rng.u64(commit..=last);
            wal.save(Some(&state(term, commit)), &[], false)?;
        }
    }
    for index in last + 1..last + 8 {
        wal.save(
            Some(&state(term, index - 1)),
            &[entry(term, index, 300)],
            true,
        )?;
    }
    wal.close()
}

fn assert_replay_agrees(sim: &SimFs, outline: &Outline, case: &str) {
    Wal::repair(&sim.shared(), dir()).unwrap();
    let snapshots = Wal::valid_snapshot_entries(&sim.shared(), dir()).unwrap();
    assert!(outline.valid_snapshots().eq(&snapshots), "{case}");
    let start = snapshots.last().unwrap();
    let (replay, _) = open(sim, start).unwrap();
    assert_eq!(
        replay.hard_state.unwrap_or_default(),
        outline.state,
        "{case}"
    );
    let replayed = replay.entries.iter().map(|it| (it.index, Some(it.term)));
    let outlined = (start.index + 1..=outline.last_index()).map(|it| (it, outline.term_at(it)));
    assert!(replayed.eq(outlined), "{case}");
}

#[test]
fn after_any_power_cut_the_end_is_not_corrupt_and_the_replay_agrees() {
    let mut torn_commits = 0;
    for seed in 0..12 {
        for operation in 0.. {
            let sim = SimFs::new();
            sim.fail_at(operation, Fault::Crash);
            let is_complete = write_history(&sim, seed, 16 << 10).is_ok();
            for draw in 0..3 {
                let image = sim.crash_image(CrashRule::Subset, operation * 3 + draw);
                if !Wal::exists(&image.shared(), dir()).unwrap() {
                    continue;
                }
                let case = format!("seed {seed}, operation {operation}, draw {draw}");
                let (outline, end) = Outline::read(&image.shared(), dir()).unwrap();
                match end {
                    End::Clean => {}
                    End::Torn(tail) => torn_commits += u32::from(tail.has_commit),
                    End::Hole(_) | End::Corrupt(_) => panic!("{case}: {end:?}"),
                }
                outline.check_header().expect(&case);
                assert_replay_agrees(&image, &outline, &case);
            }
            if is_complete {
                break;
            }
        }
    }
    assert!(torn_commits > 0, "no cut left a commit index after a hole");
}

#[test]
fn any_zeroed_sector_before_the_last_writes_is_corruption() {
    for seed in 0..10 {
        let sim = SimFs::new();
        write_history(&sim, seed, 64 << 10).unwrap();
        let path = dir().join(&segments(&sim)[0].0);
        let records = Wal::open_all_read_only(&sim.shared(), dir())
            .unwrap()
            .records()
            .unwrap();
        let entries: Vec<_> = records
            .flatten()
            .filter(|it| it.kind == RecordKind::Entry)
            .collect();
        for sector in 0..entries[entries.len() - 2].offset / 512 {
            let image = sim.crash_image(CrashRule::KeepAll, 0);
            let file = image.open(&path, OpenOptions::read_write()).unwrap();
            file.write_all_at(&[0; 512], sector * 512).unwrap();
            let (_, end) = Outline::read(&image.shared(), dir()).unwrap();
            assert!(
                matches!(end, End::Hole(_)),
                "seed {seed}, sector {sector}: {end:?}"
            );
        }
    }
}
