//! Opening a B+tree database after torn writes and corrupt meta pages.

use std::path::Path;

use varve_mvcc::{Db, EngineKind};
use varve_vfs::{CrashRule, Fs as _, OpenOptions, SimFs};

use super::support::{Fixture, PATH};

fn overwrite(disk: &SimFs, path: &Path, offset: usize, bytes: &[u8]) {
    let file = disk.open(path, OpenOptions::read_write()).unwrap();
    file.write_all_at(bytes, offset as u64).unwrap();
}

#[test]
fn a_torn_value_that_contains_another_log_is_dropped() {
    let segment = Path::new(PATH).join("db.wal/0000000000000000-0000000000000000.wal");
    let other = Fixture::new(EngineKind::Btree);
    let db = other.open();
    for n in 0..50_u8 {
        db.put([n], "").unwrap();
    }
    let records = &other.disk.read(&segment).unwrap()[..4096];

    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("before", "").unwrap();
    let old = fixture.disk.read(&segment).unwrap();
    // One of the copies is aligned like a record.
    let copies = [records, &[1]].concat().repeat(8);
    db.put("torn", [&[1; 2048], &copies[..]].concat()).unwrap();
    let disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    // The sector with the entry's header did not reach the disk.
    overwrite(&disk, &segment, 0, &old[..512]);

    let db = Db::options().file_system(disk.shared()).open(PATH).unwrap();
    assert!(db.contains_key("before").unwrap());
}

#[test]
fn a_corrupt_meta_page_loses_no_commit_that_bypassed_the_log() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("large", vec![7; 2 << 20]).unwrap();
    let crashed = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    let path = Path::new(PATH).join("db");
    let bytes = crashed.read(&path).unwrap();
    let txid = |page: usize| u64::from_le_bytes(bytes[page + 64..page + 72].try_into().unwrap());
    for page in [0, 4096] {
        let flips = (page..page + 88)
            .step_by(4)
            .map(|at| (at, vec![bytes[at] ^ 1]));
        for (at, corrupt) in flips.chain([(page, vec![0; 4096])]) {
            let disk = crashed.crash_image(CrashRule::KeepAll, 0);
            overwrite(&disk, &path, at, &corrupt);
            // A wrong token in the newest page looks like another database's checksum file.
            if at >= page + 80 && txid(page) > txid(4096 - page) {
                let opened = Db::options().file_system(disk.shared()).open(PATH);
                assert!(opened.unwrap_err().to_string().contains("delete that file"));
                disk.remove_file(&path.with_extension("sums")).unwrap();
            }
            for read_only in [true, false, true] {
                let options = Db::options().file_system(disk.shared());
                let db = options.read_only(read_only).open(PATH).unwrap();
                assert!(db.get("large").unwrap().is_some(), "offset {at}");
            }
        }
    }
}
