use std::num::NonZeroU64;
use std::path::Path;
use std::time::SystemTime;

use varve_backend::{Direction, KeyRange};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_proto::raftpb::Entry;
use varve_state::evidence::{Db, Log, Restore};
use varve_state::recover::{self, Bump, ClusterId, NewCluster, Source};
use varve_state::{Identity, InitialCluster, MemberPlace};
use varve_vfs::{CrashRule, Fault, SimFs};

use super::*;
use crate::config::{Config, EngineKind, Environment, Parsed};
use crate::start::Storage;

/// Restores a snapshot with one row, as the first of two members.
fn restored(config: &Config, engine: EngineKind, bump: u64) -> SimFs {
    let (fs, members) = (SimFs::new(), "a=http://a:2380,b=http://b:2380");
    let identity = Identity::new("a", &InitialCluster::parse(members).unwrap(), "token");
    let mut new = NewCluster::new(
        identity.unwrap(),
        ClusterId::Derived,
        SystemTime::UNIX_EPOCH,
    );
    (new.bump, new.engine) = (Bump::By(NonZeroU64::new(bump).unwrap()), engine);
    new.options.lsm.background = false;
    let disk = fs.shared();
    let copy = move |to: &Path| {
        let mut batch = Batch::new();
        batch.create_bucket(schema::META);
        batch.create_bucket(schema::KEY);
        let row = RowKey::put(Revision::new(2, 0)).encode();
        batch.put(schema::KEY, row, Bytes::from_static(b"\x0a\x01k"));
        let snapshot = BtreeEngine::open(disk.clone(), to, BtreeOptions::default())?;
        snapshot.commit(&batch)?;
        Ok(snapshot.close()?)
    };
    let place = MemberPlace::new(config.data_dir.clone(), config.wal_dir.as_deref());
    let source = Source::snapshot("snapshot".to_owned(), copy, None);
    recover::restore(&fs.shared(), source, &place, &new, &mut |_| ()).unwrap();
    fs.sync_everything();
    fs
}

fn examine<'a>(config: &'a Config, fs: &SimFs) -> (Repair<'a>, Examination) {
    let storage = Storage {
        fs: fs.shared(),
        custom_engine: None,
    };
    let mut repair = Repair::new(config, &storage);
    repair.files.options.lsm.background = false;
    let found = repair.examine(None, 0).unwrap().unwrap().found;
    let local = (found.local.restore, found.local.log, found.local.database);
    assert_eq!(local, (Restore::Fresh, Log::Intact, Db::Intact));
    (repair, found)
}

/// The record of the restore, the database's rows and the WAL's entries.
fn contents(config: &Config, fs: &SimFs) -> (Provenance, Vec<Vec<u8>>) {
    let (repair, found) = examine(config, fs);
    let provenance = Provenance::read(&repair.fs, &repair.dir, found.cluster_id().unwrap());
    let mut all: Vec<_> = found
        .scan
        .changes
        .iter()
        .map(Entry::encode_to_vec)
        .collect();
    let engine = found.database.open().unwrap();
    let snapshot = engine.snapshot().unwrap();
    for bucket in [schema::KEY, schema::META, schema::MEMBERS] {
        let rows = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward);
        let mut rows = rows.unwrap();
        while let Some((key, value)) = rows.next().unwrap() {
            all.extend([key.to_vec(), value.to_vec()]);
        }
    }
    (provenance.unwrap(), all)
}

#[test]
fn after_any_crash_the_files_are_those_of_one_of_the_two_restores() {
    let Parsed::Run(run) = Config::parse(&[], &Environment::default()).unwrap() else {
        panic!("the default flags start a member");
    };
    for (engine, wal_dir) in [(EngineKind::Btree, Some("/wal")), (EngineKind::Lsm, None)] {
        let config = &Config {
            data_dir: "/data".into(),
            wal_dir: wal_dir.map(Into::into),
            ..run.config.clone()
        };
        let original = restored(config, engine, 200);
        let old = contents(config, &original.crash_image(CrashRule::LoseUnsynced, 0));
        let new = contents(config, &restored(config, engine, 100));
        let adoption = Adoption {
            cluster_id: new.0.cluster_id,
            revision: new.0.revision,
            old_revision: old.0.revision,
        };
        for (op, rule) in (0..).zip(CrashRule::ALL.into_iter().cycle()) {
            let fs = original.crash_image(CrashRule::LoseUnsynced, 0);
            let (repair, mut found) = examine(config, &fs);
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let is_acknowledged = repair.adopt(&mut found, adoption).is_ok();
            let image = fs.crash_image(rule, op);
            let (repair, mut found) = examine(config, &image);
            if let Some(recorded) = found.journal.adopting {
                assert!(repair.adopt(&mut found, recorded).unwrap());
            }
            let after = contents(config, &image);
            assert!(after == new || after == old && !is_acknowledged, "{op}");
            if !fs.is_crashed() {
                assert!(op > 10 && after == new, "{op}");
                break;
            }
        }
    }
}
