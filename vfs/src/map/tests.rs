//! What the map gives, what it only asks for, and what is said when it cannot give.
use std::fs::File;
use std::hint::black_box;
use std::io::Write;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Output};

use memmap2::MmapOptions;

use super::Map;

#[test]
fn asking_for_any_place_changes_nothing() {
    // Inside, across the end of the file, behind the map, and where addresses end.
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&[7; 8192]).unwrap();
    let map = Map::new(&file, 1 << 20, Path::new("none")).unwrap();
    for offset in [
        0,
        63,
        8191,
        8192,
        (1 << 20) - 1,
        1 << 20,
        1 << 40,
        usize::MAX - 1,
    ] {
        map.prefetch(offset, 256);
        map.will_need(offset, 1 << 19);
    }
    assert_eq!(map.slice(0, 8192), Some(&[7; 8192][..]));
    assert_eq!(map.slice((1 << 20) - 1, 2), None);
    assert_eq!(map.slice(usize::MAX, 2), None);
}

#[test]
fn a_locked_map_reads_as_any_other() {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&[7; 8192]).unwrap();
    let map = Map::new(&file, 1 << 15, Path::new("none")).unwrap();
    match map.lock(8192) {
        Ok(()) => {}
        // Where processes may not lock this much.
        Err(error) => assert!(
            matches!(error.raw_os_error(), Some(libc::ENOMEM | libc::EPERM)),
            "{error}"
        ),
    }
    // The part behind the file's end is locked when it comes.
    file.write_all(&[8; 4096]).unwrap();
    assert_eq!(map.slice(8192, 4096), Some(&[8; 4096][..]));
    assert_eq!(map.slice(0, 8192), Some(&[7; 8192][..]));
}

/// Names the file that a child of a test maps.
const CHILD: &str = "VARVE_TEST_MAPPED_FILE";

/// Runs this test again in a process of its own, which may end as it likes.
fn in_a_child(test: &str, path: &Path) -> Output {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("map::tests::{test}"), "--nocapture"])
        .env(CHILD, path)
        .output()
        .unwrap()
}

/// Four pages, and a map of more than that.
fn mapped(path: &Path) -> (File, Map) {
    let mut file = File::options()
        .create(true)
        .truncate(true)
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    file.write_all(&[7; 16384]).unwrap();
    let map = Map::new(&file, 1 << 20, path).unwrap();
    (file, map)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_page_that_cannot_be_read_is_named_before_the_process_ends_by_the_signal() {
    if let Some(path) = std::env::var_os(CHILD) {
        // Others come and go: the handler finds the right one.
        let others: Vec<_> = (0..60)
            .map(|_| mapped(&Path::new(&path).with_extension("other")))
            .collect();
        let (file, map) = mapped(path.as_ref());
        drop(others);
        let bytes = map.slice(0, 16384).unwrap();
        assert_eq!(black_box(bytes)[12345], 7);
        file.set_len(8192).unwrap();
        panic!("read {}", black_box(bytes)[12345]);
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let test = "a_page_that_cannot_be_read_is_named_before_the_process_ends_by_the_signal";
    let output = in_a_child(test, &path);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.signal(), Some(libc::SIGBUS), "{said}");
    let line = format!("fatal: failed to read {} at offset 12345: ", path.display());
    assert!(said.lines().any(|l| l.starts_with(&line)), "{said}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_fault_in_somebody_elses_map_is_none_of_our_business() {
    if let Some(path) = std::env::var_os(CHILD) {
        let (file, _ours) = mapped(path.as_ref());
        let theirs = MmapOptions::new()
            .len(16384)
            .map_raw_read_only(&file)
            .unwrap();
        file.set_len(8192).unwrap();
        let at = theirs.as_ptr().wrapping_add(12345);
        // SAFETY: inside the map; the fault is what the test is about.
        panic!("read {}", unsafe { at.read_volatile() });
    }
    let dir = tempfile::tempdir().unwrap();
    let test = "a_fault_in_somebody_elses_map_is_none_of_our_business";
    let output = in_a_child(test, &dir.path().join("db"));
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.signal(), Some(libc::SIGBUS), "{said}");
    assert!(!said.contains("failed to read"), "{said}");
}
