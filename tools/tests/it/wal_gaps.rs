//! `etcd-dump-wal` on a single segment, and with `--skip-corrupt`.
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::member_fixture::{append, create_wal, files, put_entry};
use crate::tool::{Run, run, run_in};

const ENTRIES: u64 = 50;

/// Writes a WAL of several segments and returns them.
fn write(data_dir: &Path) -> Vec<PathBuf> {
    let mut wal = create_wal(data_dir);
    for index in 1..=ENTRIES {
        append(&mut wal, put_entry(3, index, 250));
    }
    wal.close().unwrap();
    let mut segments = files(data_dir);
    segments.retain(|path| path.extension().unwrap() == "wal");
    assert!(segments.len() >= 4);
    segments
}

/// The exit code, the entries and the gaps.
fn listing(path: &Path, flags: &[&str]) -> (i32, Vec<Json>, Vec<Json>) {
    let Run { code, out, .. } = run("etcd-dump-wal", &[&["--json"], flags].concat(), path);
    let lines = out
        .lines()
        .map(|line| serde_json::from_str::<Json>(line).unwrap());
    let (entries, gaps) = lines.skip(1).partition(|line| line["kind"] == "entry");
    (code.unwrap(), entries, gaps)
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(path).unwrap();
    change(&mut bytes);
    std::fs::write(path, bytes).unwrap();
}

fn offset(entry: &Json) -> usize {
    usize::try_from(entry["offset"].as_u64().unwrap()).unwrap()
}

#[test]
fn every_mode_reads_a_single_segment_under_any_name() {
    let scratch = tempfile::tempdir().unwrap();
    let segments = write(scratch.path());
    let all: Vec<_> = segments
        .iter()
        .flat_map(|path| listing(path, &[]).1)
        .collect();
    assert_eq!(all, listing(scratch.path(), &[]).1);
    let copy = scratch.path().join("copy");
    for segment in &segments {
        std::fs::copy(segment, &copy).unwrap();
        for mode in [
            "--raw",
            "--stat",
            "--verify",
            "--members",
            "--skip-corrupt",
            "--start-index=3",
        ] {
            let Run { code, err, .. } = run("etcd-dump-wal", &[mode], &copy);
            assert_eq!((code, &*err), (Some(0), ""), "{mode} {segment:?}");
        }
    }
    let entries = listing(&segments[1], &[]).1;
    let start = format!("--start-index={}", entries[2]["index"]);
    assert_eq!(listing(&segments[1], &[&start]).1, entries[2..]);
}

#[test]
fn a_segment_may_replace_entries_from_before_it() {
    let scratch = tempfile::tempdir().unwrap();
    let mut wal = create_wal(scratch.path());
    let first: Vec<_> = (1..=20).map(|index| put_entry(1, index, 250)).collect();
    wal.save(None, &first, false).unwrap();
    wal.save(None, &[put_entry(1, 21, 10)], false).unwrap();
    append(&mut wal, put_entry(2, 18, 10));
    wal.close().unwrap();
    let second = scratch
        .path()
        .join("member/wal/0000000000000001-0000000000000015.wal");
    let (code, entries, _) = listing(&second, &[]);
    assert_eq!(
        (code, entries.len(), &entries[0]["index"]),
        (0, 1, &18.into())
    );
    for mode in ["--stat", "--verify"] {
        assert_eq!(
            run("etcd-dump-wal", &[mode], &second).code,
            Some(0),
            "{mode}"
        );
    }
}

#[test]
fn a_file_that_is_not_a_segment_is_rejected() {
    let scratch = tempfile::tempdir().unwrap();
    std::fs::write(scratch.path().join("db"), [7; 100]).unwrap();
    for (path, cause) in [
        ("db", "not a WAL segment"),
        ("absent.wal", "absent.wal: No such file"),
    ] {
        let Run { code, err, .. } = run_in(scratch.path(), "etcd-dump-wal", &[path]);
        assert_eq!(code, Some(1));
        assert!(err.contains(cause), "{err}");
    }
}

