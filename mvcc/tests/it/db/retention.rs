//! Automatic compaction.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use varve_mvcc::{Db, ManualClock};

#[test]
fn the_background_thread_keeps_the_requested_revisions() {
    let db = Db::options().retain_revisions(3).in_memory().unwrap();
    for n in 0..10_u8 {
        db.put("k", [n]).unwrap();
    }
    for _ in 0..6000 {
        if db.oldest_revision().unwrap() == 8 {
            break;
        }
        thread::sleep(Duration::from_millis(10));
    }
    assert_eq!((db.oldest_revision().unwrap(), db.revision()), (8, 11));
    assert_eq!(db.history("k").unwrap().len(), 4);
}

/// The oldest revision after each of six writes, one minute apart.
fn oldest_by_minute(options: varve_mvcc::DbOptions) -> Vec<i64> {
    let clock = Arc::new(ManualClock::new());
    let db = options.clock(clock.clone()).in_memory().unwrap();
    let round = |_| {
        clock.advance_ms(60_000);
        db.put("k", "").unwrap();
        db.run_maintenance().unwrap();
        db.oldest_revision().unwrap()
    };
    (0..6).map(round).collect()
}

#[test]
fn a_revision_is_kept_while_any_setting_covers_it() {
    let by_age = || Db::options().retain_for(Duration::from_mins(2));
    assert_eq!(oldest_by_minute(Db::options()), [1; 6]);
    assert_eq!(oldest_by_minute(by_age()), [1, 1, 2, 3, 4, 5]);
    assert_eq!(
        oldest_by_minute(by_age().retain_revisions(0)),
        [1, 1, 2, 3, 4, 5]
    );
    assert_eq!(
        oldest_by_minute(by_age().retain_revisions(4)),
        [1, 1, 1, 1, 2, 3]
    );
    assert_eq!(
        oldest_by_minute(Db::options().retain_revisions(u64::MAX)),
        [1; 6]
    );
    assert_eq!(
        oldest_by_minute(Db::options().retain_for(Duration::MAX)),
        [1; 6]
    );
}
