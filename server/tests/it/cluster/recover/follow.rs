//! `varve recover --follow`.
use super::*;

#[test]
fn followers_join_the_recovered_cluster_or_none() {
    for flag in ["--auto-rejoin=true", "--auto-rejoin=false"] {
        let mut group = cluster(3, false, &[flag]);
        stop_all(&mut group);
        wipe(&mut group, 2);
        // Like a member that was added without the token.
        group.seats[0].flags = vec!["--initial-cluster-token=other".to_owned()];
        apply(&plan(&group, 0, &[], 0), 0);
        start_recovered(&mut group, 0);
        apply(&plan(&group, 1, &["--follow"], 0), 0);
        plan(&group, 2, &["--follow"], 0);
        group.seats[0].kill();
        // The second is like the first member of a cluster that has grown since.
        for (seat, listed) in [(1, &[0, 1, 2][..]), (2, &[2])] {
            std::fs::write(group.seats[seat].log(), "").unwrap();
            group.start(seat, listed, "new");
        }
        for seat in [1, 2] {
            wait_logged(&group, seat, r#""advice-code":"FOLLOWING""#);
        }
        group.start(0, &[0, 1, 2], "new");
        for seat in [1, 2] {
            group.wait_healthy(seat);
            assert_eq!(value(&group, seat, "account"), VALUE);
        }
    }
}

#[test]
fn a_follower_warns_of_its_longer_log_and_never_lowers_the_revision() {
    let mut group = cluster(3, false, &[]);
    group.seats[0].stop();
    group.ctl_at_last(&[1], &["put", "later", "x"]);
    group.seats[1].stop();
    group.seats[2].stop();
    apply(&plan(&group, 0, &[], 0), 0);
    start_recovered(&mut group, 0);
    let join = plan(&group, 1, &["--follow"], 0);
    assert!(join.contains("this member's log goes on"), "{join}");

    group.seats[0].stop();
    apply(&plan(&group, 1, &["--alone"], 0), 0);
    let again = plan(&group, 1, &["--alone"], 0);
    assert!(!again.contains("may have writes"), "{again}");
    assert!(again.contains("which has never served"), "{again}");
    start_recovered(&mut group, 0);
    // No client has seen the later recovery yet.
    let join = plan(&group, 1, &["--follow"], 0);
    assert!(join.contains("this member's log goes on"), "{join}");
    group.seats[0].stop();
    group.restart(1);
    group.seats[1].stop();
    start_recovered(&mut group, 0);
    refuses(&group, 1, &["--follow"], "would repeat revisions");
}

#[test]
fn a_follower_that_has_not_joined_still_offers_its_old_files() {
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
        start_recovered(&mut group, 0);
        apply(&plan(&group, 1, &["--follow"], 0), 0);
        // A second one must not forget them.
        plan(&group, 1, &["--follow"], 0);
        wipe(&mut group, 0);
        apply(&plan(&group, 1, &["--alone"], 0), 0);
        group.restart(1);
        assert_eq!(value(&group, 1, "account"), VALUE);
    }
}

#[test]
fn a_follower_that_got_no_data_joins_a_later_recovery() {
    let mut group = cluster(5, false, &[]);
    group.seats[0].stop();
    group.ctl_at_last(&[1], &["put", "later", "x"]);
    for seat in &mut group.seats[1..5] {
        seat.stop();
    }
    apply(&plan(&group, 0, &[], 0), 0);
    start_recovered(&mut group, 0);
    apply(&plan(&group, 1, &["--follow"], 0), 0);
    std::fs::write(group.seats[1].log(), "").unwrap();
    start_recovered(&mut group, 1);
    wait_logged(&group, 1, "starting an etcd server");
    for seat in [0, 1] {
        group.seats[seat].kill();
    }
    apply(&plan(&group, 0, &["--alone"], 0), 0);
    group.restart(0);
    group.seats[1].flags = vec![format!("--join={}", group.seats[0].client_url())];
    apply(&plan(&group, 1, &["--follow"], 0), 0);
    let again = plan(&group, 1, &["--follow"], 0);
    assert!(
        again.contains("before-recovery-1") && again.contains("Warning"),
        "{again}"
    );
    group.start(1, &all(&group), "new");
    assert_eq!(value(&group, 1, "account"), VALUE);
}

#[test]
fn a_follower_does_not_add_itself_to_a_later_cluster() {
    let mut group = cluster(2, false, &[]);
    let recover_alone = |group: &mut Group| {
        group.seats[0].stop();
        apply(&plan(group, 0, &["--alone"], 0), 0);
        group.restart(0);
    };
    wipe(&mut group, 1);
    recover_alone(&mut group);
    group.seats[1].flags = vec![format!("--join={}", group.seats[0].client_url())];
    plan(&group, 1, &["--follow"], 0);
    recover_alone(&mut group);
    group.start(1, &[0, 1], "new");
    wait_logged(&group, 1, "but member/repair names the recovered cluster");
    assert_eq!(group.ctl(&[0], &["member", "list"]).lines().count(), 1);
}