#[test]
fn skip_corrupt_names_the_bytes_and_entries_of_each_gap() {
    let scratch = tempfile::tempdir().unwrap();
    let segments = write(scratch.path());
    let intact = listing(scratch.path(), &["--skip-corrupt"]);
    assert_eq!(intact, listing(scratch.path(), &[]));
    let removed = listing(&segments[2], &[]).1;
    let at = offset(&intact.1[4]);
    edit(&segments[0], |bytes| bytes[at + 100] ^= 1);
    std::fs::remove_file(&segments[2]).unwrap();
    assert_eq!(listing(scratch.path(), &[]).1.len(), 4);
    let (first, last) = (&removed[0]["index"], &removed.last().unwrap()["index"]);
    let expected = intact.1.len() - 1 - removed.len();
    for (mode, prefix) in [("--members", "   3\t"), ("--raw", "Entry: ")] {
        let Run { code, out, err } =
            run("etcd-dump-wal", &["--skip-corrupt", mode], scratch.path());
        assert_eq!(code, Some(1));
        assert_eq!(
            out.lines().filter(|line| line.starts_with(prefix)).count(),
            expected
        );
        let gap = format!(
            "{}:{at}: checksum mismatch; entry 5 is missing",
            segments[0].display()
        );
        assert!(err.contains(&gap), "{err}");
        assert!(
            err.contains(&format!("entries {first} to {last} are missing")),
            "{err}"
        );
    }
}

#[test]
fn a_torn_tail_is_a_note_but_a_zeroed_record_before_valid_ones_is_an_error() {
    let scratch = tempfile::tempdir().unwrap();
    let segments = write(scratch.path());
    let entries = listing(&segments[1], &[]).1;
    edit(&segments[1], |bytes| {
        bytes.truncate(offset(&entries[8]) + 50);
    });
    let (code, found, gaps) = listing(&segments[1], &["--skip-corrupt"]);
    assert_eq!((code, found.len(), &gaps[0]["torn"]), (0, 8, &true.into()));
    assert_eq!(listing(scratch.path(), &["--skip-corrupt"]).0, 1);
    edit(&segments[1], |bytes| {
        bytes[offset(&entries[2])..][..8].fill(0);
    });
    let (code, found, gaps) = listing(&segments[1], &["--skip-corrupt"]);
    assert_eq!((code, found.len(), &gaps[0]["torn"]), (1, 7, &false.into()));
}

#[test]
fn random_flips_and_truncation_never_hide_or_alter_an_entry() {
    let scratch = tempfile::tempdir().unwrap();
    let segments = write(scratch.path());
    let written = listing(scratch.path(), &[]).1;
    for seed in 0..150 {
        let mut rng = fastrand::Rng::with_seed(seed);
        // Truncating the newest segment is indistinguishable from a crash.
        let segment = &segments[rng.usize(..segments.len() - 1)];
        let original = std::fs::read(segment).unwrap();
        let is_cut = seed % 4 == 0;
        edit(segment, |bytes| {
            let at = rng.usize(..bytes.len());
            if is_cut {
                bytes.truncate(at);
            } else {
                bytes[at] ^= 1 << rng.u8(..8);
            }
        });
        let (code, found, gaps) = listing(scratch.path(), &["--skip-corrupt"]);
        assert!(
            found.iter().all(|entry| written.contains(entry)),
            "seed {seed}"
        );
        assert_eq!(code, i32::from(!gaps.is_empty()), "seed {seed}");
        assert!(is_cut || found.len() + 2 >= written.len(), "seed {seed}");
        for lost in written.iter().filter(|entry| !found.contains(entry)) {
            let index = lost["index"].as_u64();
            let covers = |gap: &Json| {
                gap["previous_index"].as_u64() < index
                    && index < gap["next_index"].as_u64().or(Some(u64::MAX))
            };
            assert!(gaps.iter().any(covers), "seed {seed}: {index:?} {gaps:?}");
        }
        std::fs::write(segment, original).unwrap();
    }
}
