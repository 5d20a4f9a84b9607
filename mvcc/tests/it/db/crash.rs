//! A power loss or an I/O error at every disk operation, from creating the database to closing it.
//!
//! Recovery must find a prefix of the committed transactions that includes every durable one, and no aborted write.

use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

use varve_mvcc::{Db, Durability, EngineKind, Error, Result, Transaction};
use varve_vfs::{CrashRule, Fault};

use super::support::{Fixture, PATH, texts};

const TRANSACTIONS: i64 = 12;
const TTL: Duration = Duration::from_mins(1);

/// Transaction `n` (from 1) rewrites every key, so the state identifies the last one.
fn write(tx: &mut Transaction<'_>, n: i64) -> Result<()> {
    tx.delete_prefix("item/")?;
    for (key, value) in items(n) {
        tx.put(key, value)?;
    }
    tx.put_with_ttl("session", n.to_string(), TTL)
}

fn items(n: i64) -> impl Iterator<Item = (String, String)> {
    (0..3).map(move |i| (format!("item/{n}/{i}"), n.to_string().repeat(700)))
}

fn expected(n: i64) -> Vec<String> {
    let pairs = items(n).chain([("session".to_owned(), n.to_string())]);
    let texts = pairs.map(|(key, value)| format!("{key}={value}"));
    texts.filter(|_| n > 0).collect()
}

fn abort(db: &Db, n: i64) {
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
        db.transaction(|tx| {
            tx.delete_prefix("")?;
            tx.put("aborted", "")?;
            if n % 2 == 0 {
                panic::resume_unwind(Box::new(()));
            }
            Err::<(), _>(Error::EmptyKey)
        })
    }));
    assert!(!matches!(outcome, Ok(Ok(()))));
}

/// Works until the disk fails. Returns the number of transactions that were reported durable.
fn work(fixture: &Fixture) -> i64 {
    let Ok(db) = fixture.options().open(PATH) else {
        return 0;
    };
    let watcher = db.watch_prefix("").unwrap();
    let (mut committed, mut durable) = (0, 0);
    for n in 1..=TRANSACTIONS {
        abort(&db, n);
        let batched = n % 3 == 0;
        let result = db.transaction(|tx| {
            if batched {
                tx.set_durability(Durability::Batch);
            }
            write(tx, n)
        });
        if result.is_err() {
            break;
        }
        committed = n;
        if !batched {
            durable = n;
        }
        if n % 5 == 0 && db.compact(n).is_err() || n == 10 && db.reclaim().is_err() {
            break;
        }
    }
    // Neither readers nor watchers see a commit that failed.
    assert_eq!(db.revision(), committed + 1);
    let pairs = db.range(..).and_then(Iterator::collect::<Result<Vec<_>>>);
    // A background thread can reach the crash during that read.
    if !fixture.disk.is_crashed() {
        let pairs = pairs.unwrap().into_iter().map(Ok);
        assert_eq!(texts(pairs), expected(committed));
    }
    let closed = db.close();
    for event in watcher.map_while(Result::ok) {
        assert!(event.revision() <= committed + 1 && event.key() != "aborted");
    }
    if closed.is_ok() { committed } else { durable }
}

fn verify(crashed: &Fixture, rule: CrashRule, seed: u64, durable: i64) {
    let fixture = Fixture {
        disk: crashed.disk.crash_image(rule, seed),
        ..Fixture::new(crashed.engine).paging(crashed.is_paging)
    };
    let what = format!("{rule:?} after operation {seed}");
    let read_only = (durable > 0).then(|| {
        let db = fixture.options().read_only(true).open(PATH).expect(&what);
        texts(db.range(..).unwrap())
    });
    let db = fixture.options().open(PATH).expect(&what);
    let recovered = db.revision() - 1;
    assert!(recovered >= durable, "{what}: {recovered} of {durable}");
    assert_eq!(texts(db.range(..).unwrap()), expected(recovered), "{what}");
    assert!(
        read_only.is_none_or(|pairs| pairs == expected(recovered)),
        "{what}"
    );
    assert_eq!(db.history("aborted").unwrap().len(), 0, "{what}");
    assert_eq!(db.ttl("session").unwrap(), (recovered > 0).then_some(TTL));

    db.transaction(|tx| write(tx, 99)).expect(&what);
    fixture.clock.advance_ms(60_000);
    db.run_maintenance().expect(&what);
    assert_eq!(texts(db.range(..).unwrap()), expected(99)[..3], "{what}");
}

fn fail_each_operation(engine: EngineKind, fault: Fault, rules: &[CrashRule]) {
    fail_operations(|n| Fixture::for_seed(engine, n), fault, |_| rules, 1);
}

