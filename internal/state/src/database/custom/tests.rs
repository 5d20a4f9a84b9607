use varve_backend::{Batch, MemoryEngine};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::EngineKind;
use varve_mvcc::schema;
use varve_mvcc::store::hash_snapshot;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::super::{Database, EngineOptions};
use super::*;

const DIR: &str = "/snap";

/// A custom engine that works on the simulated disk.
fn options(fs: &SimFs, name: &str) -> EngineOptions {
    let fs = fs.shared();
    let open = move |dir: &Path| {
        BtreeEngine::open_unverified(fs.clone(), dir.join("data"), BtreeOptions::default())
    };
    EngineOptions {
        custom: Some(CustomEngine::new(name, open)),
        ..EngineOptions::default()
    }
}

fn find(
    fs: &SimFs,
    kind: Option<EngineKind>,
    options: EngineOptions,
) -> Result<Database, StartError> {
    Database::find(&fs.shared(), Path::new(DIR), kind, options)
}

fn fill(engine: &dyn Engine, value: u8) -> u32 {
    let mut batch = Batch::new();
    for n in 0..40_u8 {
        batch.put(schema::KEY, vec![n; 17].into(), vec![value; 100].into());
    }
    engine.commit(&batch).unwrap();
    hash_snapshot(&*engine.snapshot().unwrap()).unwrap()
}

fn disk(kind: EngineKind) -> (SimFs, u32) {
    let fs = SimFs::new();
    fs.shared().create_dir_all(Path::new(DIR), 0o700).unwrap();
    let options = if kind == EngineKind::Custom {
        options(&fs, "mine")
    } else {
        EngineOptions::default()
    };
    let hash = fill(&*find(&fs, Some(kind), options).unwrap().open().unwrap(), 1);
    fs.sync_everything();
    (fs, hash)
}

#[test]
fn another_engine_is_rejected_by_name() {
    use EngineKind::{Btree, Custom, Lsm};
    for (present, asked, custom, message) in [
        (Custom, None, None, "uses the mine engine"),
        (Custom, Some(Btree), None, "uses the mine engine"),
        (Custom, Some(Lsm), None, "uses the mine engine"),
        (Custom, Some(Custom), Some("yours"), "uses the mine engine"),
        (
            Btree,
            Some(Custom),
            Some("mine"),
            "uses the btree engine, but the member is configured with mine",
        ),
        (Lsm, Some(Custom), Some("mine"), "uses the lsm engine"),
        (Btree, Some(Custom), Some("../x"), "invalid engine name"),
        (Lsm, Some(Custom), Some("lsm"), "invalid engine name"),
    ] {
        let (fs, _) = disk(present);
        let options = custom.map_or_else(EngineOptions::default, |name| options(&fs, name));
        let error = find(&fs, asked, options).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn an_engine_without_files_is_rejected() {
    let fs = SimFs::new();
    let custom = Some(CustomEngine::new("memory", |_| Ok(MemoryEngine::new())));
    let options = EngineOptions {
        custom,
        ..EngineOptions::default()
    };
    let error = find(&fs, Some(EngineKind::Custom), options)
        .unwrap()
        .open()
        .unwrap_err();
    assert!(error.to_string().contains("created no files"), "{error}");
}

/// Crashes at every disk operation of `operation`. The database must then have one of the returned hashes, and the last
/// one if the operation succeeded.
fn crash_everywhere(
    setup: impl Fn() -> (SimFs, Vec<u32>),
    operation: impl Fn(&Database) -> Result<(), StartError>,
) {
    for step in 0.. {
        let (fs, hashes) = setup();
        let database = find(&fs, None, options(&fs, "mine")).unwrap();
        fs.fail_at(fs.op_count() + step, Fault::Crash);
        let is_complete = operation(&database).is_ok();
        for rule in CrashRule::ALL {
            let image = fs.crash_image(rule, step);
            let engine = find(&image, None, options(&image, "mine"))
                .unwrap()
                .open_and_clean()
                .unwrap();
            let hash = hash_snapshot(&*engine.snapshot().unwrap()).unwrap();
            let allowed = if is_complete {
                &hashes[hashes.len() - 1..]
            } else {
                &hashes[..]
            };
            assert!(allowed.contains(&hash), "step {step}, {rule:?}");
        }
        if is_complete {
            assert!(step > 5);
            return;
        }
    }
}

#[test]
fn a_crash_during_a_conversion_loses_nothing() {
    for (from, to) in [
        (EngineKind::Btree, EngineKind::Custom),
        (EngineKind::Custom, EngineKind::Btree),
    ] {
        let setup = || {
            let (fs, hash) = disk(from);
            (fs, vec![hash])
        };
        crash_everywhere(setup, |database| {
            database.convert(to, &mut |_| ()).map(drop)
        });
    }
}

#[test]
fn a_crash_while_installing_a_snapshot_leaves_the_old_or_the_new_database() {
    let image = Path::new("/snap/0000000000000009.snap.db");
    let setup = || {
        let (fs, old) = disk(EngineKind::Custom);
        let new = fill(
            &BtreeEngine::open_unverified(fs.shared(), image, BtreeOptions::default()).unwrap(),
            2,
        );
        fs.sync_everything();
        (fs, vec![old, new])
    };
    crash_everywhere(setup, |database| database.receive(image).map(drop));
}
