//! A recovery that has never served stands for the data and the members that it was made from.
use super::*;

/// The term and the index in a plan's choice.
fn chosen_end(plan: &str) -> &str {
    let line = plan.lines().find(|line| line.starts_with("  Use "));
    let (_, end) = line.expect(plan).rsplit_once("(term ").expect(plan);
    let end = end.trim_end_matches(").");
    end.split_once(" before").map_or(end, |(end, _)| end)
}

#[test]
fn it_ranks_above_an_older_archive() {
    let mut group = cluster(3, true, &[]);
    wait_archived(&group, 0);
    let old = group.dir.path().join("old-archive");
    stop_all(&mut group);
    copy_dir(&archive(&group), &old);
    group.flags.clear();
    group.start_all();
    group.ctl(&[0], &["put", "later", "x"]);
    stop_all(&mut group);
    let first = plan(&group, 0, &[text(&old)], 0);
    apply(&first, 0);

    let own = text(&group.seats[0].data_dir);
    let stopped = refuses(&group, 0, &["--alone", text(&old)], "nothing proves that");
    let best = format!("nothing proves that {own} (term {}", chosen_end(&first));
    assert!(stopped.contains(&best), "{stopped}");
    apply(&plan(&group, 0, &["--alone", "--use", own], 0), 0);
    group.restart(0);
    assert_eq!(value(&group, 0, "later"), "x");
}

#[test]
fn later_data_does_not_replace_the_operators_choice() {
    let mut group = cluster(1, true, &[]);
    let revision = header(&group, 0, "revision").to_string();
    group.ctl(&[0], &["put", "mistake", "x"]);
    wait_archived(&group, 0);
    stop_all(&mut group);
    apply(&plan(&group, 0, &["--to-revision", &revision], 0), 0);
    refuses(&group, 0, &[], "which has never served");
    std::fs::write(group.seats[0].data_dir.join("member/recovered"), "{").unwrap();
    refuses(&group, 0, &[], "member/recovered is unreadable");
}

#[test]
fn a_copy_counts_as_served_once_another_source_shows_a_leader() {
    let mut group = cluster(1, false, &[]);
    for _ in 0..20 {
        group.ctl(&[0], &["put", "lengthens the old log", "x"]);
    }
    stop_all(&mut group);
    apply(&plan(&group, 0, &[], 0), 0);
    let copy = group.dir.path().join("copy");
    copy_dir(&group.seats[0].data_dir, &copy);
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    stop_all(&mut group);
    let stopped = refuses(&group, 0, &[text(&copy)], "nothing proves that");
    let last = format!("includes {} (term 1, index 1).", text(&copy));
    assert!(stopped.contains(&last), "{stopped}");
}

#[test]
fn it_remembers_the_voters_that_its_settings_lack() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    let outdated = format!(
        "--initial-cluster={},x=http://{1}:1,y=http://{1}:2",
        group.initial_cluster(&[0]),
        group.seats[0].address
    );
    apply(&plan(&group, 0, &[&outdated, "--configured-voters"], 0), 0);
    // The second one inherits them.
    let second = plan(&group, 0, &[&outdated], 0);
    let voters = format!("the voters {},", group.initial_cluster(&all(&group)));
    assert!(second.contains(&voters), "{second}");
    apply(&second, 0);
    for seat in [1, 2] {
        group.start(seat, &all(&group), "new");
    }
    group.wait_healthy(1);
    refuses(&group, 0, &[&outdated, "--alone"], "serves with a quorum");
}

#[test]
fn it_keeps_its_position_after_a_follower_has_moved_its_files() {
    let dir = crate::harness::scratch();
    for has_wal_dir in [false, true] {
        require_varve();
        let mut group = Group::new(vec![binary(); 3]).unwrap();
        let wal = format!("--wal-dir={}", dir.path().join("wal").display());
        group.seats[1].flags = Vec::from_iter(has_wal_dir.then_some(wal));
        group.start_all();
        group.ctl(&[1], &["put", "account", VALUE]);
        stop_all(&mut group);
        apply(&plan(&group, 0, &[], 0), 0);
        let mistake = plan(&group, 1, &[], 0);
        apply(&mistake, 0);
        start_recovered(&mut group, 0);
        apply(&plan(&group, 1, &["--follow"], 0), 0);
        plan(&group, 1, &["--follow"], 0);
        wipe(&mut group, 0);
        let again = plan(&group, 1, &["--alone"], 0);
        assert_eq!(chosen_end(&again), chosen_end(&mistake), "{again}");
        apply(&again, 0);
        group.restart(1);
        assert_eq!(value(&group, 1, "account"), VALUE);
    }
}

