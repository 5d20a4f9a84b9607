//! `db_released check DIR` opens the four databases of `databases.tar.zst`, unpacked in DIR, and compares every revision
//! with the steps that wrote them. `db_released write DIR` made them with e2ecc3d.
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use varve_mvcc::{Db, EngineKind, Result};

const STEPS: u32 = 40;
const COMPACTED: i64 = 10;
const DECADES: Duration = Duration::from_secs(50 * 365 * 86_400);

/// The writes of the transaction with revision `step + 2`. `None` deletes.
fn writes(step: u32) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> {
    (0..200).map(move |n| {
        let key = format!("key/{:04}", (step * 131 + n * 7) % 3000).into_bytes();
        let len = if n == 1 { 20_000 } else { n as usize % 50 };
        (key, (n % 9 != 8).then(|| vec![(step + n) as u8; len]))
    })
}

fn write(dir: &Path, engine: EngineKind) -> Result<Db> {
    let db = Db::options().engine(engine).open(dir)?;
    for step in 0..STEPS {
        db.transaction(|tx| {
            writes(step).try_for_each(|(key, value)| match value {
                Some(value) => tx.put(key, value),
                None => tx.delete(key).map(drop),
            })
        })?;
    }
    db.compact(COMPACTED)?;
    db.put_with_ttl("ttl", "kept", DECADES)?;
    Ok(db)
}

fn check(dir: &Path, later_writes: i64) -> Result<()> {
    let db = Db::open(dir)?;
    assert_eq!(
        (db.revision(), db.oldest_revision()?),
        (i64::from(STEPS) + 2 + later_writes, COMPACTED)
    );
    let mut model = BTreeMap::new();
    for step in 0..STEPS {
        for (key, value) in writes(step) {
            match value {
                Some(value) => model.insert(key, value),
                None => model.remove(&key),
            };
        }
        let revision = i64::from(step) + 2;
        if revision >= COMPACTED {
            let pairs = db
                .snapshot_at(revision)?
                .range(..)
                .map(|pair| pair.map(|(k, v)| (k.to_vec(), v.to_vec())));
            assert!(
                pairs.collect::<Result<BTreeMap<_, _>>>()? == model,
                "revision {revision} differs"
            );
        }
    }
    assert!(db.ttl("ttl")?.is_some_and(|left| left > DECADES / 2));
    db.put("later", "v")?;
    db.close()
}

fn main() -> Result<()> {
    let [_, mode, root] = &std::env::args().collect::<Vec<_>>()[..] else {
        panic!("usage: check|write DIR")
    };
    let mut open = Vec::new();
    for (name, engine) in [("btree", EngineKind::Btree), ("lsm", EngineKind::Lsm)] {
        let [closed, abandoned] =
            ["closed", "abandoned"].map(|end| Path::new(root).join(format!("{name}-{end}")));
        if mode == "write" {
            write(&closed, engine)?.close()?;
            open.push(write(&abandoned, engine)?);
        } else {
            [closed, abandoned]
                .iter()
                .try_for_each(|dir| check(dir, 0).and_then(|()| check(dir, 1)))?;
        }
    }
    println!("4 databases: {mode} succeeded");
    std::process::exit(0) // Skips the destructors of the abandoned databases.
}
