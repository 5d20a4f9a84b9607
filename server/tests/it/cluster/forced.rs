//! A forced start that removes other voters never reuses their revisions, and no replay of its log skips the bump.
use super::group::{Group, etcd, etcd_34, field, varve};
use super::operator::value;
use super::repair::{VALUE, assert_serves_the_value, cluster, failed_start, stop_and_corrupt};
use crate::harness::{Program, binary};

fn revision(group: &Group, seat: usize) -> u64 {
    let json = group.ctl_at_last(&[seat], &["get", "account", "-w", "json"]);
    field(&json, "revision").unwrap()
}

/// Forces member 0, which lacks a write of the others. Returns the revision of that write.
fn force_stale_member(group: &mut Group) -> u64 {
    group.seats[0].stop();
    group.ctl_at_last(&[1], &["put", "account", "lost"]);
    let lost = revision(group, 1);
    group.seats[1].kill();
    group.seats[2].kill();
    group.seats[0].flags.push("--force-new-cluster".to_owned());
    group.restart(0);
    group.seats[0].flags.pop();
    lost
}

/// Adds a voter, and waits until it has the same history as member 0.
fn join(group: &mut Group, program: Program) -> usize {
    let seat = group.add_seat(program);
    let (name, url) = (group.seats[seat].name.clone(), group.seats[seat].peer_url());
    group.ctl_at_last(&[0], &["member", "add", &name, "--peer-urls", &url]);
    group.start(seat, &[0, seat], "existing");
    group.wait_healthy(seat);
    group.equal_hashes();
    seat
}

#[test]
fn clients_of_the_removed_voters_see_that_they_have_lost_writes() {
    let mut group = cluster(3, &[]);
    let id = group.id(0, 0);
    let lost = force_stale_member(&mut group);
    let bumped = revision(&group, 0);
    assert!((1_000_000_000_000..100_000_000_000_000).contains(&bumped));
    assert!(group.seats[0].output().contains(&bumped.to_string()));
    assert_eq!(group.id(0, 0), id);
    let stale = group.ctl_fails(&[0], &["get", "account", &format!("--rev={lost}")]);
    assert!(stale.contains("has been compacted"), "{stale}");

    let joiner = join(&mut group, binary());
    assert_eq!(revision(&group, joiner), bumped);
    assert_eq!(value(&group, joiner, "account"), VALUE);
}

#[test]
fn the_wal_repairs_a_database_before_the_bump_but_not_after_it() {
    let mut group = cluster(3, &["--backend=btree"]);
    stop_and_corrupt(&mut group, 0);
    group.seats[1].kill();
    group.seats[2].kill();
    group.seats[0].flags = vec!["--force-new-cluster".into(), "--bump-revision=100".into()];
    group.restart(0);
    assert_serves_the_value(&group, 0);
    assert_eq!(revision(&group, 0), 104);

    stop_and_corrupt(&mut group, 0);
    group.seats[0].flags.clear();
    let output = failed_start(&mut group, 0);
    assert!(output.contains("varve recover"), "{output}");
}

#[test]
#[ignore = "needs etcd 3.4 and 3.5 (VARVE_ETCD34, VARVE_ETCD_DIR)"]
fn etcd_keeps_the_bump_after_a_rollback_and_passes_it_on() {
    for (release, etcd) in [("3.4", etcd_34().unwrap()), ("3.5", etcd().unwrap())] {
        let mut group = Group::new(vec![varve(release); 3]).unwrap();
        group.start_all();
        group.ctl_at_last(&[0], &["put", "account", VALUE]);
        force_stale_member(&mut group);
        let bumped = revision(&group, 0);
        group.seats[0].stop();
        group.seats[0].program = etcd.clone();
        group.restart(0);
        let joiner = join(&mut group, etcd);
        assert_eq!(revision(&group, joiner), bumped, "{release}");
        assert_eq!(value(&group, joiner, "account"), VALUE, "{release}");
    }
}
