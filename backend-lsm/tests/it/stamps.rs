//! The stamp at the end of each commit and in each log's header.
use varve_backend::{Engine, Stamp};
use varve_backend_lsm::{LsmOptions, LsmSalvage};
use varve_vfs::{Fs as _, SimFs};

use crate::common::{open, revisions, stamp, stamp_of, stamped, stamps_survive_any_crash, tiny};

fn salvaged(fs: &SimFs) -> Option<Stamp> {
    LsmSalvage::open(&fs.shared(), "/db".as_ref())
        .unwrap()
        .stamp()
}

#[test]
fn the_stamp_is_atomic_with_its_commit() {
    stamps_survive_any_crash(&tiny());
}

#[test]
fn readers_find_the_stamp_in_a_commit_or_in_an_empty_log() {
    let fs = SimFs::new();
    let read_only = LsmOptions {
        read_only: true,
        ..tiny()
    };
    for n in 1..=8 {
        let db = open(&fs.shared(), "/db".as_ref(), tiny());
        db.commit(&stamped(n)).unwrap();
        match n % 3 {
            0 => drop(db.checkpoint(format!("/copy{n}").as_ref()).unwrap()),
            1 => db.commit(&revisions(0, 1, 10)).unwrap(),
            _ => {}
        }
        drop(db);
        assert_eq!(
            stamp_of(&open(&fs.shared(), "/db".as_ref(), read_only.clone())),
            Some(stamp(n))
        );
        assert_eq!(salvaged(&fs), Some(stamp(n)));
    }
}

#[test]
fn salvage_returns_the_last_stamp_or_none_whatever_byte_is_corrupt() {
    let fs = SimFs::new();
    let db = open(&fs.shared(), "/db".as_ref(), tiny());
    (1..=2).for_each(|n| db.commit(&stamped(n)).unwrap());
    drop(db);
    let log = "/db/0000000000000001.log".as_ref();
    let len = fs.metadata(log).unwrap().len_bytes;
    for offset in (0..len).step_by(7) {
        fs.spoil(log, offset).unwrap();
        let found = salvaged(&fs);
        let is_in_stamp = offset >= len - 40;
        assert!(
            found == Some(stamp(2)) || (is_in_stamp && found.is_none()),
            "offset {offset}"
        );
        fs.repair();
    }
}
