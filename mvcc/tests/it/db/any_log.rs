//! Opens a database beside a log with arbitrary entries. The fuzz target `db_log` shares this file.

use std::path::Path;

use varve_mvcc::Db;
use varve_proto::raftpb::Entry;
use varve_vfs::SimFs;
use varve_wal::{Wal, WalOptions};

/// `data` is a series of entries: a revision byte, a length byte and the payload. Returns whether the database opened.
pub(crate) fn try_log(mut data: &[u8]) -> bool {
    let fs = SimFs::new().shared();
    let open = |read_only| {
        let options = Db::options().file_system(fs.clone());
        options.read_only(read_only).open("/db")
    };
    open(false).unwrap().put("key", "value").unwrap();

    let mut entries = Vec::new();
    while let [revision, len, rest @ ..] = data {
        let payload;
        (payload, data) = rest.split_at(rest.len().min(usize::from(*len)));
        entries.push(Entry {
            index: entries.len() as u64 + 1,
            term: u64::from(*revision),
            data: Some(payload.to_vec().into()),
            ..Entry::default()
        });
    }
    let options = WalOptions {
        segment_size_bytes: 4096,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let format = &b"\x7a\x0evarve-db-log 1"[..];
    let mut log = Wal::create(&fs, Path::new("/db/db.wal"), format, options).unwrap();
    match log.save(None, &entries, true) {
        // The WAL does not write an entry with the revision 0.
        Err(varve_wal::Error::InvalidEntry { .. }) => return false,
        saved => saved.unwrap(),
    };
    log.close().unwrap();

    // Read-only, with the recovery, and after it.
    let revisions = [true, false, false].map(|read_only| {
        let db = open(read_only).ok()?;
        assert_eq!(
            db.snapshot_at(2).unwrap().get("key").unwrap().unwrap(),
            "value"
        );
        Some(db.revision())
    });
    // Expiries add revisions.
    assert!(revisions.is_sorted() && revisions[0].is_some() == revisions[2].is_some());
    revisions[0].is_some()
}
