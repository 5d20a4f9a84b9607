//! Any bytes as the newest segment of a log: reading, verifying, repairing and opening end with a value
//! or an error, and agree with each other.
#![no_main]
use std::path::Path;

use libfuzzer_sys::fuzz_target;
use varve_fuzz::{MemoryFs, look_at, start};
use varve_wal::SegmentSalvage;

/// The salvage reader's records and gaps follow each other without overlapping.
fn salvage(disk: &MemoryFs, segment: &Path) {
    let mut end = 0;
    for item in SegmentSalvage::open(&disk.shared(), segment).expect("the segment exists") {
        let bytes = match item {
            Ok(record) => record.offset..record.offset + record.frame_bytes,
            Err(gap) => gap.bytes,
        };
        assert_eq!(bytes.start, end);
        end = bytes.end;
    }
}

fuzz_target!(|data: &[u8]| {
    let disk = MemoryFs::default();
    let dir = Path::new("/wal");
    let segment = dir.join("0000000000000000-0000000000000000.wal");
    disk.put(segment.clone(), data.to_vec());
    salvage(&disk, &segment);
    look_at(&disk, dir);
    start(&disk, dir);
});
