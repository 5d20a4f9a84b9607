//! A standalone file opens from a checkpoint in `db.sums`, with the right checksums and free pages.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Batch, Engine, Result, ScrubPosition};
use varve_backend_btree::{BtreeEngine, BtreeOptions, BtreeSalvage};
use varve_vfs::{CrashRule, DynFs, Fault, Fs as _, OpenOptions, SimFs};

use crate::common::{
    KEY, Numbers, Subject, conforms_on_a_simulated_disk, content, revision, revisions, small_pages,
    stamps_survive_any_crash,
};

const SUMS: &str = "/db.sums";
/// With one row per page, they fill 17 chunks, and their entries exceed the tail that a checkpoint may have.
const ROWS: u64 = 4300;

fn open(fs: &SimFs) -> Result<BtreeEngine> {
    let db = BtreeEngine::open_standalone(fs.shared(), "/db", small_pages())?;
    db.checksum_file_error().cloned().map_or(Ok(db), Err)
}

fn copy(fs: &SimFs) -> SimFs {
    fs.crash_image(CrashRule::KeepAll, 0)
}

fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap())
}

/// The offset of the newest meta page, and the checkpoint that it names.
fn newest_meta(fs: &SimFs) -> (u64, u64) {
    let mut metas = [0; 1024];
    let file = fs.open("/db".as_ref(), OpenOptions::read_only()).unwrap();
    file.read_exact_at(&mut metas, 0).unwrap();
    let page = [0, 512]
        .into_iter()
        .max_by_key(|at| word(&metas, at + 64))
        .unwrap();
    (page as u64, word(&metas, page + 88))
}

fn overwrite(fs: &SimFs, path: &str, at: u64, bytes: &[u8]) {
    let file = fs.open(path.as_ref(), OpenOptions::read_write()).unwrap();
    file.write_all_at(bytes, at).unwrap();
}

/// A commit that frees scattered pages and writes a node of several pages.
fn churn(numbers: &mut Numbers) -> Batch {
    let first = numbers.below(ROWS);
    let mut batch = revisions(first, first + 3, 700);
    for _ in 0..4 {
        batch.delete(KEY, revision(numbers.below(ROWS)));
    }
    batch
}

/// A disk after a crash, whose next commit writes a checkpoint.
fn loaded(fs: SimFs) -> SimFs {
    let db = open(&fs).unwrap();
    db.commit(&revisions(0, ROWS, 440)).unwrap();
    copy(&fs)
}

/// A disk after a crash, with a few commits after its checkpoint.
fn sample() -> SimFs {
    let (fs, mut numbers) = (loaded(SimFs::windows()), Numbers(1));
    let db = open(&fs).unwrap();
    (0..5).for_each(|_| db.commit(&churn(&mut numbers)).unwrap());
    copy(&fs)
}

/// Verifies all checksums, and that the engine knows exactly the pages that the tree does not reach.
fn assert_sound(db: &BtreeEngine) {
    let (report, sizes) = (db.check(), db.sizes());
    assert!(report.is_sound(), "{:?}", report.errors);
    assert_eq!(
        sizes.total_bytes - sizes.in_use_bytes,
        report.free_pages * 512
    );
}

/// Makes the leaf of a row unreadable, so that a walk of the tree would fail.
fn spoil_a_leaf(fs: &SimFs) {
    fs.spoil("/db".as_ref(), 2500 * 512).unwrap();
}

#[derive(Clone)]
struct Standalone;

impl Subject for Standalone {
    fn open(&self, fs: &DynFs, path: &Path) -> Arc<dyn Engine> {
        let db = BtreeEngine::open_standalone(fs.clone(), path, small_pages()).unwrap();
        assert!(db.checksum_file_error().is_none());
        Arc::new(db)
    }

    fn open_checkpoint(&self, fs: &DynFs, dir: &Path) -> Arc<dyn Engine> {
        self.open(fs, &dir.join("db"))
    }
}

#[test]
fn a_standalone_engine_conforms_and_keeps_stamps() {
    conforms_on_a_simulated_disk(&Standalone);
    stamps_survive_any_crash(&Standalone);
}

#[test]
fn opening_after_a_crash_needs_neither_the_tree_nor_the_table() {
    let fs = sample();
    spoil_a_leaf(&fs);
    // The log before the checkpoint, and one of the checkpoint's middle chunks.
    let checkpoint = newest_meta(&fs).1;
    fs.spoil(SUMS.as_ref(), 20).unwrap();
    fs.spoil(SUMS.as_ref(), checkpoint - 10_000).unwrap();
    let before = fs.op_count();
    let db = open(&fs).unwrap();
    assert!(
        db.snapshot()
            .unwrap()
            .get(KEY, &revision(ROWS - 1))
            .unwrap()
            .is_some()
    );
    drop(db);
    assert_eq!(fs.op_count(), before);

    let db = open(&fs).unwrap();
    assert!(
        content(&*db.snapshot().unwrap())
            .unwrap_err()
            .is_corruption()
    );
    let error = db.scrub(ScrubPosition::default(), 1 << 20).unwrap_err();
    assert!(
        error.is_corruption() && error.to_string().contains("db.sums"),
        "{error}"
    );
}

