//! `--join`: a member adds itself to a running cluster.
use super::group::{Group, etcd_34, etcd_37, wait_for};
use super::operator::{preflight, value, wait_logged, wipe};
use crate::harness::{Program, binary};

fn cluster(programs: Vec<Program>, flags: &[&str]) -> Group {
    let mut group = Group::new(programs).unwrap();
    group.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    group.start_all();
    group.ctl_at_last(&[0], &["put", "key", "value"]);
    group
}

/// Prepares a member that joins through the seats `via`.
fn joiner(group: &mut Group, via: &[usize]) -> usize {
    // Without --compat-version, it follows the cluster.
    let seat = group.add_seat(Program {
        flags: Vec::new(),
        ..binary()
    });
    let urls: Vec<_> = via.iter().map(|at| group.seats[*at].client_url()).collect();
    group.seats[seat].flags = vec![format!("--join={}", urls.join(","))];
    seat
}

/// Without `--join`, these flags would create a cluster.
fn start(group: &mut Group, seat: usize) {
    group.start(seat, &[seat], "new");
}

/// The numbers of voters and of learners.
fn roles(group: &Group) -> (usize, usize) {
    let list = group.ctl_at_last(&[0], &["member", "list"]);
    let count = |end| list.lines().filter(|line| line.ends_with(end)).count();
    (count("false"), count("true"))
}

#[track_caller]
fn assert_serves(group: &Group, seat: usize) {
    assert_eq!(group.ctl_at_last(&[seat], &["get", "key"]), "key\nvalue\n");
}

#[track_caller]
fn assert_fails(group: &mut Group, seat: usize, cause: &str) {
    let earlier = group.seats[seat].output().len();
    start(group, seat);
    assert!(!group.seats[seat].wait_end().success());
    let output = group.seats[seat].output().split_off(earlier);
    assert!(output.contains(cause), "{output}");
}

/// One member grows to three at once, with the default learner limit and reconfiguration check.
fn grow(founder: Program) -> Group {
    let mut group = cluster(vec![founder], &[]);
    let seats = [joiner(&mut group, &[0]), joiner(&mut group, &[0, 2])];
    for seat in seats {
        start(&mut group, seat);
    }
    for seat in seats {
        assert_serves(&group, seat);
    }
    wait_for("three voters", || (roles(&group) == (3, 0)).then_some(()));
    group
}

