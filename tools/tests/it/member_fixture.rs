//! Builds a stopped member's data directory on either engine, and reads databases back.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use serde_json::Value as Json;
use sha2::{Digest as _, Sha256};
use varve_backend::{Backend, BackendOptions, Direction, Engine, KeyRange};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_mvcc::schema;
use varve_mvcc::store::{RowKey, Store, StoreOptions, WriteTxn};
use varve_proto::authpb::{Role, User};
use varve_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use varve_proto::mvccpb::KeyValue;
use varve_proto::raftpb::{Entry, HardState};
use varve_vfs::RealFs;
use varve_wal::{Appender, Wal, WalOptions};

use crate::tool::{Run, run_in};

pub(crate) const LEASE: i64 = 0x05ee_d1ea;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Btree,
    Lsm,
}

pub(crate) const KINDS: [Kind; 2] = [Kind::Btree, Kind::Lsm];

/// Each bucket's records.
pub(crate) type Content = BTreeMap<Bytes, BTreeMap<Bytes, Bytes>>;

/// A member that commits and logs each transaction.
pub(crate) struct Member {
    pub(crate) store: Store,
    engine: Arc<dyn Engine>,
    wal: Appender,
    index: u64,
}

pub(crate) fn put_entry(term: u64, index: u64, value_bytes: usize) -> Entry {
    let put = PutRequest {
        key: format!("k{index}").into(),
        value: vec![b'v'; value_bytes].into(),
        ..PutRequest::default()
    };
    let request = InternalRaftRequest {
        put: Some(put),
        ..InternalRaftRequest::default()
    };
    Entry {
        r#type: 0,
        term,
        index,
        data: Some(request.encode_to_vec().into()),
    }
}