#[test]
fn a_follower_needs_neither_the_recovered_member_nor_its_peers_in_its_settings() {
    let mut group = cluster(3, false, &["--auto-rejoin"]);
    stop_all(&mut group);
    wipe(&mut group, 1);
    let planned = plan(&group, 0, &[], 0);
    apply(&planned, 0);
    start_recovered(&mut group, 0);
    // Like a member whose settings are from before the first one was added. The last one stays down.
    let outdated = format!("--initial-cluster={}", group.initial_cluster(&[1, 2]));
    refuses(&group, 1, &[&outdated, "--follow"], "--follow=URL");
    let follow = format!("--follow={}", group.seats[0].peer_url());
    assert!(planned.contains(&follow), "{planned}");
    plan(&group, 1, &[&outdated, &follow], 0);
    group.start(1, &[1, 2], "new");
    group.wait_healthy(1);
    assert_eq!(value(&group, 1, "account"), VALUE);
}

#[test]
fn a_follower_says_so_if_no_member_knows_where_the_recovered_data_ended() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    apply(&plan(&group, 0, &[], 0), 0);
    std::fs::remove_file(group.seats[0].data_dir.join("member/recovered")).unwrap();
    start_recovered(&mut group, 0);
    let join = plan(&group, 1, &["--follow"], 0);
    assert!(join.contains("may be longer than the recovered"), "{join}");
}

#[test]
fn a_member_that_a_forced_start_left_out_is_told_how_to_follow() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    group.seats[0].flags = vec!["--force-new-cluster".to_owned()];
    group.start(0, &all(&group), "new");
    group.wait_healthy(0);
    group.seats[1].flags = vec![format!("--join={}", group.seats[0].client_url())];
    refuses(&group, 1, &["--follow"], "move its files aside");
    wipe(&mut group, 1);
    plan(&group, 1, &["--follow"], 0);
    group.start(1, &all(&group), "new");
    assert_eq!(value(&group, 1, "account"), VALUE);
}

#[test]
fn a_waiting_follower_is_not_taken_for_empty() {
    let mut group = cluster(3, false, &[]);
    stop_all(&mut group);
    apply(&plan(&group, 0, &[], 0), 0);
    start_recovered(&mut group, 0);
    apply(&plan(&group, 1, &["--follow"], 0), 0);
    wipe(&mut group, 0);
    group.start(1, &all(&group), "new");
    let planned = wait_for("the follower to respond", || {
        Some(plan_or_refusal(&group, 2)).filter(|it| it.contains("waiting for a cluster"))
    });
    let step = planned.lines().find(|it| it.contains("copy its data"));
    assert!(
        step.expect(&planned).contains(&group.seats[1].peer_url()),
        "{planned}"
    );
}

fn plan_or_refusal(group: &Group, seat: usize) -> String {
    let output = recover_command(group, seat, &[]).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_revisions_show_a_member_that_missed_a_restore() {
    let mut group = cluster(3, false, &[]);
    for _ in 0..30 {
        group.ctl(&[0], &["del", "only lengthens the log"]);
    }
    group.equal_hashes();
    let backup = save(&group);
    stop_all(&mut group);
    for seat in [0, 1] {
        super::super::operator::restore(&mut group, seat, &backup);
    }
    for seat in [0, 1] {
        group.start(seat, &all(&group), "new");
    }
    for _ in 0..8 {
        group.ctl_at_last(&[1], &["put", "later", "x"]);
    }
    let revision = header(&group, 1, "revision");
    group.seats[1].stop();
    wipe(&mut group, 0);

    let (stale, later) = (plan(&group, 2, &[], 0), plan(&group, 1, &[], 0));
    assert!(
        stale.contains("copy its data and WAL directories here"),
        "{stale}"
    );
    let bounds = |plan: &str| -> Vec<u64> {
        let (_, rest) = plan.split_once(", and ends at ").expect(plan);
        let words = rest.split_once('.').unwrap().0.split(' ');
        words.filter_map(|word| word.parse().ok()).collect()
    };
    assert_eq!(bounds(&later)[0], revision, "{later}");
    assert!(*bounds(&stale).last().unwrap() < revision, "{stale}");
    apply(&stale, 0);
    start_recovered(&mut group, 2);
    let join = plan(&group, 1, &["--follow"], 0);
    assert!(
        join.contains(&format!("has served revision {revision},")),
        "{join}"
    );
}

#[test]
fn a_copy_of_a_follower_that_has_not_joined_offers_its_old_files() {
    require_varve();
    let mut group = Group::new(vec![binary(); 3]).unwrap();
    let [wal, data_copy, wal_copy] =
        ["wal", "data-copy", "wal-copy"].map(|it| group.dir.path().join(it));
    group.seats[1].flags = vec![format!("--wal-dir={}", text(&wal))];
    group.start_all();
    group.seats[2].stop();
    group.ctl_at_last(&[1], &["put", "later", "x"]);
    group.seats[0].stop();
    group.seats[1].stop();
    apply(&plan(&group, 0, &[], 0), 0);
    start_recovered(&mut group, 0);
    apply(&plan(&group, 1, &["--follow"], 0), 0);
    wipe(&mut group, 0);
    copy_dir(&group.seats[1].data_dir, &data_copy);
    copy_dir(&wal, &wal_copy);
    let [data, wal] = [text(&data_copy), text(&wal_copy)];
    let named = plan(&group, 2, &["--use", data, "--use", wal], 0);
    assert!(
        named.contains(&format!("Use {data}/before-recovery-1")),
        "{named}"
    );
    apply(&plan(&group, 2, &["--alone", data, wal], 0), 0);
    group.restart(2);
    assert_eq!(value(&group, 2, "later"), "x");
}
