//! File systems that lack an optional call.
use std::collections::BTreeSet;
use std::io::ErrorKind;

use varve_vfs::{Fs as _, OpenOptions, SimFs, grow_reserve};

#[test]
fn a_reserve_is_written_only_where_preallocation_does_nothing() {
    const LEN: u64 = 200 << 10;
    for written_bytes in [0, LEN] {
        let disk = SimFs::new();
        if written_bytes > 0 {
            disk.ignore_preallocation();
        }
        disk.limit_space(Some(LEN));
        let file = disk.open("/r".as_ref(), OpenOptions::create()).unwrap();
        for (held, len) in [(0, 8192), (8192, LEN), (0, LEN)] {
            grow_reserve(&*file, held, len).unwrap();
            assert_eq!((disk.used_bytes(), file.len().unwrap()), (len, len));
        }
        assert_eq!(disk.counts().written_bytes, written_bytes);
        let bytes = disk.read("/r".as_ref()).unwrap();
        let distinct: BTreeSet<_> = bytes.chunks(8).collect();
        assert!(distinct.len() as u64 >= written_bytes / 8);
        let error = grow_reserve(&*file, LEN, 2 * LEN).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }
}

/// procfs has no syncs, memory maps or size.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn errors_name_the_missing_feature() {
    use varve_vfs::{Map, RealFs, available_bytes};

    let path = "/proc/self/status".as_ref();
    let file = RealFs.open(path, OpenOptions::read_only()).unwrap();
    let mapped = Map::new(file.as_real().unwrap(), 4096, path);
    for (outcome, feature) in [
        (file.sync_data(), "syncing files"),
        (
            RealFs.sync_dir("/proc/self".as_ref()),
            "syncing directories",
        ),
        (mapped.map(drop), "memory maps"),
    ] {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains(feature), "{error}");
    }
    assert_eq!(available_bytes(&*file).unwrap(), None);
}