pub(crate) fn create_wal(data_dir: &Path) -> Appender {
    let options = WalOptions {
        segment_size_bytes: 4096,
        unsafe_no_fsync: true,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let dir = data_dir.join("member/wal");
    Wal::create(&RealFs::shared(), &dir, &[8, 1, 16, 2], options).unwrap()
}

pub(crate) fn append(wal: &mut Appender, entry: Entry) {
    let state = HardState {
        term: entry.term,
        vote: 1,
        commit: entry.index,
    };
    wal.save(Some(&state), &[entry], false).unwrap();
}

impl Member {
    pub(crate) fn create(data_dir: &Path, kind: Kind) -> Self {
        let snap = data_dir.join("member/snap");
        std::fs::create_dir_all(&snap).unwrap();
        let engine: Arc<dyn Engine> = match kind {
            Kind::Btree => Arc::new(
                BtreeEngine::open_unverified(
                    RealFs::shared(),
                    snap.join("db"),
                    BtreeOptions::default(),
                )
                .unwrap(),
            ),
            Kind::Lsm => {
                let options = LsmOptions {
                    segment_bytes: 16 << 10,
                    background: false,
                    rewrite_bytes_per_second: None,
                    ..LsmOptions::default()
                };
                let dir = snap.join("lsm/0000000000000001");
                Arc::new(LsmEngine::open(RealFs::shared(), dir, options).unwrap())
            }
        };
        let backend = Backend::open(Arc::clone(&engine), BackendOptions::default()).unwrap();
        Self {
            store: Store::open(backend, StoreOptions::default()).unwrap(),
            engine,
            wal: create_wal(data_dir),
            index: 0,
        }
    }

    /// Logs a write without applying it.
    pub(crate) fn log(&mut self) {
        self.index += 1;
        append(&mut self.wal, put_entry(1, self.index, 10));
    }

    pub(crate) fn apply(&mut self, write: impl FnOnce(&mut WriteTxn<'_>)) {
        self.log();
        let mut txn = self.store.write();
        write(&mut txn);
        txn.set_applied(self.index, 1);
        txn.end_durable().unwrap();
    }

    pub(crate) fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.apply(|txn| assert!(txn.put(key.into(), value.into(), 0).is_ok()));
    }

    pub(crate) fn delete(&mut self, key: impl Into<Bytes>) {
        self.apply(|txn| assert!(txn.delete(key).unwrap()));
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        self.apply(|txn| txn.compact(revision).unwrap());
        finish_compaction(&self.store, revision);
    }

    /// Adds the root user and its role, and enables authentication.
    pub(crate) fn enable_auth(&mut self) {
        let user = User {
            name: "root".into(),
            password: "root-password-hash".into(),
            roles: vec!["root".to_owned()],
            options: None,
        };
        let role = Role {
            name: "root".into(),
            key_permission: Vec::new(),
        };
        self.apply(|txn| {
            txn.put_raw(
                schema::AUTH_USERS,
                "root".into(),
                user.encode_to_vec().into(),
            );
            txn.put_raw(
                schema::AUTH_ROLES,
                "root".into(),
                role.encode_to_vec().into(),
            );
            txn.put_raw(schema::AUTH, "authEnabled".into(), vec![1].into());
        });
    }

    /// Writes overwrites, deletions, transactions and leased keys, and compacts halfway.
    pub(crate) fn fill(&mut self) {
        let mut rng = fastrand::Rng::with_seed(1);
        self.apply(|txn| assert!(txn.lease_grant(LEASE, 3600).is_ok()));
        for round in 0..120 {
            let first = rng.u32(0..80);
            self.apply(|txn| {
                for n in first..first + rng.u32(1..5) {
                    let key = Bytes::from(format!("/app/{n:02}"));
                    let lease = if n % 9 == 0 { LEASE } else { 0 };
                    let value = format!("{round}:{}", "x".repeat(rng.usize(50..400)));
                    if rng.u8(0..4) > 0 || !txn.delete(key.clone()).unwrap() {
                        txn.put(key, value.into(), lease).unwrap();
                    }
                }
            });
            if round == 80 {
                self.compact(60);
            }
        }
    }

    /// Writes what `snapshot save` would.
    pub(crate) fn save(&self, path: &Path) {
        self.store.backend().force_commit().unwrap();
        let mut export = self.engine.export().unwrap();
        let mut bytes = vec![0; usize::try_from(export.len()).unwrap()];
        let mut filled = 0;
        while filled < bytes.len() {
            filled += export.read(&mut bytes[filled..]).unwrap();
        }
        bytes.extend(Sha256::digest(&bytes));
        std::fs::write(path, bytes).unwrap();
    }

    /// Shuts down cleanly and returns the database's contents.
    pub(crate) fn close(self) -> Content {
        self.store.close().unwrap();
        self.engine.prepare_reopening();
        self.wal.close().unwrap();
        content(&*self.engine)
    }
}

pub(crate) fn finish_compaction(store: &Store, revision: i64) {
    let (done, wait) = std::sync::mpsc::channel();
    store.on_compaction_done(revision, Box::new(move |_| done.send(()).unwrap()));
    wait.recv().unwrap();
}

fn content(engine: &dyn Engine) -> Content {
    let snapshot = engine.snapshot().unwrap();
    let mut content = Content::new();
    for name in snapshot.buckets().unwrap() {
        let scan = snapshot.scan_bucket_name(&name, &KeyRange::all(), Direction::Forward);
        let (mut scan, records) = (scan.unwrap(), content.entry(name).or_default());
        while let Some((key, value)) = scan.next().unwrap() {
            records.insert(key.to_vec().into(), value.to_vec().into());
        }
    }
    content
}

pub(crate) fn snapshot_content(path: &Path) -> Content {
    let options = BtreeOptions {
        read_only: true,
        lock_wait: std::time::Duration::from_mins(1),
        ..BtreeOptions::default()
    };
    content(&BtreeEngine::open_unverified(RealFs::shared(), path, options).unwrap())
}

pub(crate) fn live_keys(content: &Content) -> BTreeMap<Bytes, KeyValue> {
    let mut keys = BTreeMap::new();
    for (row, stored) in &content[schema::KEY.as_bytes()] {
        let kv = KeyValue::decode(stored.clone()).unwrap();
        if RowKey::decode(row).unwrap().tombstone {
            keys.remove(&kv.key);
        } else {
            keys.insert(kv.key.clone(), kv);
        }
    }
    keys
}

/// All files below a directory, sorted.
pub(crate) fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let expand = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    };
    let mut paths: Vec<_> = paths.flat_map(expand).collect();
    paths.sort();
    paths
}

/// Flips a bit at `shift` bytes from the start of every copy of `needle` in a member's database.
pub(crate) fn flip(data_dir: &Path, needle: &[u8], shift: isize) {
    let mut flips = 0;
    for path in files(&data_dir.join("member/snap")) {
        let mut bytes = std::fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(needle) {
                bytes[at.checked_add_signed(shift).unwrap()] ^= 1;
                flips += 1;
            }
        }
        std::fs::write(&path, bytes).unwrap();
    }
    assert!(flips > 0, "{} not found", needle.escape_ascii());
}

/// Salvages `input` to `out.db`, and returns the exit code and the JSON report.
pub(crate) fn salvage(dir: &Path, input: &str, flags: &[&str]) -> (i32, Json) {
    let args = [&["salvage", input, "-o", "out.db", "-w", "json"], flags].concat();
    let Run { code, out, err } = run_in(dir, "varveutl", &args);
    let code = code.unwrap();
    assert!((0..=3).contains(&code), "{code}: {err}");
    assert_eq!(dir.join("out.db").exists(), code != 1, "{err}");
    (
        code,
        serde_json::from_str(&out).unwrap_or(Json::String(err)),
    )
}
