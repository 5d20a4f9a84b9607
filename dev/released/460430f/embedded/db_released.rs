//! `db_released check DIR` opens the six databases of `databases.tar.zst`, unpacked in DIR, and compares every revision
//! with the steps that wrote them. `db_released write DIR` made them with 460430fa, and ends by SIGKILL.
//! It needs the feature `lsm` of varve-mvcc.
//!
//! Each has an index of version 2, with long histories and TTLs in its side tree, and a compaction that retention has deferred.
// arguments: check .
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use varve_mvcc::{AsKey, Db, DbOptions, EngineKind, Keyspace, ManualClock, Result, TypedKey, ValueCodec, WriteBatch, typed_key};

const STEPS: u32 = 70;
/// The steps before this one load the keys. Later ones write a few scattered keys, which leaves buffers in the index.
const LOADED: u32 = 10;
/// In the killed databases, the index's checkpoint has the steps before this one. Later ones make some of its TTLs stale.
const CHECKPOINTED: u32 = 60;
/// The steps from this one on follow the last flush.
const FIRST_LOGGED: u32 = 66;
/// The rows before the first revision are erased. Those before the second are compacted, but still stored.
const ERASED: i64 = 16;
const COMPACTED: i64 = 20;
/// The clock stands at 2027-01-01 during all writes.
const START_MS: u64 = 1_798_761_600_000;
const KEYSPACES: [Option<&str>; 4] = [None, Some("user"), Some("users"), Some("gr\u{f6}\u{df}e")];
const TYPED: [&str; 4] = ["typed/array", "typed/bool", "typed/own", "typed/tuple"];

#[derive(Debug, PartialEq)]
struct Month(i16, u8);
typed_key!(Month as (i16, u8), |at| (at.0, at.1), |(year, month)| Some(Month(year, month)));

struct Write {
    key: Vec<u8>,
    /// `None` deletes.
    value: Option<Vec<u8>>,
    ttl: Option<Duration>,
}

