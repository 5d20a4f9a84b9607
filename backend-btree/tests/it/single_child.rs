//! No branch has a single child: bbolt panics when it deletes a key below one.
use varve_backend::{Batch, Engine, MemoryEngine, ScrubPosition};
use varve_backend_btree::{BtreeEngine, BtreeOptions, PageKind};
use varve_vfs::{CrashRule, Fault, SimFs};

use crate::common::{KEY, Numbers, content, crash_images, revision, revisions, small_pages};

/// With one row per leaf and 15 children per branch, the tree has five levels.
const ROWS: u64 = 4000;

pub(crate) fn assert_no_single_child(db: &BtreeEngine, what: &str) {
    let walked = db.btree_snapshot().tree(&mut |page| {
        assert!(
            page.kind != PageKind::Branch || page.count > 1,
            "{what}: {page:?}"
        );
        true
    });
    walked.unwrap();
}

fn open(fs: &SimFs, freelist_sync: bool) -> varve_backend::Result<BtreeEngine> {
    let options = BtreeOptions {
        freelist_sync,
        ..small_pages()
    };
    BtreeEngine::open_standalone(fs.shared(), "/db", options)
}

fn filled(rows: &Batch) -> SimFs {
    let fs = SimFs::new();
    open(&fs, false).unwrap().commit(rows).unwrap();
    fs
}

fn deletion(rows: impl Iterator<Item = u64>) -> Batch {
    let mut batch = Batch::new();
    rows.for_each(|n| batch.delete(KEY, revision(n)));
    batch
}

#[test]
fn deleting_nearly_all_of_a_subtree_leaves_no_single_child() {
    let rows = revisions(0, ROWS, 400);
    let (base, mut numbers) = (filled(&rows), Numbers(3));
    for case in 0..24 {
        let range = match case % 4 {
            0 => 0..ROWS,
            1 => 0..numbers.below(ROWS),
            2 => numbers.below(ROWS)..ROWS,
            _ => numbers.below(ROWS / 2)..ROWS / 2 + numbers.below(ROWS / 2),
        };
        let step = [ROWS, 1000, 230][case % 3];
        let batch = deletion(range.filter(|n| n % step != 100));
        let model = MemoryEngine::new();
        model.commit(&rows).unwrap();
        model.commit(&batch).unwrap();

        let fs = base.crash_image(CrashRule::KeepAll, 0);
        let db = open(&fs, case % 5 == 0).unwrap();
        db.commit(&batch).unwrap();
        assert_no_single_child(&db, &format!("case {case}"));
        assert!(db.check().is_sound(), "case {case}");
        db.scrub(ScrubPosition::default(), 1 << 30).unwrap();
        let expected = content(&*model.snapshot().unwrap()).unwrap();
        assert!(content(&db.btree_snapshot()).unwrap() == expected);
    }
}

#[test]
fn merging_a_written_branch_survives_a_crash_or_a_full_disk_at_every_operation() {
    let base = filled(&revisions(0, 500, 400));
    let batch = deletion(1..240);
    let copy = || base.crash_image(CrashRule::KeepAll, 0);
    let run = |fs: &SimFs| open(fs, false)?.commit(&batch);
    let rows = |fs: &SimFs| {
        let db = open(fs, false).unwrap();
        assert_no_single_child(&db, "after opening");
        assert!(db.check().is_sound());
        content(&db.btree_snapshot()).unwrap()
    };
    let healthy = copy();
    run(&healthy).unwrap();
    let operations = healthy.op_count();
    let states = [rows(&copy()), rows(&healthy)];
    for op in 0..operations {
        let fs = copy();
        fs.fail_at(op, Fault::Crash);
        drop(run(&fs));
        for (image, how) in crash_images(&fs, 1) {
            assert!(states.contains(&rows(&image)), "operation {op}, {how}");
        }

        let fs = copy();
        fs.fail_at(op, Fault::Enospc);
        let is_committed = open(&fs, false)
            .and_then(|db| db.commit(&batch).or_else(|_| db.commit(&batch)))
            .is_ok();
        let allowed = &states[usize::from(is_committed)..];
        assert!(allowed.contains(&rows(&fs)), "operation {op}");
    }
}
