use std::io::Read as _;

use flate2::read::GzDecoder;

use super::archive::tidy;
use super::*;

fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn a_full_file_gives_way_and_no_line_is_lost_or_cut() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("logs/etcd.log");
    let rotation = LogRotation {
        max_bytes: 100,
        ..LogRotation::default()
    };
    let line = [b"0123456789".repeat(3), b"\n".to_vec()].concat();
    let write = |count: usize| {
        let mut file = RotatingFile::open(&path, rotation).unwrap();
        for _ in 0..count {
            file.write_all(&line).unwrap();
        }
    };
    write(2);
    // A restart goes on with the file.
    write(5);
    let dir = path.parent().unwrap();
    let names = names(dir);
    assert_eq!(names.len(), 3, "{names:?}");
    assert_eq!(names.last().unwrap(), "etcd.log");
    let mut lines = 0;
    for name in &names {
        let text = std::fs::read(dir.join(name)).unwrap();
        assert!(text.len() <= 100 && text.chunks(line.len()).all(|l| l == line));
        lines += text.len() / line.len();
    }
    assert_eq!(lines, 7);
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn old_files_are_removed_by_age_and_number_and_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.log");
    let now = UNIX_EPOCH + Duration::from_secs(1_795_243_476);
    let days_ago = |days: u64| {
        let time = written_time(now - Duration::from_hours(24 * days), false);
        old_name(&path, &time)
    };
    let others = ["a-b.log", "a.log", "b-2026-11-21T06-44-36.000.log"];
    for name in others {
        std::fs::write(dir.path().join(name), "x").unwrap();
    }
    for days in 1..=5 {
        std::fs::write(days_ago(days), format!("{days}")).unwrap();
    }
    let rotation = LogRotation {
        max_age_days: 3,
        max_backups: 2,
        compress: true,
        ..LogRotation::default()
    };
    // Again with what it left.
    for _ in 0..2 {
        tidy(&path, rotation, now).unwrap();
        let mut expected = others.map(str::to_owned).to_vec();
        for days in [1, 2] {
            let name = days_ago(days);
            let name = name.file_name().unwrap().to_str().unwrap();
            expected.push(format!("{name}.gz"));
        }
        expected.sort();
        assert_eq!(names(dir.path()), expected);
    }
    let whole = format!("{}.gz", days_ago(2).display());
    let mut text = String::new();
    GzDecoder::new(File::open(whole).unwrap())
        .read_to_string(&mut text)
        .unwrap();
    assert_eq!(text, "2");

    for days in 3..=5 {
        std::fs::write(days_ago(days), "x").unwrap();
    }
    let rotation = LogRotation {
        max_age_days: 4,
        ..LogRotation::default()
    };
    tidy(&path, rotation, now).unwrap();
    assert!(days_ago(4).exists() && !days_ago(5).exists());
}

#[test]
fn old_files_are_named_by_the_time() {
    let time = UNIX_EPOCH + Duration::from_millis(1_795_243_476_123);
    assert_eq!(written_time(time, false), "2026-11-21T06-44-36.123");
    // Whatever this machine's zone is, it is less than a day off.
    let local = written_time(time, true);
    assert!(
        local.starts_with("2026-11-2") && local.ends_with("36.123"),
        "{local}"
    );
}

#[test]
fn a_device_is_never_rotated() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.log");
    std::os::unix::fs::symlink("/dev/null", &path).unwrap();
    let mut log = RotatingFile::open(&path, LogRotation::default()).unwrap();
    log.rotate().unwrap();
    assert!(path.is_symlink());
}

#[test]
fn a_deleted_file_is_recreated_at_the_next_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.log");
    let rotation = LogRotation {
        max_bytes: 10,
        ..LogRotation::default()
    };
    let mut log = RotatingFile::open(&path, rotation).unwrap();
    log.write_all(b"first\n").unwrap();
    std::fs::remove_file(&path).unwrap();
    log.write_all(b"second\n").unwrap();
    assert_eq!(names(dir.path()), ["a.log"]);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "second\n");
}
