//! Absolute deadlines, and keeping one while the value changes.

use std::time::{Duration, SystemTime};

use varve_mvcc::{Error, WriteBatch};

use super::support::{ENGINES, Fixture, ready};

fn at(ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
}

#[test]
fn a_kept_deadline_does_not_move_however_long_the_transactions_take() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put_with_ttl("quota", "0", Duration::from_secs(2))
            .unwrap();
        for round in 0..20_u8 {
            let mut tx = db.begin().unwrap();
            assert!(tx.replace_value("quota", [round]).unwrap());
            fixture.clock.advance_ms(95);
            assert_eq!(tx.deadline("quota").unwrap(), Some(at(2000)));
            tx.commit().unwrap();
            let reopened = fixture.crashed().open();
            assert_eq!(reopened.deadline("quota").unwrap(), Some(at(2000)));
            assert_eq!(db.get("quota").unwrap().unwrap(), [round][..]);
            fixture.clock.advance_ms(5);
        }
        assert!(!db.replace_value("quota", "late").unwrap());
        assert_eq!(db.get("quota").unwrap(), None);
    }
}

#[test]
fn a_deadline_that_has_passed_at_the_commit_deletes_the_key() {
    let fixture = Fixture::new(ENGINES[0]);
    let db = fixture.open();
    db.put("set", "old").unwrap();
    db.put_with_deadline("kept", "old", at(100)).unwrap();
    let (mut watcher, mut tx) = (db.watch_prefix("").unwrap(), db.begin().unwrap());
    assert!(tx.replace_value("kept", "new").unwrap());
    tx.put_with_deadline("set", "new", at(100)).unwrap();
    let before_1970 = SystemTime::UNIX_EPOCH - Duration::from_secs(1);
    tx.put_with_deadline("absent", "new", before_1970).unwrap();
    fixture.clock.advance_ms(100);
    tx.commit().unwrap();
    let events: Vec<_> = ready(&mut watcher)
        .into_iter()
        .map(|it| (it.1, it.2))
        .collect();
    assert_eq!(events, [("kept".into(), None), ("set".into(), None)]);
    assert!(fixture.crashed().open().is_empty().unwrap());

    let too_late = db.put_with_deadline("a", "", at(1 << 44));
    assert!(matches!(too_late, Err(Error::LeaseTtlTooLarge)));
}

#[test]
fn a_replacement_keeps_the_expiry_of_the_transactions_own_put() {
    let fixture = Fixture::new(ENGINES[0]);
    let db = fixture.open();
    let mut tx = db.begin().unwrap();
    tx.put("plain", "").unwrap();
    tx.put_with_ttl("ttl", "", Duration::from_secs(1)).unwrap();
    tx.put("deleted", "").unwrap();
    tx.delete("deleted").unwrap();
    let keys = ["plain", "ttl", "deleted"];
    let replaced = keys.map(|key| tx.replace_value(key, "new").unwrap());
    assert_eq!(replaced, [true, true, false]);
    fixture.clock.advance_ms(500);
    tx.commit().unwrap();
    let deadlines = keys.map(|key| db.deadline(key).unwrap());
    assert_eq!(deadlines, [None, Some(at(1500)), None]);
    assert_eq!(db.len().unwrap(), 2);
}

#[test]
fn keyspaces_and_their_views_have_deadlines() {
    let db = Fixture::new(ENGINES[0]).open();
    let (table, mut batch) = (db.keyspace("a").typed::<u8, u8>(), WriteBatch::new());
    let mut view = table.in_batch(&mut batch).unwrap();
    view.put_with_deadline(1, &0, at(10)).unwrap();
    db.write(batch).unwrap();
    table.put_with_deadline(2, &0, at(20)).unwrap();
    let (bytes, key) = (table.untyped(), table.encode_key(3));
    bytes.put_with_deadline(&key, [0], at(30)).unwrap();
    assert!(bytes.replace_value(&key, [3]).unwrap());
    assert!(table.replace_value(2, &2).unwrap());
    assert!(!table.replace_value(4, &4).unwrap());
    db.transaction(|tx| {
        let view = table.in_transaction_ref(tx)?;
        assert!(view.replace_value(1, &1)?);
        view.deadline(1).map(|it| assert_eq!(it, Some(at(10))))
    })
    .unwrap();
    for n in 1..=3 {
        assert_eq!(table.get(n).unwrap(), Some(n));
        assert_eq!(table.deadline(n).unwrap(), Some(at(10 * u64::from(n))));
    }
}