#[test]
fn free_pages_and_checksums_stay_exact_through_checkpoints_rewrites_and_reclaiming() {
    let (mut fs, mut numbers, mut checkpoints) = (loaded(SimFs::new()), Numbers(2), Vec::new());
    for round in 0..12 {
        let db = open(&fs).unwrap();
        assert_sound(&db);
        // Its pages are pending, and free after the crash.
        let _reader = (round % 3 == 1).then(|| db.snapshot().unwrap());
        (0..25).for_each(|_| db.commit(&churn(&mut numbers)).unwrap());
        if round == 5 {
            let mut batch = Batch::new();
            (1500..ROWS).for_each(|n| batch.delete(KEY, revision(n)));
            db.commit(&batch).unwrap();
            assert!(db.reclaim().unwrap().bytes_after < 2048 * 512);
        } else if round == 8 {
            db.commit(&revisions(ROWS, ROWS + 1500, 900)).unwrap();
        } else if round % 4 == 3 {
            db.close().unwrap();
        }
        fs = fs.crash_image(CrashRule::LoseUnsynced, 0);
        checkpoints.push(newest_meta(&fs).1);
    }
    assert!(checkpoints.windows(2).any(|pair| pair[1] > pair[0]));
    assert!(checkpoints.windows(2).any(|pair| pair[1] < pair[0]));
    // The tools replay the whole log, as releases without checkpoints do.
    let plain = BtreeEngine::open_with_checksums(fs.shared(), "/db", small_pages()).unwrap();
    assert!(plain.checksum_file_error().is_none() && plain.check().is_sound());
    let salvage = BtreeSalvage::open_with_checksums(&fs.shared(), "/db".as_ref()).unwrap();
    assert!(salvage.has_checksums().unwrap());
}

#[test]
fn a_crash_at_any_operation_of_a_checkpoint_or_a_rewrite_leaves_a_file_that_needs_no_walk() {
    let (appending, rewriting) = (loaded(SimFs::new()), sample());
    let log_len = |fs: &SimFs| fs.metadata(SUMS.as_ref()).unwrap().len_bytes;
    let db = open(&rewriting).unwrap();
    while log_len(&rewriting) <= db.sizes().total_bytes / 16 + (64 << 10) {
        db.commit(&revisions(0, 300, 440)).unwrap();
    }
    for (base, is_rewrite) in [(appending, false), (copy(&rewriting), true)] {
        for (op, rule) in (0..).zip(CrashRule::ALL.into_iter().cycle()) {
            let fs = copy(&base);
            fs.fail_at(op, Fault::Crash);
            let done = open(&fs).and_then(|db| db.commit(&revisions(ROWS, ROWS + 1, 10)));
            let image = fs.crash_image(rule, op);
            let db = open(&image).unwrap();
            assert_sound(&db);
            let row = db.snapshot().unwrap().get(KEY, &revision(ROWS)).unwrap();
            assert!(row.is_some() || done.is_err());
            let image = copy(&image);
            spoil_a_leaf(&image);
            open(&image).unwrap().commit(&revisions(0, 1, 10)).unwrap();
            if done.is_ok() {
                assert_ne!(newest_meta(&fs).1, newest_meta(&base).1);
                assert_eq!(log_len(&fs) < log_len(&base), is_rewrite);
                break;
            }
        }
    }
}

#[test]
fn a_flipped_bit_in_the_log_is_reported_or_harmless() {
    let fs = sample();
    let expected = content(&*open(&fs).unwrap().snapshot().unwrap()).unwrap();
    let (len, checkpoint) = (
        fs.read(SUMS.as_ref()).unwrap().len() as u64,
        newest_meta(&fs).1,
    );
    let chunks = (checkpoint - 21_000..checkpoint).step_by(5_000);
    let page_map = [checkpoint - 16, checkpoint - 32];
    for at in chunks.chain(page_map).chain((checkpoint..len).step_by(211)) {
        let fs = copy(&fs);
        fs.spoil(SUMS.as_ref(), at).unwrap();
        let read = open(&fs).and_then(|db| {
            db.commit(&revisions(ROWS, ROWS + 50, 440))?;
            let mut removal = Batch::new();
            (ROWS..ROWS + 50).for_each(|n| removal.delete(KEY, revision(n)));
            db.commit(&removal)?;
            content(&*db.snapshot()?)
        });
        match read {
            Ok(found) => assert!(found == expected, "offset {at}"),
            Err(error) => assert!(error.is_corruption() && !page_map.contains(&at), "{error}"),
        }
    }
}