#[test]
fn members_join_at_once_and_only_an_operator_replaces_one() {
    let mut group = grow(binary());
    let id = group.id(0, 2);
    group.seats[2].kill();
    start(&mut group, 2);
    assert_serves(&group, 2);
    let report = preflight(&group, 2);
    let (_, flags) = report.split_once("equivalent etcd flags: ").unwrap();
    assert!(
        flags.contains("--initial-cluster-state=existing") && !flags.contains("--join"),
        "{report}"
    );

    wipe(&mut group, 2);
    assert_fails(&mut group, 2, "has run before");
    assert_eq!(group.id(0, 2), id);
    group.seats[2].flags.push("--auto-rejoin".to_owned());
    start(&mut group, 2);
    wait_logged(&group, 2, "rejoined the cluster as a voter");
    assert_eq!(value(&group, 2, "key"), "value");

    let id = group.id(0, 2);
    group.ctl_at_last(&[0], &["member", "remove", &id]);
    group.seats[2].wait_end();
    start(&mut group, 2);
    group.seats[2].wait_end();
    assert_eq!(roles(&group), (2, 0));
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn members_join_etcd_37() {
    grow(etcd_37().unwrap());
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn members_join_etcd_34() {
    grow(etcd_34().unwrap());
}

fn needs_the_root_password(founder: Program) -> Group {
    let mut group = cluster(vec![founder], &["--bcrypt-cost=4"]);
    group.ctl(&[0], &["user", "add", "root:secret"]);
    group.ctl(&[0], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:secret".to_owned());
    let (seat, file) = (joiner(&mut group, &[0]), group.dir.path().join("password"));
    assert_fails(&mut group, seat, "user name is empty");
    assert!(!group.seats[seat].output().contains("needs no credentials"));
    let url = group.seats[0]
        .client_url()
        .replace("://", "://root:secret@");
    group.seats[seat].flags.push(format!("--join={url}"));
    assert_fails(&mut group, seat, "cannot have a user or password");
    assert!(!group.seats[seat].output().contains("secret"));
    group.seats[seat].flags.pop();
    let flag = format!("--join-password-file={}", file.display());
    group.seats[seat].flags.push(flag);
    assert_fails(&mut group, seat, "failed to read");
    std::fs::write(&file, "wrong").unwrap();
    assert_fails(&mut group, seat, "authentication failed");
    assert_eq!(roles(&group), (1, 0));

    std::fs::write(&file, "secret\n").unwrap();
    start(&mut group, seat);
    assert_serves(&group, seat);
    assert_eq!(roles(&group), (2, 0));
    std::fs::remove_file(&file).unwrap();
    group.seats[seat].kill();
    start(&mut group, seat);
    assert_serves(&group, seat);
    group
}

#[test]
fn joining_waits_until_required_authentication_is_enabled() {
    let mut group = Group::new(vec![binary()]).unwrap();
    let file = group.dir.path().join("password");
    std::fs::write(&file, "secret\n").unwrap();
    let flag = format!("--root-password-file={}", file.display());
    group.flags = vec!["--bcrypt-cost=4".to_owned(), flag.clone()];
    // `start_all` would wait until it serves keys.
    start(&mut group, 0);
    assert_eq!(roles(&group), (1, 0));
    let seat = joiner(&mut group, &[0]);
    start(&mut group, seat);
    wait_logged(&group, seat, "cannot join the cluster yet");
    assert_eq!(roles(&group), (1, 0));

    group.ctl(&[0], &["user", "add", "root:secret"]);
    group.ctl(&[0], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:secret".to_owned());
    group.ctl_at_last(&[0], &["put", "key", "value"]);
    assert_serves(&group, seat);

    // The password would admit this member too, but it uses TLS and the URL is plaintext.
    let seat = joiner(&mut group, &[0]);
    let tls = ["--auto-tls", "--listen-metrics-urls=https://127.0.0.1:0"];
    group.seats[seat].flags.extend(tls.map(str::to_owned));
    assert_fails(&mut group, seat, "user name is empty");
    let url = group.seats[seat].client_url();
    let urls = ["listen", "advertise"].map(|it| format!("--{it}-client-urls={url}"));
    group.seats[seat]
        .flags
        .extend(urls.into_iter().chain([flag]));
    let report = preflight(&group, seat);
    assert!(report.contains("user name is empty"), "{report}");
}

#[test]
fn joining_needs_the_root_password() {
    let mut group = needs_the_root_password(binary());
    // A rejoin needs none.
    wipe(&mut group, 1);
    group.seats[1].flags.push("--auto-rejoin".to_owned());
    assert_fails(
        &mut group,
        1,
        "keep --join, and put the members' peer URLs in --initial-cluster",
    );
    group.start(1, &[0, 1], "existing");
    assert_serves(&group, 1);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn joining_etcd_needs_the_root_password() {
    needs_the_root_password(etcd_37().unwrap());
}

#[test]
fn a_standby_and_an_added_learner_remain_learners() {
    let mut group = cluster(vec![binary()], &["--max-learners=2"]);
    let [standby, added, third] = [(); 3].map(|()| joiner(&mut group, &[0]));
    group.seats[standby].flags.push("--serve-as-learner".into());
    start(&mut group, standby);
    assert_serves(&group, standby);
    group.seats[standby].kill();
    group.seats[standby].flags.pop();
    let url = format!("--peer-urls={}", group.seats[added].peer_url());
    group.ctl_at_last(&[0], &["member", "add", "m2", "--learner", &url]);
    for seat in [standby, added] {
        start(&mut group, seat);
        wait_logged(&group, seat, "added as a learner on purpose");
    }
    start(&mut group, third);
    wait_logged(&group, third, "no learner slot is free");
    assert_eq!(roles(&group), (1, 2));
}

#[test]
fn a_member_is_not_added_without_one_running_cluster() {
    let mut group = cluster(vec![binary()], &[]);
    let other = group.add_seat(binary());
    let (early, confused) = (
        joiner(&mut group, &[other]),
        joiner(&mut group, &[0, other]),
    );
    start(&mut group, early);
    wait_logged(&group, early, "cannot join the cluster yet");
    group.seats[early].stop();
    assert!(!group.seats[early].data_dir.join("member/wal").exists());

    start(&mut group, other);
    group.wait_healthy(other);
    assert_fails(&mut group, confused, "belong to different clusters");
    assert_eq!(roles(&group), (1, 0));
}

#[test]
fn one_of_two_voters_starts_empty_only_with_the_state_existing() {
    let mut group = cluster(vec![binary()], &[]);
    let seat = joiner(&mut group, &[0]);
    let url = format!("--peer-urls={}", group.seats[seat].peer_url());
    group.ctl(&[0], &["member", "add", "m1", &url]);
    start(&mut group, seat);
    wait_logged(&group, seat, "peer URLs in --initial-cluster");
    group.seats[seat].kill();
    group.start(seat, &[0, seat], "existing");
    assert_serves(&group, seat);

    // Its volume may only be unmounted, and hold a forced cluster.
    wipe(&mut group, seat);
    group.seats[seat].flags.push("--auto-rejoin".to_owned());
    group.start(seat, &[0, seat], "new");
    wait_logged(
        &group,
        seat,
        "restart it with --initial-cluster-state=existing",
    );
    group.seats[seat].kill();
    assert!(!group.seats[seat].data_dir.join("member/wal").exists());
    group.start(seat, &[0, seat], "existing");
    assert_serves(&group, seat);
}

#[test]
fn a_member_with_data_reports_that_its_founder_began_again() {
    let mut group = cluster(vec![binary()], &[]);
    let seat = joiner(&mut group, &[0]);
    start(&mut group, seat);
    assert_serves(&group, seat);
    group.seats[seat].kill();
    wipe(&mut group, 0);
    // The founder would refuse to start if the other member addressed it.
    start(&mut group, 0);
    group.wait_healthy(0);
    start(&mut group, seat);
    wait_logged(
        &group,
        seat,
        "same cluster ID, but does not list this member",
    );
}

#[test]
fn a_refused_member_does_not_promote_an_operators_learner() {
    let mut group = cluster(vec![binary()], &[]);
    let seat = joiner(&mut group, &[0]);
    group.seats[seat].flags.push("--max-learners=2".to_owned());
    let absent = group.add_seat(binary());
    let add = |group: &Group, seat: usize| {
        let url = format!("--peer-urls={}", group.seats[seat].peer_url());
        group.ctl(&[0], &["member", "add", "m", "--learner", &url])
    };
    let added = add(&group, absent);
    start(&mut group, seat);
    wait_logged(&group, seat, "too many learner members");
    group.seats[seat].stop();
    let id = added.split_whitespace().nth(1).unwrap();
    group.ctl(&[0], &["member", "remove", id]);

    add(&group, seat);
    start(&mut group, seat);
    wait_logged(&group, seat, "added as a learner on purpose");
    assert_eq!(roles(&group), (1, 1));
}

#[test]
fn a_member_whose_quota_is_too_low_does_not_add_itself() {
    let mut group = cluster(vec![binary()], &["--backend=btree"]);
    group.ctl(&[0], &["put", "large", &"x".repeat(100_000)]);
    // This commits the write, so that the reported size includes it.
    group.ctl(&[0], &["defrag"]);
    let seat = joiner(&mut group, &[0]);
    group.seats[seat]
        .flags
        .push("--quota-backend-bytes=90000".to_owned());
    assert_fails(&mut group, seat, "quota is 90000");
    assert_eq!(roles(&group), (1, 0));
    let url = group.seats[seat].peer_url();
    group.ctl_at_last(
        &[0],
        &["member", "add", "m1", "--learner", "--peer-urls", &url],
    );
    assert_fails(&mut group, seat, "quota is 90000");
    group.seats[seat].flags[1] = "--serve-as-learner".to_owned();
    start(&mut group, seat);
    assert_serves(&group, seat);
}