#[test]
fn it_does_not_follow_a_revision_below_the_one_that_it_replaced() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    apply(&plan(&group, 0, &[], 0), 0);
    apply(&plan(&group, 1, &["--alone"], 0), 0);
    group.restart(1);
    group.seats[1].stop();
    apply(&plan(&group, 1, &["--alone"], 0), 0);
    start_recovered(&mut group, 0);
    refuses(&group, 1, &["--follow"], "would repeat revisions");
}

#[test]
fn it_does_not_follow_a_revision_below_its_sources() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    apply(&plan(&group, 0, &[], 0), 0);
    apply(&plan(&group, 1, &["--alone"], 0), 0);
    group.restart(1);
    group.seats[1].stop();
    let copy = group.dir.path().join("copy");
    copy_dir(&group.seats[1].data_dir, &copy);
    wipe(&mut group, 1);
    apply(&plan(&group, 1, &["--alone", text(&copy)], 0), 0);
    start_recovered(&mut group, 0);
    refuses(&group, 1, &["--follow"], "would repeat revisions");
}

#[test]
fn its_database_is_continued_by_its_clusters_wal_and_no_other() {
    let mut group = cluster(1, false, &[]);
    stop_all(&mut group);
    let [old_wal, database, wal] =
        ["old-wal", "database", "wal"].map(|it| group.dir.path().join(it));
    let own_wal = group.seats[0].data_dir.join("member/wal");
    copy_dir(&own_wal, &old_wal);
    apply(&plan(&group, 0, &[], 0), 0);
    copy_dir(&group.seats[0].data_dir, &database);
    std::fs::remove_dir_all(database.join("member/wal")).unwrap();
    group.restart(0);
    group.ctl(&[0], &["put", "later", "x"]);
    stop_all(&mut group);
    copy_dir(&own_wal, &wal);
    wipe(&mut group, 0);

    let stray = ["--use", text(&database), "--use", text(&old_wal)];
    refuses(&group, 0, &stray, "--use");
    let planned = recover(&mut group, &[text(&database), text(&wal)]);
    assert!(!planned.contains("may have writes"), "{planned}");
    assert_eq!(value(&group, 0, "later"), "x");
}

#[test]
fn a_snapshot_from_before_it_does_not_outrank_a_member_that_has_served() {
    let mut group = cluster(3, false, &[]);
    // This raises the term beyond any that the recovered cluster reaches.
    for _ in 0..8 {
        let leader = group.leader();
        let next = group.id(leader, (leader + 1) % 3);
        group.ctl_at_last(&[leader], &["move-leader", &next]);
    }
    group.ctl(&[0], &["put", "account", VALUE]);
    let backup = save(&group);
    for seat in all(&group) {
        wipe(&mut group, seat);
    }
    recover(&mut group, &[text(&backup)]);
    group.ctl(&[1], &["put", "later", "x"]);
    wipe(&mut group, 0);
    wipe(&mut group, 2);
    wait_for("the survivor to lose its quorum", || {
        let stopped = plan(&group, 0, &[text(&backup)], 1);
        stopped.contains("may have later writes").then_some(())
    });

    let chosen = plan(&group, 0, &["--use", text(&backup)], 0);
    assert!(chosen.contains("recover there instead"), "{chosen}");

    group.seats[1].stop();
    let first = format!("pass --use {}", text(&group.seats[1].data_dir));
    let stopped = refuses(&group, 1, &[text(&backup)], "To choose");
    assert!(
        stopped
            .replace(['\'', '\\'], "")
            .contains(&first.replace('\'', "")),
        "{stopped}"
    );
    let chosen = plan(&group, 0, &["--use", text(&backup)], 0);
    assert!(chosen.contains("copy its data"), "{chosen}");
    let planned = plan(&group, 0, &[text(&backup)], 0);
    assert!(planned.contains("from an unknown cluster"), "{planned}");
    apply(&planned, 0);
    start_recovered(&mut group, 0);
    let join = plan(&group, 1, &["--follow"], 0);
    assert!(
        join.contains("nothing shows that the recovered data"),
        "{join}"
    );
}
