//! `varveutl salvage` under seeded corruption: the snapshot opens, and the report explains every change.
use std::path::Path;
use std::sync::Arc;

use serde_json::Value as Json;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::schema;
use varve_mvcc::store::Store;
use varve_vfs::RealFs;

use crate::member_fixture::{
    Content, Kind, Member, files, finish_compaction, live_keys, salvage, snapshot_content,
};
use crate::tool::state_of;

/// Runs for each input; `VARVE_SALVAGE_SEEDS` raises the number.
const SEEDS: u64 = 120;

/// Flips a bit, zeroes a sector or truncates the file.
fn corrupt(bytes: &mut Vec<u8>, rng: &mut fastrand::Rng) {
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    let at = rng.usize(..end);
    match rng.u8(..8) {
        0 => bytes.truncate(at),
        1 => bytes[at / 512 * 512..]
            .iter_mut()
            .take(512)
            .for_each(|byte| *byte = 0),
        // Headers are a small part of a file, so some flips aim at the start of a page.
        2..=4 => bytes[(at / 4096 * 4096 + rng.usize(..96)).min(end - 1)] ^= 1 << rng.u8(..8),
        _ => bytes[at] ^= 1 << rng.u8(..8),
    }
}

/// Opens the snapshot as a member would, then writes and compacts.
fn assert_usable(path: &Path) {
    let options = BtreeOptions {
        lock_wait: std::time::Duration::from_mins(1),
        ..BtreeOptions::default()
    };
    let engine = BtreeEngine::open_unverified(RealFs::shared(), path, options).unwrap();
    assert!(engine.check().is_sound());
    let store = Store::open_engine(Arc::new(engine)).unwrap();
    let mut txn = store.write();
    txn.delete_prefix("/app/1").unwrap();
    txn.put("/app/20".into(), "value".into(), 0).unwrap();
    let revision = txn.end();
    let mut txn = store.write();
    txn.compact(revision).unwrap();
    txn.end();
    finish_compaction(&store, revision);
    store.hash_kv(0).unwrap();
    store.close().unwrap();
}

/// The number of salvaged keys that are wrong although the report does not list them.
fn unreported(original: &Content, salvaged: &Content, report: &Json) -> usize {
    let (expected, found) = (live_keys(original), live_keys(salvaged));
    let uncertain = report["uncertain_keys"].as_array().unwrap();
    let is_listed = |key: &[u8]| {
        uncertain
            .iter()
            .any(|k| k.as_str().is_some_and(|k| k.as_bytes() == key))
    };
    let wrong = found
        .iter()
        .filter(|(key, kv)| expected.get(*key) != Some(kv));
    wrong
        .filter(|(key, _)| key.iter().all(u8::is_ascii_graphic) && !is_listed(key))
        .count()
}

fn check(kind: Kind, input: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut member = Member::create(&dir.join("data"), kind);
    member.enable_auth();
    member.fill();
    std::fs::create_dir(dir.join("saved")).unwrap();
    member.save(&dir.join("saved/db"));
    let original = member.close();
    let mut targets = files(&dir.join(input));
    targets
        .retain(|path| !path.starts_with(dir.join("data/member/wal")) && !path.ends_with("lock"));
    let seeds = std::env::var("VARVE_SALVAGE_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let (mut incomplete, mut rows) = (0, 0);
    for seed in 0..seeds {
        let mut rng = fastrand::Rng::with_seed(seed);
        let target = &targets[rng.usize(..targets.len())];
        let intact = std::fs::read(target).unwrap();
        let mut bytes = intact.clone();
        corrupt(&mut bytes, &mut rng);
        std::fs::write(target, &bytes).unwrap();
        let before = state_of(&dir.join(input));
        let (code, report) = salvage(dir, input, &[]);
        assert_eq!(state_of(&dir.join(input)), before);
        let context = format!("seed {seed}, {}: {report}", target.display());
        if code == 1 {
            assert!(bytes.len() < intact.len(), "{context}");
        } else {
            let salvaged = snapshot_content(&dir.join("out.db"));
            let [found, written] =
                [&salvaged, &original].map(|all| all[schema::KEY.as_bytes()].len());
            if kind == Kind::Btree && input == "data" {
                // Without checksums, one altered row can corrupt one key and expose another's old value.
                assert!(code != 0 && (code == 2 || found == written), "{context}");
                assert!(unreported(&original, &salvaged, &report) <= 2, "{context}");
            } else {
                assert!(code == 2 || salvaged == original, "{context}");
                assert_eq!(unreported(&original, &salvaged, &report), 0, "{context}");
            }
            assert!(
                report["auth_enabled"] == true || report["warnings"][0].is_string(),
                "{context}"
            );
            assert_usable(&dir.join("out.db"));
            std::fs::remove_file(dir.join("out.db")).unwrap();
            incomplete += u64::from(code == 2);
            rows += found as u64;
        }
        std::fs::write(target, intact).unwrap();
    }
    assert!(incomplete * 10 > seeds, "only {incomplete} runs lost data");
    let written = original[schema::KEY.as_bytes()].len() as u64;
    assert!(
        rows * 10 > written * seeds * 8,
        "only {rows} rows were recovered"
    );
}

#[test]
fn btree() {
    check(Kind::Btree, "data");
}

#[test]
fn lsm() {
    check(Kind::Lsm, "data");
}

#[test]
fn saved_snapshot() {
    check(Kind::Btree, "saved");
}
