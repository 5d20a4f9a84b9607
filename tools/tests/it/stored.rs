//! `etcd-dump-db` on a store of the engine `lsm`.
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value as Json;
use varve_backend::{Backend, BackendOptions, Engine as _, copy};
use varve_backend_btree::BtreeEngine;
use varve_backend_lsm::LsmEngine;
use varve_mvcc::store::{Store, StoreOptions};

use crate::tool::{Run, run_in};

/// Two data directories with the same content, `file` and `store`.
fn both(dir: &Path) -> [PathBuf; 2] {
    let [file, store] = ["file", "store"].map(|name| dir.join(name));
    std::fs::create_dir_all(file.join("member/snap")).unwrap();
    std::fs::create_dir_all(store.join("member/snap/lsm")).unwrap();
    let engine = Arc::new(BtreeEngine::open_file(file.join("member/snap/db")).unwrap());
    let backend = Backend::open(Arc::clone(&engine) as _, BackendOptions::default()).unwrap();
    let mvcc = Store::open(backend, StoreOptions::default()).unwrap();
    for n in 0..400 {
        let mut txn = mvcc.write();
        let key = format!("k{}", n % 60);
        if n % 7 == 3 {
            txn.delete_range(&key.into(), &"".into()).unwrap();
        } else {
            txn.put(key.into(), format!("v{n}").into(), 0).unwrap();
        }
        if n == 200 {
            txn.compact(100).unwrap();
        }
        txn.end();
    }
    mvcc.close().unwrap();
    // An older store beside it does not count.
    LsmEngine::open_dir(store.join("member/snap/lsm/0000000000000001")).unwrap();
    let lsm = LsmEngine::open_dir(store.join("member/snap/lsm/0000000000000002")).unwrap();
    copy(&*engine.snapshot().unwrap(), &lsm, &mut |_| ()).unwrap();
    lsm.close().unwrap();
    [file, store]
}

fn shown(dir: &Path, args: &[&str]) -> String {
    let Run { code, out, err } = run_in(dir, "etcd-dump-db", args);
    assert_eq!(code, Some(0), "{args:?}: {err}");
    // Only the first line may name the database.
    let lines = out.lines().filter(|line| !line.starts_with("db path: "));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn a_store_shows_what_a_file_shows() {
    let dir = tempfile::tempdir().unwrap();
    let [file, store] = both(dir.path());
    for args in [
        &["list-bucket", "."][..],
        &["iterate-bucket", "--decode", ".", "key"],
        &["iterate-bucket", "--json", "--limit=5", ".", "meta"],
        &["hash", "."],
        &["hash-kv", "."],
        &["hash-kv", "--rev=150", "."],
    ] {
        assert_eq!(shown(&store, args), shown(&file, args), "{args:?}");
    }
    let info = |dir| serde_json::from_str::<Json>(&shown(dir, &["info", "--json", "."])).unwrap();
    let (of_file, of_store) = (info(&file), info(&store));
    for key in ["buckets", "last_revision", "finished_compaction", "ok"] {
        assert_eq!(of_store[key], of_file[key], "{key}");
    }
    assert!(of_store["live_bytes"].as_u64() > Some(1000), "{of_store}");
    assert!(shown(&store, &["info", "."]).contains(" segment files, "));
    assert!(shown(&store, &["check", "."]).starts_with("OK: "));
    let refused = run_in(&store, "etcd-dump-db", &["pages", "."]);
    assert_eq!(refused.code, Some(1));
    assert!(refused.err.contains("has no pages"), "{}", refused.err);
}

#[test]
fn a_flipped_bit_in_a_store_is_named_by_file_and_offset() {
    let dir = tempfile::tempdir().unwrap();
    let [_, store] = both(dir.path());
    let newest = store.join("member/snap/lsm/0000000000000002");
    let files = newest.read_dir().unwrap().map(|entry| entry.unwrap());
    let largest = files.max_by_key(|entry| entry.metadata().unwrap().len());
    let path = largest.unwrap().path();
    let mut how = std::fs::File::options();
    let file = how.read(true).write(true).open(&path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 5000).unwrap();
    file.write_all_at(&[byte[0] ^ 4], 5000).unwrap();
    let Run { code, out, err } = run_in(&store, "etcd-dump-db", &["check", "."]);
    assert_eq!(code, Some(1), "{out}");
    assert!(out.starts_with("DAMAGED: "), "{out}");
    let name = path.file_name().unwrap().to_str().unwrap();
    assert!(err.contains(name) && err.contains("offset"), "{err}");
}
