use varve_vfs::{CrashRule, Fault, SimFs};

use super::*;

const OLD: [&str; 4] = ["snap/db", "snap/1.snap", "repair", "corrupt/1/db"];
const NEW_FILES: [&str; 3] = ["snap/db", "wal/0.wal", "archive-origin"];
const SEGMENTS: [&str; 2] = ["0.wal", "1.wal"];

fn write(fs: &DynFs, path: &Path, text: &str) -> Result<(), StartError> {
    durable::create_dir_all(&**fs, &parent_dir(path), DIR_MODE)
        .and_then(|()| durable::write_file(&**fs, path, text.as_bytes(), 0o600))
        .map_err(unusable(path))
}

fn disk(dir: &DataDir) -> SimFs {
    let disk = SimFs::new();
    let paths = OLD.map(|name| dir.member().join(name)).into_iter();
    for path in paths.chain(SEGMENTS.map(|name| dir.wal.join(name))) {
        write(&disk.shared(), &path, "old").unwrap();
    }
    disk
}

/// What the command does for the plan `id`.
fn apply(disk: &SimFs, dir: &DataDir) -> Result<(), StartError> {
    let mut swap = Swap::new(disk.shared(), dir.clone());
    if let Some(record) = swap.pending()? {
        return swap.finish(&record);
    }
    if swap.latest()?.is_some_and(|record| record.id == "id") {
        return swap.abandon();
    }
    let record = commit(&mut swap)?;
    swap.finish(&record)
}

fn commit(swap: &mut Swap) -> Result<Record, StartError> {
    let record = Record {
        id: "id".to_owned(),
        replaced: swap.next_name()?,
        report: String::new(),
    };
    let root = swap.begin()?;
    for name in NEW_FILES {
        write(&swap.fs, &root.join(MEMBER).join(name), "new")?;
    }
    swap.commit(&record)?;
    Ok(record)
}

/// A disk on which Varve 0.5 has passed the commit point.
fn committed_by_0_5(dir: &DataDir) -> SimFs {
    let (disk, work) = (disk(dir), dir.recovery());
    for name in NEW_FILES {
        write(&disk.shared(), &work.join("new/member").join(name), "new").unwrap();
    }
    let record = r#"{"id":"id","replaced":"before-recovery-1","report":""}"#;
    write(&disk.shared(), &work.join("plan"), record).unwrap();
    disk
}

fn layouts() -> [DataDir; 4] {
    [
        None,
        Some("/log"),
        Some("/data/log"),
        Some("/data/member/log"),
    ]
    .map(|wal| DataDir::new("/data".as_ref(), wal.map(Path::new)))
}

fn is_old(disk: &SimFs, dir: &DataDir) -> bool {
    has(disk, &dir.member(), &OLD, "old") && has(disk, &dir.wal, &SEGMENTS, "old")
}

fn has_leftovers(disk: &SimFs, dir: &DataDir) -> bool {
    let work = [dir.recovery(), dir.wal.join(STAGED_WAL)];
    work.iter().any(|it| disk.shared().exists(it).unwrap())
}

fn has(disk: &SimFs, dir: &Path, names: &[&str], text: &str) -> bool {
    let fs = disk.shared();
    (names.iter()).all(|name| {
        fs.read(&dir.join(name))
            .is_ok_and(|found| found == text.as_bytes())
    })
}

fn is_replaced(disk: &SimFs, dir: &DataDir) -> bool {
    let (fs, replaced) = (disk.shared(), dir.root.join("before-recovery-1"));
    let old_wal = match dir.wal.strip_prefix(dir.member()) {
        Ok(inner) => replaced.join(inner),
        Err(_) => dir.wal.join("before-recovery-1"),
    };
    has(disk, &replaced, &OLD, "old")
        && has(disk, &old_wal, &SEGMENTS, "old")
        && has(disk, &dir.member(), &["snap/db", "archive-origin"], "new")
        && has(disk, &dir.wal, &["0.wal"], "new")
        && !fs.exists(&dir.member().join("repair")).unwrap()
        && !fs.exists(&dir.wal.join("1.wal")).unwrap()
}

#[test]
fn after_a_crash_the_member_is_old_new_or_blocked_and_the_run_resumes() {
    let starts: [fn(&DataDir) -> SimFs; 2] = [disk, committed_by_0_5];
    for (dir, start) in layouts().iter().flat_map(|dir| starts.map(|it| (dir, it))) {
        let healthy = start(dir);
        let before = healthy.op_count();
        apply(&healthy, dir).unwrap();
        let operations = healthy.op_count() - before;
        assert!(is_replaced(&healthy, dir));
        for op in 0..operations {
            let cut = start(dir);
            cut.fail_at(cut.op_count() + op, Fault::Crash);
            let _cut_off = apply(&cut, dir);
            for rule in CrashRule::ALL {
                let image = cut.crash_image(rule, op);
                let what = format!(
                    "{}, operation {op} of {operations}, {rule:?}",
                    dir.wal.display()
                );
                let is_blocked = image.shared().exists(&dir.recovery()).unwrap();
                assert!(
                    is_blocked || is_old(&image, dir) || is_replaced(&image, dir),
                    "{what}"
                );
                apply(&image, dir).unwrap_or_else(|error| panic!("{what}: {error}"));
                assert!(
                    is_replaced(&image, dir) && !has_leftovers(&image, dir),
                    "{what}"
                );
            }
        }
    }
}

#[test]
fn a_lack_of_space_is_found_before_any_old_file_moves() {
    for dir in layouts() {
        for spare_bytes in (0..).step_by(4096) {
            let disk = disk(&dir);
            disk.limit_space(Some(disk.used_bytes() + spare_bytes));
            let mut swap = Swap::new(disk.shared(), dir.clone());
            let Ok(record) = commit(&mut swap) else {
                swap.abandon().unwrap();
                assert!(is_old(&disk, &dir) && !has_leftovers(&disk, &dir));
                continue;
            };
            let written = disk.counts().written_bytes;
            swap.finish(&record).unwrap();
            assert!(spare_bytes > 0 && is_replaced(&disk, &dir));
            assert_eq!(disk.counts().written_bytes, written);
            break;
        }
    }
}

#[test]
fn the_files_from_an_earlier_recovery_on_the_wal_volume_are_kept() {
    let dir = DataDir::new("/data".as_ref(), Some("/log".as_ref()));
    let disk = disk(&dir);
    write(
        &disk.shared(),
        "/log/before-recovery-1/0.wal".as_ref(),
        "older",
    )
    .unwrap();
    apply(&disk, &dir).unwrap();
    assert!(has(&disk, &dir.wal, &["before-recovery-1/0.wal"], "older"));
    assert!(has(&disk, &dir.wal, &["before-recovery-2/0.wal"], "old"));
}
