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
    let (fs, id) = (disk.shared(), "id".to_owned());
    let mut swap = Swap::new(fs.clone(), dir.clone());
    if let Some(record) = swap.pending()? {
        return swap.finish(&record);
    }
    if swap.latest()?.is_some_and(|record| record.id == id) {
        return swap.abandon();
    }
    let (replaced, report) = (swap.next_name()?, String::new());
    let root = swap.begin()?;
    for name in NEW_FILES {
        write(&fs, &root.join(MEMBER).join(name), "new")?;
    }
    let record = Record {
        id,
        replaced,
        report,
    };
    swap.commit(&record)?;
    swap.finish(&record)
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
    let old_wal = if dir.wal == dir.default_wal() {
        replaced.join(WAL)
    } else {
        dir.wal.join("before-recovery-1")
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
    for wal in [None, Some("/log"), Some("/data/log")] {
        let dir = DataDir::new("/data".as_ref(), wal.map(Path::new));
        let healthy = disk(&dir);
        let before = healthy.op_count();
        apply(&healthy, &dir).unwrap();
        let operations = healthy.op_count() - before;
        assert!(is_replaced(&healthy, &dir));
        for op in 0..operations {
            let cut = disk(&dir);
            cut.fail_at(cut.op_count() + op, Fault::Crash);
            let _cut_off = apply(&cut, &dir);
            for rule in CrashRule::ALL {
                let (image, what) = (
                    cut.crash_image(rule, op),
                    format!("{wal:?}, operation {op}, {rule:?}"),
                );
                let is_blocked = || image.shared().exists(&dir.recovery()).unwrap();
                let is_old = has(&image, &dir.member(), &OLD, "old")
                    && has(&image, &dir.wal, &SEGMENTS, "old");
                assert!(
                    is_blocked() || is_old || is_replaced(&image, &dir),
                    "{what}"
                );
                apply(&image, &dir).unwrap_or_else(|error| panic!("{what}: {error}"));
                assert!(is_replaced(&image, &dir) && !is_blocked(), "{what}");
            }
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