/// `fixture` and `rules` receive the number of the operation that fails.
fn fail_operations<'r>(
    fixture: impl Fn(u64) -> Fixture,
    fault: Fault,
    rules: impl Fn(usize) -> &'r [CrashRule],
    step: usize,
) {
    let undisturbed = fixture(0);
    assert_eq!(work(&undisturbed), TRANSACTIONS);
    let operations = undisturbed.disk.op_count();
    assert!(operations > 30, "only {operations} operations");
    for operation in (0..operations).step_by(step) {
        let fixture = fixture(operation);
        fixture.disk.fail_at(operation, fault);
        let durable = work(&fixture);
        for rule in rules(usize::try_from(operation).unwrap()) {
            verify(&fixture, *rule, operation, durable);
        }
    }
}

#[test]
fn the_btree_engine_survives_a_crash_at_any_operation() {
    fail_each_operation(EngineKind::Btree, Fault::Crash, &CrashRule::ALL);
}

#[test]
fn the_lsm_engine_survives_a_crash_at_any_operation() {
    fail_each_operation(EngineKind::Lsm, Fault::Crash, &CrashRule::ALL);
}

#[test]
fn the_btree_engine_survives_an_io_error_at_any_operation() {
    fail_each_operation(EngineKind::Btree, Fault::Eio, &[CrashRule::LoseUnsynced]);
}

#[test]
fn the_lsm_engine_survives_an_io_error_at_any_operation() {
    fail_each_operation(EngineKind::Lsm, Fault::Eio, &[CrashRule::LoseUnsynced]);
}

/// It fails every third operation, or each one if `VARVE_DB_SEEDS` is set.
#[test]
fn a_paging_database_survives_crashes_and_io_errors() {
    let step = std::env::var_os("VARVE_DB_SEEDS").map_or(3, |_| 1);
    let rule =
        |operation| std::slice::from_ref(&CrashRule::ALL[operation / step % CrashRule::ALL.len()]);
    for engine in super::support::ENGINES {
        let fixture = |operation| Fixture {
            disk: varve_vfs::SimFs::for_seed(operation),
            ..Fixture::new(engine).paging(true)
        };
        fail_operations(fixture, Fault::Crash, rule, step);
        fail_operations(fixture, Fault::Eio, |_| &[CrashRule::LoseUnsynced], step);
    }
}

#[test]
fn a_database_is_durable_after_its_first_creation_failed() {
    for engine in super::support::ENGINES {
        let undisturbed = Fixture::new(engine);
        undisturbed
            .disk
            .shared()
            .create_dir_all("/data".as_ref(), 0o700)
            .unwrap();
        let db = undisturbed.open();
        for operation in 0..undisturbed.disk.op_count() {
            let fixture = Fixture::for_seed(engine, operation);
            fixture
                .disk
                .shared()
                .create_dir_all("/data".as_ref(), 0o700)
                .unwrap();
            fixture.disk.sync_everything();
            fixture.disk.fail_at(operation, Fault::Enospc);
            drop(fixture.options().open(PATH));
            fixture.disk.heal();
            let db = fixture.open();
            db.transaction(|tx| write(tx, 1)).unwrap();
            verify(&fixture, CrashRule::LoseUnsynced, operation, 1);
        }
        db.close().unwrap();
    }
}

/// On a full disk, these commits have neither checksums nor a copy of their meta page.
#[test]
fn a_crash_while_reclaiming_a_full_disk_and_a_lost_meta_page_lose_no_key() {
    use varve_vfs::{Fs as _, OpenOptions, SimFs};

    let open = |disk: &SimFs| {
        let options = Db::options().file_system(disk.shared());
        options.durability(Durability::Batch).open("/d").unwrap()
    };
    let value = |n: u16| vec![n.to_le_bytes()[0]; 900];
    let base = SimFs::new();
    let db = open(&base);
    for n in 0..3000_u16 {
        db.put(n.to_be_bytes(), value(n)).unwrap();
    }
    db.flush().unwrap();
    for n in (0..3000_u16).step_by(2) {
        db.delete(n.to_be_bytes()).unwrap();
    }
    db.compact(db.revision()).unwrap();
    db.close().unwrap();
    base.sync_everything();

    for operation in (0..).step_by(2) {
        let disk = base.crash_image(CrashRule::KeepAll, 0);
        let db = open(&disk);
        disk.limit_space(Some(disk.used_bytes()));
        disk.fail_at(disk.op_count() + operation, Fault::Crash);
        let reclaimed = db.reclaim();
        let image = disk.crash_image(CrashRule::KeepAll, 0);
        let bytes = image.read("/d/db".as_ref()).unwrap();
        let txid = |page: usize| u64::from_le_bytes(*bytes[page + 64..].first_chunk().unwrap());
        let newest = if txid(4096) > txid(0) { 4096 } else { 0 };
        let file = image.open("/d/db".as_ref(), OpenOptions::read_write());
        file.unwrap().write_all_at(&[0; 512], newest).unwrap();
        let recovered = open(&image);
        for n in (1..3000_u16).step_by(2) {
            let found = recovered.get(n.to_be_bytes()).unwrap();
            assert!(found.is_some_and(|it| it == value(n)), "{operation}");
        }
        if !disk.is_crashed() {
            assert!(reclaimed.is_ok() && operation > 20, "{reclaimed:?}");
            break;
        }
    }
}
