//! Gaps, forks and the choice of a history.
use super::*;

const AMBIGUOUS: &str = "choose one with --timeline";

#[test]
fn a_restart_fills_the_gap_from_the_wal() {
    let site = Site::new();
    let first = site.fresh("abc");
    first.apply("d");
    site.start(first.copy(), "ef");
    assert_eq!(site.archive().histories().len(), 1);
    for index in 1..=6 {
        assert_eq!(
            site.restore(Target::Index(index as u64), None).unwrap(),
            "abcdef"[..index]
        );
    }
}

#[test]
fn a_queue_overflow_is_filled_from_the_wal() {
    let site = Site::new();
    let member = site.fresh("a");
    for _ in 0..20 {
        member.apply(&"x".repeat(4 << 20));
        site.clock.now.fetch_add(1, Relaxed);
    }
    member.archiver.flush().unwrap();
    assert_eq!(site.latest().len(), 1 + (80 << 20));
}

#[test]
fn a_gap_is_not_read_from_a_wal_that_is_behind() {
    let site = Site::new();
    let member = site.fresh("a");
    member.toy.has_slow_wal.store(true, Relaxed);
    for _ in 0..20 {
        member.apply(&"x".repeat(4 << 20));
        site.clock.now.fetch_add(1, Relaxed);
    }
    member.idle(1);
    assert!(member.restorable() < Some(21));
    member.toy.has_slow_wal.store(false, Relaxed);
    member.idle(1);
    assert_eq!(site.latest().len(), 1 + (80 << 20));
}

#[test]
fn members_fill_each_others_gaps() {
    let site = Site::new();
    let (one, two) = (site.fresh("a"), site.fresh("a"));
    one.write("bcdef");
    two.write("bcde");
    let (logs_one, logs_two) = (site.files(&one, "log"), site.files(&two, "log"));
    site.delete(&logs_one[1]);
    site.corrupt(&logs_two[2]);
    site.corrupt(&logs_one[3]);
    site.corrupt(&site.files(&two, "base")[0]);
    assert_eq!(site.latest(), "abcdef");
    site.delete(&logs_two[3]);
    site.assert_fails(Target::Latest, "checksum mismatch");
    site.delete(&logs_two[1]);
    site.assert_fails(Target::Latest, "missing entries starting at index 2");
    let gap = site.archive().histories()[0].gaps[0];
    assert_eq!((gap.first_index, gap.last_index), (2, 6));
}

#[test]
fn a_heartbeat_reveals_a_lost_last_segment() {
    let site = Site::new();
    site.delete(&site.files(&site.fresh("abc"), "log")[2]);
    site.assert_fails(Target::Latest, "missing entries starting at index 3");
}

#[test]
fn a_rolled_back_directory_supersedes_the_longer_history() {
    let site = Site::new();
    let old = site.fresh("ab");
    let copy = old.copy();
    old.write("cdef");
    site.start(copy, "XY");
    assert_eq!(site.latest(), "abXY");
    site.assert_fails(Target::Revision(3), AMBIGUOUS);
    assert_eq!(
        site.restore(Target::Latest, Some(old.archiver.timeline()))
            .unwrap(),
        "abcdef"
    );
}

#[test]
fn only_the_first_timeline_after_a_bump_supersedes_the_other_members() {
    let site = Site::new();
    let (forced, removed) = (site.fresh("ab"), site.fresh("ab"));
    removed.write("c");
    let start = |dir, letters| {
        let member = site.start(dir, "");
        *member.toy.bumped.lock() = Some(4);
        member.write(letters);
        member.idle(2);
        member
    };
    let mut dir = forced.copy();
    dir.entries.extend(["X", "Y"].map(str::to_owned));
    let forced = start(dir, "Z");
    assert_eq!(site.latest(), "abXYZ");

    removed.idle(2);
    start(forced.copy(), "W");
    site.assert_fails(Target::Latest, AMBIGUOUS);
}

#[test]
fn a_drill_never_replaces_a_running_cluster_even_an_idle_one() {
    for is_copy in [false, true] {
        let mut site = Site::new();
        let production = site.fresh("ab");
        (site.keep, site.max_bytes) = (Duration::ZERO, 1);
        let drill = site.start(
            if is_copy {
                production.copy()
            } else {
                site.restored()
            },
            "X",
        );
        for _ in 0..30 {
            production.idle(1);
            drill.idle(1);
        }
        site.assert_fails(Target::Latest, AMBIGUOUS);
        assert_eq!(
            site.restore(Target::Index(1), Some(production.archiver.timeline()))
                .unwrap(),
            "a"
        );
    }
}

