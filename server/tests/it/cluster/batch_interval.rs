//! A long `--backend-batch-interval`, which the sizing guide recommends for flash storage.

use super::group::{Group, varve};

#[test]
fn a_long_interval_defers_database_writes_and_loses_nothing_in_a_crash() {
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    group.seats[0].flags = vec![
        "--backend=btree".to_owned(),
        "--backend-batch-interval=1h".to_owned(),
    ];
    group.start_all();
    // Startup and compaction commit at once, whatever the interval.
    group.ctl(&[0], &["put", "deleted", "v"]);
    group.ctl(&[0], &["compaction", "--physical", "2"]);
    group.ctl(&[0], &["put", "key", "deferred-value"]);
    group.ctl(&[0], &["del", "deleted"]);
    // Several default intervals.
    std::thread::sleep(std::time::Duration::from_millis(500));
    group.seats[0].kill();
    let database = std::fs::read(group.seats[0].data_dir.join("member/snap/db")).unwrap();
    assert!(!String::from_utf8_lossy(&database).contains("deferred-value"));

    group.restart(0);
    assert_eq!(
        group.ctl(&[0], &["get", "--prefix", ""]),
        "key\ndeferred-value\n"
    );
    group.assert_no_damage();
}
