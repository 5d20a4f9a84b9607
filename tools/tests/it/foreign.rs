//! Other programs' bbolt files.
use std::path::Path;

use prost::Message as _;
use varve_backend::bbolt::{BUCKET_FLAG, BucketHeader, Meta, NO_FREELIST, PageBuilder};
use varve_backend::{Batch, Engine as _};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_proto::mvccpb::KeyValue;
use varve_vfs::RealFs;

use crate::tool::{Run, run_in};

const PAGE_BYTES: usize = 4096;

/// Writes a file in which `outer` has pairs and a bucket with a binary name, which has another pair.
fn write(dir: &Path, outer: &[u8]) {
    let bucket = |root| BucketHeader { root, sequence: 0 }.encode();
    let leaf = |id, elements: &[(u32, &[u8], &[u8])]| {
        let mut page = PageBuilder::leaf(elements.len().try_into().unwrap(), 0);
        for (flags, key, value) in elements {
            page.push_leaf(*flags, key, value);
        }
        page.finish(id, PAGE_BYTES)
    };
    let mut file = Vec::new();
    for txid in 0..2 {
        let meta = Meta {
            page_size: 4096,
            root: 2,
            sequence: 0,
            freelist: NO_FREELIST,
            high_water: 5,
            txid,
        };
        file.extend(meta.encode(txid));
        file.resize(file.len().next_multiple_of(PAGE_BYTES), 0);
    }
    file.extend(leaf(2, &[(BUCKET_FLAG, outer, &bucket(3))]));
    file.extend(leaf(
        3,
        &[
            (BUCKET_FLAG, b"\0/\xff", &bucket(4)),
            (0, b"term", b"\xffone"),
            // These have the form of a revision.
            (0, b"user:001_20260101", b""),
            (0, b"user:002_20260101", b"alice"),
        ],
    ));
    file.extend(leaf(4, &[(0, b"image", b"nginx")]));
    std::fs::write(dir.join("other.db"), file).unwrap();
}

fn tool(dir: &Path, line: &str) -> Run {
    let words: Vec<_> = line.split(' ').collect();
    run_in(dir, words[0], &words[1..])
}

#[test]
fn binary_bucket_names_are_listed_and_selected_in_hexadecimal() {
    let dir = tempfile::tempdir().unwrap();
    let db = |line: &str| {
        let run = tool(dir.path(), &format!("etcd-dump-db {line}"));
        assert_eq!(run.code, Some(0), "{line}: {run:?}");
        run.out + &run.err
    };
    write(dir.path(), b"\x1b\x80");
    assert_eq!(db("list-bucket other.db"), "\"\\x1b\\x80\" (--hex 1b80)\n");
    assert!(db("iterate-bucket other.db --hex 1b80").contains("(--hex 1b80/002fff)"));
    assert!(db("iterate-bucket other.db --hex 1b80/002fff").contains("nginx"));
    let tree = db("tree other.db --hex 1b80/002fff");
    assert!(
        tree.contains("page 4") && !tree.contains("page 3"),
        "{tree}"
    );
    write(dir.path(), b"key");
    assert!(db("iterate-bucket other.db key").contains("(--hex 6b6579/002fff)"));
}

#[test]
fn an_intact_file_is_never_called_damaged_even_if_it_uses_etcds_bucket_names() {
    for outer in ["v1", "key", "meta", "members", "lease", "auth"] {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), outer.as_bytes());
        let uses_name = outer != "v1";
        for (line, is_refused) in [
            ("etcd-dump-db check other.db", false),
            ("etcd-dump-db info other.db", false),
            ("etcd-dump-db hash other.db", false),
            ("etcd-dump-db pages other.db", false),
            ("etcd-dump-db scan-keys other.db 0", false),
            ("etcd-dump-snap --verify other.db", false),
            ("etcd-dump-db hash-kv other.db", uses_name),
            ("varveutl snapshot status other.db", uses_name),
            (
                "varveutl snapshot restore other.db --skip-hash-check",
                uses_name,
            ),
            ("etcd-dump-db get other.db k", true),
            ("etcd-dump-db size other.db", true),
            ("etcd-dump-db index other.db", true),
            ("etcd-dump-db diff other.db other.db", true),
            ("varveutl salvage other.db --output new.db", true),
        ] {
            let run = tool(dir.path(), line);
            let found = (run.code, run.err.contains("without etcd's data"));
            let expected = (Some(is_refused.into()), is_refused);
            assert_eq!(found, expected, "{outer}: {line}: {run:?}");
            let text = (run.out + &run.err).to_lowercase();
            for word in ["corrupt", "damaged", "truncated", "lost"] {
                assert!(!text.contains(word), "{outer}: {line}: {text}");
            }
        }
    }
}

#[test]
fn a_file_with_any_sign_of_etcd_is_still_called_corrupt() {
    let key = |main| RowKey::put(Revision::new(main, 0)).encode();
    let row = KeyValue {
        key: "a".into(),
        create_revision: 3,
        mod_revision: 3,
        version: 1,
        ..KeyValue::default()
    };
    for (bucket, name, value) in [
        (schema::KEY, key(3), row.encode_to_vec()),
        (schema::META, "consistent_index".into(), vec![0; 8]),
        // No record is intact, but the buckets and the keys are etcd's.
        (schema::META, "term".into(), vec![0; 8]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let engine =
            BtreeEngine::open_unverified(RealFs::shared(), &path, BtreeOptions::default()).unwrap();
        let mut batch = Batch::default();
        for main in [2, 4] {
            batch.put(schema::KEY, key(main), vec![0xff; 20].into());
        }
        batch.put(bucket, name, value.into());
        engine.commit(&batch).unwrap();
        drop(engine);
        let run = tool(dir.path(), "etcd-dump-db check db");
        assert_eq!(run.code, Some(1), "{bucket:?}: {run:?}");
        assert!(!run.err.contains("etcd data"), "{bucket:?}: {run:?}");
    }
}