#[test]
fn corruption_before_the_checkpoint_does_not_hide_the_copy_of_a_lost_meta_page() {
    let fs = sample();
    let expected = content(&*open(&fs).unwrap().snapshot().unwrap()).unwrap();
    overwrite(&fs, "/db", newest_meta(&fs).0, &[0; 512]);
    fs.spoil(SUMS.as_ref(), 2000).unwrap();
    let db = open(&fs).unwrap();
    assert!(content(&*db.snapshot().unwrap()).unwrap() == expected);
    let error = db.scrub(ScrubPosition::default(), 1 << 20).unwrap_err();
    assert!(
        error.is_corruption() && error.to_string().contains("delete that file"),
        "{error}"
    );
}

#[test]
fn a_wrong_checkpoint_offset_is_harmless() {
    let fs = sample();
    let (meta, checkpoint) = newest_meta(&fs);
    for offset in [0, 1, checkpoint + 8, u64::MAX] {
        let fs = copy(&fs);
        overwrite(&fs, "/db", meta + 88, &offset.to_le_bytes());
        let db = open(&fs).unwrap();
        assert_sound(&db);
        db.commit(&churn(&mut Numbers(3))).unwrap();
        assert_sound(&open(&copy(&fs)).unwrap());
    }
}

#[test]
fn free_pages_are_found_again_after_another_program_has_written() {
    type Open = fn(DynFs, &'static str, BtreeOptions) -> Result<BtreeEngine>;
    let others: [Open; 2] = [BtreeEngine::open, BtreeEngine::open_with_checksums];
    let base = sample();
    for other in others {
        let (fs, mut numbers) = (copy(&base), Numbers(4));
        let db = other(fs.shared(), "/db", small_pages()).unwrap();
        (0..3).for_each(|_| db.commit(&churn(&mut numbers)).unwrap());
        drop(db);
        let db = open(&fs).unwrap();
        assert_sound(&db);
        db.commit(&churn(&mut numbers)).unwrap();
        let fs = copy(&fs);
        assert_sound(&open(&fs).unwrap());
        spoil_a_leaf(&fs);
        open(&fs).unwrap();
    }
}

#[test]
fn closing_gives_an_older_log_its_first_checkpoint() {
    let fs = SimFs::new();
    let old = BtreeEngine::open_with_checksums(fs.shared(), "/db", small_pages()).unwrap();
    old.commit(&revisions(0, ROWS, 440)).unwrap();
    drop(old);
    open(&fs).unwrap().close().unwrap();
    spoil_a_leaf(&fs);
    let before = fs.op_count();
    open(&fs).unwrap().close().unwrap();
    assert_eq!(fs.op_count(), before);
}

/// The table that release 0.2 gets. It knows only runs, and the four fields of a meta page's copy.
fn replay_like_release_0_2(mut log: &[u8], pages: usize) -> Vec<u64> {
    let mut table = vec![0; pages];
    while !log.is_empty() {
        let body;
        (body, log) = log[8..].split_at(usize::try_from(word(log, 0) & 0xffff_ffff).unwrap());
        for entry in body[8..].chunks(16) {
            let (start, len) = (word(entry, 0), word(entry, 8) & 0xffff_ffff);
            let checksum = word(entry, 8) >> 32;
            let is_copy = len == 0 && checksum < 4;
            assert!(!is_copy || word(body, 0) != 0, "a field outside a commit");
            for page in start..start.saturating_add(len).min(pages as u64) {
                table[usize::try_from(page).unwrap()] = if page == start { checksum } else { 0 };
            }
        }
    }
    table
}

#[test]
fn release_0_2_finds_every_checksum_in_a_log_with_checkpoints() {
    let appended = loaded(SimFs::new());
    let rewritten = copy(&appended);
    rewritten.remove_file(SUMS.as_ref()).unwrap();
    for fs in [appended, rewritten] {
        let db = BtreeEngine::open_standalone(fs.shared(), "/db", small_pages()).unwrap();
        db.commit(&revisions(ROWS, ROWS + 1, 440)).unwrap();
        assert!(newest_meta(&fs).1 > 16 * ROWS);
        let pages = usize::try_from(db.sizes().total_bytes / 512).unwrap();
        let table = replay_like_release_0_2(&fs.read(SUMS.as_ref()).unwrap(), pages);
        let file = fs.read("/db".as_ref()).unwrap();
        // The first four pages are from the empty file.
        for (page, (bytes, checksum)) in file.chunks(512).zip(table).enumerate().skip(4) {
            assert_eq!(u64::from(crc32fast::hash(bytes)), checksum, "page {page}");
        }
    }
}

#[test]
fn a_commit_skips_a_checkpoint_that_does_not_fit() {
    let fs = loaded(SimFs::new());
    let (db, checkpoint) = (open(&fs).unwrap(), newest_meta(&fs).1);
    fs.limit_space(Some(fs.used_bytes() + 16_000));
    db.commit(&revisions(0, 1, 10)).unwrap();
    db.close().unwrap();
    assert_eq!(newest_meta(&fs).1, checkpoint);
    assert_sound(&open(&copy(&fs)).unwrap());
}
