//! `db_released check DIR` opens the six databases of `databases.tar.zst`, unpacked in DIR, and compares every revision
//! with the steps that wrote them. `db_released write DIR` made them with 7470a41, and ends by SIGKILL.
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;
use varve_mvcc::{Db, EngineKind, Result, WriteBatch};

const STEPS: u32 = 40;
/// In `btree-killed`, the steps from this one on are only in `db.wal`.
const FIRST_LOGGED: u32 = 36;
const COMPACTED: i64 = 10;
const DECADES: Duration = Duration::from_secs(50 * 365 * 86_400);
const KEYSPACES: [Option<&str>; 4] = [None, Some("user"), Some("users"), Some("gr\u{f6}\u{df}e")];

struct Write {
    keyspace: Option<&'static str>,
    key: Vec<u8>,
    /// `None` deletes.
    value: Option<Vec<u8>>,
    has_ttl: bool,
}

impl Write {
    fn full_key(&self, db: &Db) -> Vec<u8> {
        self.keyspace
            .map_or(self.key.clone(), |name| db.keyspace(name).key(&self.key))
    }
}

/// The writes of the transaction with revision `step + 2`. The large values fill more than one segment of the log.
fn writes(step: u32) -> impl Iterator<Item = Write> {
    (0..100).map(move |n| {
        let len = if n == 1 { 53_000 } else { n as usize % 50 };
        Write {
            keyspace: KEYSPACES[n as usize % 4],
            key: ((step * 131 + n * 7) % 401).to_be_bytes().into(),
            value: (n % 9 != 8).then(|| vec![(step + n) as u8; len]),
            has_ttl: n % 25 == 3,
        }
    })
}

fn write(db: &Db, steps: Range<u32>) -> Result<()> {
    for step in steps {
        let mut batch = WriteBatch::new();
        for write in writes(step) {
            match &write.value {
                Some(value) if write.has_ttl => {
                    batch.put_with_ttl(write.full_key(db), value, DECADES)?
                }
                Some(value) => batch.put(write.full_key(db), value)?,
                None => batch.delete(write.full_key(db)),
            }
        }
        db.write(batch)?;
    }
    Ok(())
}

fn create(dir: &Path, engine: EngineKind) -> Result<Db> {
    let db = Db::options().engine(engine).open(dir)?;
    write(&db, 0..FIRST_LOGGED)?;
    db.compact(COMPACTED)?;
    std::thread::sleep(Duration::from_secs(3)); // Lets the compaction finish.
    db.flush()?;
    write(&db, FIRST_LOGGED..STEPS)?;
    Ok(db)
}

/// The plain pairs and those of the untyped keyspaces, by their stored keys.
fn stored_pairs(db: &Db, revision: i64) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let (snapshot, mut pairs) = (db.snapshot_at(revision)?, Vec::new());
    for pair in snapshot.range(..) {
        pairs.push(pair.map(|(key, value)| (key.to_vec(), value.to_vec()))?);
    }
    for keyspace in KEYSPACES.into_iter().flatten().map(|name| db.keyspace(name)) {
        for pair in keyspace.in_snapshot(&snapshot).range(..)? {
            pairs.push(pair.map(|(key, value)| (keyspace.key(key), value.to_vec()))?);
        }
    }
    pairs.sort();
    Ok(pairs)
}

fn check(db: &Db, later_writes: i64) -> Result<()> {
    assert_eq!(
        (db.revision(), db.oldest_revision()?),
        (i64::from(STEPS) + 1 + later_writes, COMPACTED)
    );
    let mut model = BTreeMap::new();
    for step in 0..STEPS {
        model.extend(writes(step).map(|write| (write.full_key(db), write)));
        model.retain(|_, write| write.value.is_some());
        let revision = i64::from(step) + 2;
        if revision >= COMPACTED {
            let pairs = stored_pairs(db, revision)?;
            let expected = model
                .iter()
                .map(|(key, write)| (&key[..], write.value.as_deref()));
            assert!(
                pairs
                    .iter()
                    .map(|(k, v)| (&k[..], Some(&v[..])))
                    .eq(expected),
                "revision {revision} differs"
            );
        }
    }
    for write in model.values() {
        let ttl = write.keyspace.map_or_else(|| db.ttl(&write.key), |name| db.keyspace(name).ttl(&write.key))?;
        assert_eq!(
            ttl.map(|left| left > DECADES / 2),
            write.has_ttl.then_some(true)
        );
    }
    for name in KEYSPACES.into_iter().flatten() {
        let expected = model
            .values()
            .filter(|write| write.keyspace == Some(name))
            .map(|write| &write.key[..]);
        assert!(
            db.keyspace(name).range(..)?.keys().eq(expected),
            "keyspace {name} differs"
        );
    }
    db.verify()
}

unsafe extern "C" {
    safe fn raise(signal: i32) -> i32;
}

fn main() -> Result<()> {
    let [_, mode, root] = &std::env::args().collect::<Vec<_>>()[..] else {
        panic!("usage: check|write DIR")
    };
    let mut open = Vec::new();
    for (name, engine) in [("lsm", EngineKind::Lsm), ("btree", EngineKind::Btree)] {
        let [closed, backup, killed] =
            ["closed", "backup", "killed"].map(|end| Path::new(root).join(format!("{name}-{end}")));
        if mode == "write" {
            let db = create(&closed, engine)?;
            db.backup(backup)?;
            db.close()?;
            open.push(create(&killed, engine)?);
            continue;
        }
        for dir in [closed, backup, killed] {
            check(&Db::options().read_only(true).open(&dir)?, 0)?;
            for later_writes in 0..2 {
                let db = Db::open(&dir)?;
                check(&db, later_writes)?;
                db.put("later", "v")?;
                db.close()?;
            }
        }
    }
    if mode == "write" {
        raise(9);
    }
    println!("6 databases: check succeeded");
    Ok(())
}