/// The writes of the transaction with revision `step + 3`. Every step writes the first four keys.
fn writes(db: &Db, step: u32) -> impl Iterator<Item = Write> {
    (0..if step < LOADED { 400 } else { 16 }).map(move |n| {
        let (id, mix) = (if n < 4 { n } else { 4 + (step * 400 + n) * 1009 % 4001 }, step + n);
        let json = format!(r#"{{"order":{step}{n},"state":"waiting for the warehouse","address":"{n} Long Street"}}"#);
        let value = match n {
            100 => json.repeat(200).into(),
            _ if mix % 3 == 0 => vec![mix as u8; mix as usize % 16],
            _ => json.repeat(6).into(),
        };
        let key = id.to_be_bytes();
        Write {
            key: KEYSPACES[id as usize % 4].map_or(key.into(), |name| db.keyspace(name).key(key)),
            value: (mix % 11 != 10).then_some(value),
            ttl: (mix % 5 == 3).then_some(Duration::from_millis(u64::from(1 + id % 40) * 86_400_001)),
        }
    })
}

/// Adds the only pair of a typed keyspace to the batch, or checks it if there is no batch.
fn typed_pair<K, V>(db: &Db, batch: &mut Option<WriteBatch>, name: &str, key: K, value: &V::Input) -> Result<()>
where
    K: TypedKey + AsKey<K> + PartialEq + Debug,
    V: ValueCodec<Value: PartialEq<V::Input>>,
{
    let keyspace = db.keyspace(name).typed::<K, V>();
    if let Some(batch) = batch {
        return keyspace.in_batch(batch)?.put(key, value);
    }
    assert!(keyspace.get(&key)?.is_some_and(|found| found == *value), "{name} differs");
    assert_eq!((keyspace.len()?, keyspace.first()?.map(|pair| pair.0)), (1, Some(key)));
    Ok(())
}

/// Revision 2, with the key and value types that are new in this release.
fn typed(db: &Db, mut batch: Option<WriteBatch>) -> Result<()> {
    typed_pair::<[u8; 16], [u8; 3]>(db, &mut batch, TYPED[0], *b"\0\x01\xff3456789abcdef", &[255, 0, 1])?;
    typed_pair::<bool, f32>(db, &mut batch, TYPED[1], true, &-1.5)?;
    typed_pair::<Month, f64>(db, &mut batch, TYPED[2], Month(-44, 3), &1e300)?;
    typed_pair::<(bool, [u8; 2], Month, String), bool>(db, &mut batch, TYPED[3], (false, [0, 1], Month(1, 2), "\u{df}".into()), &true)?;
    batch.map_or(Ok(()), |batch| db.write(batch).map(drop))
}

fn options(elapsed: Duration) -> DbOptions {
    let clock = Arc::new(ManualClock::new());
    clock.advance_ms(START_MS + elapsed.as_millis() as u64);
    Db::options().clock(clock)
}

fn write(db: &Db, steps: Range<u32>) -> Result<()> {
    for step in steps {
        let mut batch = WriteBatch::new();
        for Write { key, value, ttl } in writes(db, step) {
            match (value, ttl) {
                (Some(value), Some(ttl)) => batch.put_with_ttl(key, value, ttl)?,
                (Some(value), None) => batch.put(key, value)?,
                (None, _) => batch.delete(key),
            }
        }
        db.write(batch)?;
    }
    Ok(())
}

fn create(dir: &Path, engine: EngineKind) -> Result<Db> {
    let options = options(Duration::ZERO).engine(engine);
    let db = options.clone().open(dir)?;
    typed(&db, Some(WriteBatch::new()))?;
    write(&db, 0..40)?;
    db.compact(ERASED)?;
    db.reclaim()?;
    db.close()?;
    let db = options.clone().index_memory(96 << 10).open(dir)?;
    write(&db, 40..CHECKPOINTED - 5)?;
    db.close()?;
    let db = options.clone().retain_revisions(u64::from(CHECKPOINTED) + 2 - COMPACTED as u64).open(dir)?;
    write(&db, CHECKPOINTED - 5..CHECKPOINTED)?;
    db.close()?;
    // Without a retention setting, opening would finish the compaction.
    let db = options.retain_revisions(1000).open(dir)?;
    write(&db, CHECKPOINTED..FIRST_LOGGED)?;
    db.flush()?;
    write(&db, FIRST_LOGGED..STEPS)?;
    Ok(db)
}

/// The keyspace of a stored key, and the key within it.
fn split<'a>(db: &Db, key: &'a [u8]) -> Option<(Keyspace, &'a [u8])> {
    let mut keyspaces = KEYSPACES.into_iter().flatten().map(|name| db.keyspace(name));
    keyspaces.find_map(|keyspace| key.strip_prefix(&keyspace.key("")[..]).map(|rest| (keyspace, rest)))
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

fn check(db: &Db, elapsed: Duration) -> Result<()> {
    assert_eq!(db.oldest_revision()?, COMPACTED);
    typed(db, None)?;
    assert_eq!(db.keyspaces()?, [&["gr\u{f6}\u{df}e"][..], &TYPED, &["user", "users"]].concat());
    let mut model = BTreeMap::new();
    let compare = |revision, model: &BTreeMap<Vec<u8>, Write>| -> Result<()> {
        let pairs = stored_pairs(db, revision)?;
        let expected = model.iter().map(|(key, write)| (&key[..], write.value.as_deref()));
        assert!(pairs.iter().map(|(k, v)| (&k[..], Some(&v[..]))).eq(expected), "revision {revision} differs");
        Ok(())
    };
    for step in 0..STEPS {
        model.extend(writes(db, step).map(|write| (write.key.clone(), write)));
        model.retain(|_, write| write.value.is_some());
        if i64::from(step) + 3 >= COMPACTED {
            compare(i64::from(step) + 3, &model)?;
        }
    }
    for n in 0..4 {
        let write = |step| writes(db, step).nth(n).expect("every step has it");
        let (snapshot, key) = (db.snapshot_at(i64::from(STEPS) + 2)?, write(0).key);
        let history: Vec<_> = match split(db, &key) {
            Some((keyspace, key)) => keyspace.in_snapshot(&snapshot).history(key)?.collect::<Result<_>>()?,
            None => snapshot.history(&key).collect::<Result<_>>()?,
        };
        let expected = (COMPACTED as u32 - 3..STEPS).map(|step| (i64::from(step) + 3, write(step).value));
        assert!(history.iter().map(|event| (event.revision(), event.value().map(|v| v.to_vec()))).eq(expected), "history {n} differs");
    }
    // The newest revision shows that the expired keys are deleted, and not only hidden.
    model.retain(|_, write| write.ttl.is_none_or(|ttl| ttl > elapsed));
    compare(db.revision(), &model)?;
    let counts = db.keyspaces()?.into_iter().map(|name| db.keyspace(&name).len());
    assert_eq!(db.len()? + counts.sum::<Result<usize>>()?, model.len() + TYPED.len());
    for (key, write) in &model {
        let ttl = split(db, key).map_or_else(|| db.ttl(key), |(keyspace, key)| keyspace.ttl(key))?;
        assert_eq!(ttl, write.ttl.map(|ttl| ttl - elapsed));
    }
    db.verify()
}

unsafe extern "C" {
    safe fn raise(signal: i32) -> i32;
}

fn main() -> Result<()> {
    let [_, mode, root] = &std::env::args().collect::<Vec<_>>()[..] else { panic!("usage: check|write DIR") };
    let mut open = Vec::new();
    for (name, engine) in [("lsm", EngineKind::Lsm), ("btree", EngineKind::Btree)] {
        let [closed, backup, killed] = ["closed", "backup", "killed"].map(|end| Path::new(root).join(format!("{name}-{end}")));
        if mode == "write" {
            let db = create(&closed, engine)?;
            db.backup(backup)?;
            db.close()?;
            open.push(create(&killed, engine)?);
            continue;
        }
        for dir in [closed, backup, killed] {
            let reader = options(Duration::ZERO).read_only(true).open(&dir)?;
            assert_eq!(reader.revision(), i64::from(STEPS) + 2);
            check(&reader, Duration::ZERO)?;
            drop(reader);
            for (days, index_memory) in [(20, 64 << 10), (50, 128 << 20)] {
                let elapsed = Duration::from_secs(days * 86_400);
                let db = options(elapsed).index_memory(index_memory).open(&dir)?;
                db.put("later", "v")?;
                db.delete("later")?;
                db.run_maintenance()?;
                check(&db, elapsed)?;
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
