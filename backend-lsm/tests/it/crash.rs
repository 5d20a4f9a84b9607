//! Power cuts and failing operations at every step of a workload.
use std::collections::BTreeMap;

use varve_backend::{Batch, Engine, MemoryEngine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{CrashRule, Fault, SimFs};

use crate::common::{
    Content, KEY, LEASE, META, content, crash_images, revision, revisions, states, tiny,
};

pub(crate) const DB: &str = "/db";

/// Files of a few commits, so that a short workload has everything: new logs, memory that is written out, files that
/// die, and what is left of others moved together.
pub(crate) fn options() -> LsmOptions {
    LsmOptions {
        segment_bytes: 4096,
        memory_bytes: 6000,
        ..tiny()
    }
}

pub(crate) enum Step {
    Commit(Batch),
    Reclaim,
    Prepare,
}

fn leases(from: u32, to: u32, fill: u8) -> Batch {
    let mut batch = Batch::new();
    for n in from..to {
        let key = format!("lease{:02}", n * 7 % 30);
        batch.put(LEASE, key.into(), vec![fill; 60].into());
    }
    batch
}

pub(crate) fn steps() -> Vec<Step> {
    let mut steps = Vec::new();
    let mut first = revisions(0, 20, 60);
    first.put(META, "consistent_index".into(), "1".into());
    steps.push(Step::Commit(first));
    steps.push(Step::Commit(leases(0, 30, 1)));
    // Enough small overwrites to fill memory, among revisions that grow.
    for n in 0..6 {
        let mut batch = revisions(20 + n * 8, 28 + n * 8, 70);
        batch.put(META, "consistent_index".into(), format!("{n}").into());
        steps.push(Step::Commit(batch));
        let from = u32::try_from(n).unwrap() * 5;
        steps.push(Step::Commit(leases(from, from + 12, 2)));
    }
    let mut big = revisions(68, 70, 20);
    big.put(LEASE, "lease05".into(), vec![2; 5000].into());
    steps.push(Step::Commit(big));
    // A compaction that leaves a few, in two commits with others after them.
    for half in 0..2u64 {
        let mut thin = Batch::new();
        (half * 30..half * 30 + 30)
            .filter(|n| n % 10 != 3)
            .for_each(|n| thin.delete(KEY, revision(n)));
        thin.put(META, "consistent_index".into(), "9".into());
        steps.push(Step::Commit(thin));
        steps.push(Step::Commit(revisions(70 + half * 5, 75 + half * 5, 40)));
    }
    steps.push(Step::Prepare);
    let mut gone = Batch::new();
    gone.delete_bucket(LEASE);
    gone.put(LEASE, "lease01".into(), "new".into());
    steps.push(Step::Commit(gone));
    steps.push(Step::Commit(revisions(80, 100, 100)));
    steps.push(Step::Reclaim);
    steps.push(Step::Commit(revisions(100, 110, 40)));
    let mut last = Batch::new();
    for n in [13, 71, 85] {
        last.delete(KEY, revision(n));
    }
    last.put(KEY, revision(90), "overwritten".into());
    steps.push(Step::Commit(last));
    steps.push(Step::Commit(revisions(110, 112, 500)));
    steps
}

/// What the store holds after each number of commits.
pub(crate) fn expected() -> Vec<Content> {
    states(steps().into_iter().filter_map(|step| match step {
        Step::Commit(batch) => Some(batch),
        Step::Reclaim | Step::Prepare => None,
    }))
}

/// Runs the workload as far as it gets; returns how many commits were acknowledged and whether everything went well.
fn work(fs: &SimFs, options: &LsmOptions) -> (usize, bool, Option<LsmEngine>) {
    let Ok(db) = LsmEngine::open(fs.shared(), DB, options.clone()) else {
        return (0, false, None);
    };
    let mut acknowledged = 0;
    for step in steps() {
        let done = match step {
            Step::Commit(batch) => db.commit(&batch).map(|()| acknowledged += 1),
            Step::Reclaim => db.reclaim().map(drop),
            Step::Prepare => {
                db.prepare_reopening();
                Ok(())
            }
        };
        if done.is_err() {
            return (acknowledged, false, Some(db));
        }
    }
    let well = db.close().is_ok();
    (acknowledged, well, Some(db))
}

/// Opens what is on the disk, which must be whole and one of the two commits around the crash, and writes to it.
pub(crate) fn verify(
    fs: &SimFs,
    options: &LsmOptions,
    states: &[Content],
    acknowledged: usize,
    what: &str,
) -> Result<(), String> {
    let db = LsmEngine::open(fs.shared(), DB, options.clone())
        .map_err(|e| format!("{what}: does not open: {e}"))?;
    let report = db.check();
    if !report.is_sound() {
        return Err(format!("{what}: {:?}", report.errors));
    }
    let found = content(&*db.snapshot().unwrap()).map_err(|e| format!("{what}: {e}"))?;
    let in_flight = states.get(acknowledged + 1);
    if found != states[acknowledged] && Some(&found) != in_flight {
        let known = states.iter().position(|state| *state == found);
        return Err(format!(
            "{what}: neither the {acknowledged} acknowledged commits nor the one in flight, but {known:?}"
        ));
    }
    let model = MemoryEngine::new();
    let mut fill = Batch::new();
    for (name, pairs) in &found {
        let bucket = [KEY, LEASE, META]
            .into_iter()
            .find(|b| b.as_bytes() == name);
        let bucket = bucket.unwrap();
        fill.create_bucket(bucket);
        for (key, value) in pairs {
            fill.put(bucket, key.clone(), value.clone());
        }
    }
    model.commit(&fill).unwrap();
    // What is written next is there after another loss of power, whatever the first one has left.
    for batch in [revisions(1000, 1010, 30), leases(3, 9, 7)] {
        db.commit(&batch)
            .map_err(|e| format!("{what}: next commit: {e}"))?;
        model.commit(&batch).unwrap();
    }
    drop(db);
    let fs = fs.crash_image(CrashRule::LoseUnsynced, 0);
    let db = LsmEngine::open(fs.shared(), DB, options.clone())
        .map_err(|e| format!("{what}: does not open again: {e}"))?;
    let again = content(&*db.snapshot().unwrap()).map_err(|e| format!("{what}: {e}"))?;
    if again != content(&*model.snapshot().unwrap()).unwrap() {
        return Err(format!("{what}: another content after the next commits"));
    }
    if !db.check().is_sound() {
        return Err(format!("{what}: {:?}", db.check().errors));
    }
    Ok(())
}

/// A crash at every operation, under every rule; the first thing that is not as it should be.
pub(crate) fn crash_everywhere(options: &LsmOptions, seeds: u64) -> Result<(), String> {
    let states = expected();
    let healthy = SimFs::new();
    let (acknowledged, well, db) = work(&healthy, options);
    drop(db);
    assert!(well && acknowledged + 1 == states.len());
    let operations = healthy.op_count();
    assert!(operations > 150, "a workload of {operations} operations");
    for op in 0..operations {
        let fs = SimFs::for_seed(op);
        fs.fail_at(op, Fault::Crash);
        let (acknowledged, _, db) = work(&fs, options);
        for (image, how) in crash_images(&fs, seeds) {
            let what = format!("operation {op}, {how}");
            verify(&image, options, &states, acknowledged, &what)?;
        }
        drop(db);
    }
    Ok(())
}

#[test]
fn a_crash_at_any_operation_leaves_a_whole_commit() {
    crash_everywhere(&options(), 3).unwrap();
}

#[test]
fn a_failed_operation_loses_no_commit() {
    let options = options();
    let states = expected();
    let healthy = SimFs::new();
    drop(work(&healthy, &options));
    for op in 0..healthy.op_count() {
        for fault in [Fault::Eio, Fault::Enospc, Fault::ShortWrite] {
            let fs = SimFs::for_seed(op);
            fs.fail_at(op, fault);
            let (acknowledged, well, db) = work(&fs, &options);
            let what = format!("operation {op}, {fault:?}");
            if let Some(db) = &db {
                let shown = content(&*db.snapshot().unwrap()).unwrap();
                assert!(
                    shown == states[acknowledged],
                    "{what}: readers see the last commit"
                );
                // An empty batch fails only if the engine rejects all commits.
                match db.commit(&Batch::new()) {
                    Ok(()) => assert_eq!(fault, Fault::Enospc, "{what}"),
                    Err(error) => assert!(
                        error.is_poisoned()
                            || error.is_closed() && (well || fault == Fault::Enospc),
                        "{what}: {error}"
                    ),
                }
            }
            assert!(
                well || fault != Fault::ShortWrite,
                "{what}: a short write is finished"
            );
            drop(db);
            let image = fs.crash_image(CrashRule::ALL[usize::try_from(op % 4).unwrap()], op);
            fs.heal();
            verify(&fs, &options, &states, acknowledged, &what).unwrap();
            verify(
                &image,
                &options,
                &states,
                acknowledged,
                &format!("{what}, a crash"),
            )
            .unwrap();
        }
    }
}

/// Large commits are written in many pieces and synced while they are written.
#[test]
fn a_crash_in_a_large_commit_leaves_all_of_it_or_nothing() {
    let options = LsmOptions {
        background: false,
        segment_bytes: 1 << 20,
        ..LsmOptions::default()
    };
    let count = |db: &LsmEngine| {
        let all = content(&*db.snapshot().unwrap()).unwrap();
        all.get(KEY.as_bytes()).map_or(0, BTreeMap::len)
    };
    for op in 0.. {
        let fs = SimFs::for_seed(op);
        let db = LsmEngine::open(fs.shared(), DB, options.clone()).unwrap();
        db.commit(&revisions(0, 20, 60)).unwrap();
        fs.fail_at(fs.op_count() + op, Fault::Crash);
        let outcome = db.commit(&revisions(20, 180, 4096));
        let rules = if outcome.is_ok() {
            0..4
        } else {
            op % 4..op % 4 + 1
        };
        for rule in rules.map(|n| CrashRule::ALL[usize::try_from(n).unwrap()]) {
            let image = fs.crash_image(rule, op);
            let db = LsmEngine::open(image.shared(), DB, options.clone()).unwrap();
            let found = count(&db);
            let is_whole = found == 180 || (found == 20 && outcome.is_err());
            assert!(is_whole, "operation {op}, {rule:?}: {found} pairs");
            db.commit(&revisions(400, 500, 60)).unwrap();
            drop(db);
            let db = LsmEngine::open(image.shared(), DB, options.clone()).unwrap();
            assert_eq!(count(&db), found + 100, "operation {op}, {rule:?}");
        }
        if outcome.is_ok() {
            assert!(op > 10, "{op} operations");
            break;
        }
    }
}