#[test]
fn clusters_with_equal_ids_stay_apart() {
    let site = Site::new();
    site.fresh("abc");
    site.fresh("ABCD");
    site.assert_fails(Target::Latest, AMBIGUOUS);
    site.assert_fails(Target::Revision(4), AMBIGUOUS);
    let error = site
        .restore(Target::Latest, Some("typo"))
        .unwrap_err()
        .to_string();
    assert_eq!(error.matches("also available").count(), 2, "{error}");
}

#[test]
fn a_member_without_a_quorum_writes_nothing() {
    let site = Site::new();
    let member = site.fresh("");
    member.toy.is_partitioned.store(true, Relaxed);
    member.write("abc");
    assert_eq!(site.files(&member, ""), [""; 0]);
}

#[test]
fn an_archive_is_unrelated_only_with_proof() {
    let site = Site::new();
    let member = site.fresh("a");
    let earlier = site.archive();
    let verdict = |id, name, token| {
        site.archive()
            .ownership(&Writer::new(0, id, name, token), &earlier)
    };
    assert!(matches!(verdict(1, "a", "token"), Ownership::Own(_)));
    assert!(matches!(verdict(2, "b", "other"), Ownership::Unrelated));
    for (id, name, token) in [(2, "a", "other"), (1, "b", "token"), (2, "b", "token")] {
        assert!(matches!(
            verdict(id, name, token),
            Ownership::Unclear { .. }
        ));
    }
    member.idle(1);
    assert!(matches!(verdict(2, "b", "token"), Ownership::Unrelated));
    assert!(matches!(
        verdict(2, "a", "token"),
        Ownership::Unclear { .. }
    ));
}

#[test]
fn a_url_without_timelines_is_named_as_the_cause() {
    let site = Site::new();
    site.put("/other/notes.txt", b"foreign");
    site.assert_fails(
        Target::Latest,
        "no archive data was found: check that the URL",
    );
}

#[test]
fn members_that_diverged_are_reported_instead_of_mixed() {
    let site = Site::new();
    let (intact, diverged) = (site.fresh("ab"), site.fresh("ab"));
    intact.write("c");
    let wrong_revision = || Ok::<_, ()>(7);
    diverged
        .recorder
        .apply(&[entry(3, "c")], false, wrong_revision)
        .unwrap();
    diverged.idle(1);
    for target in [Target::Latest, Target::Index(3), Target::Revision(3)] {
        site.assert_fails(target, "the members diverged: at index 3");
    }
    assert_eq!(site.restore(Target::Index(2), None).unwrap(), "ab");
    site.archive().plan(Target::Revision(2), None).unwrap();
    for path in site.files(&diverged, "") {
        site.delete(&path);
    }
    assert_eq!(site.latest(), "abc");
}

#[test]
fn a_restored_identity_is_used_only_once() {
    let mut site = Site::new();
    let original = site.fresh("ab");
    site.writer = Writer::new(2, 1, "a", "token");
    let restored = site.start(site.restored(), "c");
    let timeline = Some(original.archiver.timeline());
    let chain = site.archive().plan(Target::Latest, timeline).unwrap();
    let error = chain.check_identity_is_new(2, 1).unwrap_err().to_string();
    assert!(error.contains(restored.archiver.timeline()), "{error}");
    // A member that is restored late, and a restore with another token.
    chain.check_identity_is_new(2, 2).unwrap();
    chain.check_identity_is_new(3, 1).unwrap();
}

#[test]
fn a_rolled_back_cluster_that_only_held_an_election_is_a_new_branch() {
    let site = Site::new();
    let old = site.fresh("ab");
    let copy = old.copy();
    old.apply("");
    old.write("cd");
    let new = site.start(copy, "");
    // The WAL replay identifies the position, so the member needs no new request.
    new.recorder
        .apply(&[entry(1, "a"), entry(2, "b")], false, || Ok::<_, ()>(2))
        .unwrap();
    new.apply("");
    new.idle(5);
    assert_eq!(new.restorable(), Some(3));
    assert_eq!(site.latest(), "ab");
}
