//! Concurrent writers increment a counter, which they read in every possible way.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use fastrand::Rng;
use varve_mvcc::{Db, KeySource, Result, Transaction, TypedKeyspace, TypedView};
use varve_vfs::Latency;

use crate::db::support::{ENGINES, Fixture, PATH};

/// The count `n` is the value and the TTL in seconds of key 0, and the keys 1 to `n - 1` exist too. The plain keys are a copy.
struct Counter {
    db: Db,
    table: TypedKeyspace<u64, u64>,
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.try_into().unwrap())
}

fn at(revision: i64) -> u64 {
    revision.cast_unsigned() - 1
}

fn read_view(view: &TypedView<u64, u64, impl KeySource>, way: u8) -> Result<u64> {
    Ok(match way {
        0 => view.get(0)?.unwrap(),
        1 => at(view.get_with_revision(0)?.unwrap().1),
        2 => view.len()? as u64,
        3 => view.first()?.unwrap().1,
        4 => view.last()?.unwrap().1,
        _ => view.range(..)?.count() as u64,
    })
}

impl Counter {
    const PLAIN_WAYS: u8 = 34;
    const WAYS: u8 = Self::PLAIN_WAYS + 16;

    fn read_plain(&self, way: u8) -> Result<u64> {
        let (db, table, space) = (&self.db, &self.table, self.table.untyped());
        let (inner, key) = (table.encode_key(0), [0; 8]);
        Ok(match way {
            0..6 => read_view(&table.in_snapshot(&db.snapshot()?)?, way)?,
            6 => number(&db.get(key)?.unwrap()),
            7 => db.get_with(key, number)?.unwrap(),
            8 => at(db.get_pair(key)?.unwrap().mod_revision),
            9 => db.ttl(key)?.unwrap().as_secs(),
            10 => db.len()? as u64,
            11 => number(&db.first()?.unwrap().1),
            12 => number(&db.last()?.unwrap().1),
            13 => db.range(..)?.count() as u64,
            14 => db.prefix("")?.keys().count() as u64,
            15 => db.history(key)?.len() as u64,
            16 => at(db.revision()),
            17 => number(&db.snapshot_at(db.revision())?.get(key)?.unwrap()),
            18 => number(&space.get(inner)?.unwrap()),
            19 => number(&space.get_pair(inner)?.unwrap().value),
            20 => space.get_with(inner, number)?.unwrap(),
            21 => space.history(inner)?.count() as u64,
            22 => space.len()? as u64,
            23 => space.prefix("")?.count() as u64,
            24 => number(&space.last()?.unwrap().1),
            25 => table.get(0)?.unwrap(),
            26 => table.get_with_revision(0)?.unwrap().0,
            27 => table.ttl(0)?.unwrap().as_secs(),
            28 => table.history(0)?.next_back().unwrap()?.1.unwrap(),
            29 => table.range(..)?.keys().count() as u64,
            30 => table.len()? as u64,
            31 => table.first()?.unwrap().1,
            32 => (0..u64::MAX)
                .find(|n| !table.contains_key(n).unwrap())
                .unwrap(),
            _ => (0..u64::MAX)
                .find(|n| !space.contains_key(table.encode_key(n)).unwrap())
                .unwrap(),
        })
    }

    fn read(&self, tx: &mut Transaction<'_>, way: u8) -> Result<u64> {
        let key = [0; 8];
        Ok(match way.checked_sub(Self::PLAIN_WAYS) {
            None => self.read_plain(way)?,
            Some(way @ 0..6) => read_view(&self.table.in_transaction(tx)?, way)?,
            Some(way @ 6..12) => read_view(&self.table.in_transaction_ref(tx)?, way - 6)?,
            Some(12) => number(&tx.get(key)?.unwrap()),
            Some(13) => at(tx.get_pair(key)?.unwrap().mod_revision),
            Some(14) => tx.ttl(key)?.unwrap().as_secs(),
            Some(_) => tx.range(..)?.count() as u64,
        })
    }

    fn set(&self, tx: &mut Transaction<'_>, n: u64) -> Result<()> {
        tx.put((n - 1).to_be_bytes(), n.to_be_bytes())?;
        tx.put_with_ttl([0; 8], n.to_be_bytes(), Duration::from_secs(n))?;
        let table = self.table.in_transaction_ref(tx)?;
        table.put(n - 1, &n)?;
        table.put_with_ttl(0, &n, Duration::from_secs(n))
    }
}

#[test]
fn every_read_is_current_inside_a_transaction_and_durable_outside() {
    for (engine, seed) in ENGINES.into_iter().zip(0..) {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let table = db.keyspace("counter").typed();
        let counter = Counter { db, table };
        counter.db.transaction(|tx| counter.set(tx, 1)).unwrap();
        // A slow disk makes most transactions begin during another one's sync.
        fixture.disk.slow_down(Latency::default(), |_| {
            thread::sleep(Duration::from_micros(200));
        });
        let model = AtomicU64::new(1);
        let work = |mut rng: Rng| {
            let mut ways: Vec<_> = (0..Counter::WAYS).collect();
            rng.shuffle(&mut ways);
            for way in ways {
                let mut tx = counter.db.begin().unwrap();
                let count = counter.read(&mut tx, way).unwrap();
                assert_eq!(count, model.load(Ordering::SeqCst), "{engine}, way {way}");
                counter.set(&mut tx, count + 1).unwrap();
                if rng.u8(..8) == 0 {
                    continue;
                }
                model.store(count + 1, Ordering::SeqCst);
                tx.commit().unwrap();
                let seen = counter.read_plain(way % Counter::PLAIN_WAYS).unwrap();
                assert!(seen > count, "{engine}, way {way}");
                if rng.u8(..4) == 0 {
                    let crashed = fixture.crashed().options().read_only(true);
                    assert!(at(crashed.open(PATH).unwrap().revision()) >= seen);
                }
            }
        };
        thread::scope(|scope| {
            for writer in 0..4 {
                scope.spawn(move || work(Rng::with_seed(4 * seed + writer)));
            }
        });
        assert_eq!(counter.table.get(0).unwrap(), Some(model.into_inner()));
    }
}
