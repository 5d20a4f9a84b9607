//! Health, retention and crashes.
use varve_vfs::Fault;

use super::*;

#[test]
fn a_lost_or_corrupt_object_ends_health_until_a_new_base() {
    for kind in ["base", "state", "log"] {
        for damage in [Site::delete, Site::corrupt] {
            let site = Site::new();
            let member = site.fresh("abc");
            assert_eq!(member.restorable(), Some(3));
            damage(&site, site.files(&member, kind).last().unwrap());
            let mut reports = (0..40)
                .map(|_| {
                    member.idle(1);
                    member.restorable()
                })
                .collect::<Vec<_>>();
            reports.dedup();
            assert_eq!(reports, [Some(3), None, Some(3)], "{kind}");
            assert_eq!(member.archiver.health().failures(), 1);
            assert_eq!(site.latest(), "abc");
        }
    }
}

#[test]
fn a_discarded_hash_is_not_repeated_at_once() {
    let member = Site::new().fresh("abc");
    member.toy.hashes.store(0, Relaxed);
    member.idle(20);
    assert_eq!(member.toy.hashes.load(Relaxed), 4);
}

#[test]
fn the_verified_point_does_not_wait_for_a_hash() {
    let member = Site::new().fresh("abc");
    member.toy.hashes.store(0, Relaxed);
    member.apply("d");
    member.clock.now.fetch_add(1000, Relaxed);
    for task in [Task::Confirm, Task::Ship, Task::Verify] {
        member.archiver.step(task).unwrap();
    }
    assert_eq!(member.restorable(), Some(4));
    assert_eq!(member.toy.hashes.load(Relaxed), 0);
}

#[test]
fn retention_keeps_the_period_and_covers_old_histories() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(4);
    let old = site.fresh("ab");
    let foreign = format!("/{}/notes.txt", old.archiver.timeline());
    site.put(&foreign, b"keep me");
    let restored = site.start(site.restored(), "c");
    let member = site.start(restored.copy(), "d");
    assert_eq!(site.archive().histories().len(), 2);
    member.idle(40);
    for _ in 0..80 {
        member.write("x");
        site.restore(Target::Time(site.clock.wall_ms() - 3950), None)
            .unwrap();
    }
    assert_eq!(site.files(&old, ""), [foreign]);
    assert_eq!(site.files(&restored, ""), [""; 0]);
    assert!(site.files(&member, "base").len() <= 4 && site.files(&member, "log").len() < 70);
    assert_eq!(site.files(&member, "head").len(), 32);
}

#[test]
fn the_size_limit_spares_the_newest_base_and_other_clusters() {
    let mut site = Site::new();
    site.max_bytes = 1;
    let stranger = site.fresh("A");
    let member = site.fresh("abcdefgh");
    member.idle(5);
    assert_eq!(site.files(&member, "base").len(), 1);
    for (member, state) in [(stranger, "A"), (member, "abcdefgh")] {
        assert_eq!(
            site.restore(Target::Latest, Some(member.archiver.timeline()))
                .unwrap(),
            state
        );
    }
}

#[test]
fn a_clock_step_does_not_expire_the_archive() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(10);
    let member = site.start(site.fresh("a").copy(), "b");
    site.clock.offset.store(86_400_000, Relaxed);
    member.idle(60);
    assert_eq!(site.restore(Target::Index(1), None).unwrap(), "a");
}

#[test]
fn a_power_cut_at_any_operation_keeps_what_health_reported() {
    let letters = "abcdefghijklm";
    for op in 0.. {
        let mut site = Site::new();
        site.keep = Duration::ZERO;
        site.disk.fail_at(op, Fault::Crash);
        let member = site.fresh(letters);
        let crashed = site.disk.clone();
        if !crashed.is_crashed() {
            assert!(op > 100);
            break;
        }
        for rule in CrashRule::ALL {
            site.disk = crashed.crash_image(rule, op);
            if let Some(promised) = member.restorable() {
                let state = site.latest();
                assert!(
                    letters.starts_with(&state) && state.len() as u64 >= promised,
                    "{op} {rule:?}"
                );
            }
            site.start(member.copy(), "z");
            assert_eq!(site.latest(), format!("{letters}z"), "{op} {rule:?}");
        }
    }
}

#[test]
fn a_timeline_whose_clock_was_ahead_expires() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(2);
    site.clock.offset.store(86_400_000, Relaxed);
    let old = site.fresh("ab");
    site.clock.offset.store(0, Relaxed);
    let member = site.start(old.copy(), &"x".repeat(80));
    assert_eq!(site.files(&old, ""), [""; 0]);
    assert!(site.files(&member, "base").len() <= 4);
    assert_eq!(site.latest().len(), 82);
}
