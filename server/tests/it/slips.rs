//! One slip of the operator loses no acknowledged write.
use std::process::Command;

use varve_testkit::Signal;

use crate::cluster::group::{Group, etcd, wait_for};
use crate::harness::{PEER_PORT, Program, binary, require_varve};

const ALL: [usize; 3] = [0, 1, 2];
const ABSTAINS: &str = "does not vote until it has caught up";
const REFUSAL: &str = "force-new-cluster has been set since an earlier start";
const HAS_QUORUM: &str = "are running with a quorum";
const IS_SILENT: &str = "accepts connections but does not respond";

fn group(programs: Vec<Program>) -> Group {
    require_varve();
    Group::new(programs).unwrap()
}

fn value(group: &Group, seat: usize) -> String {
    let value = group.ctl_at_last(&[seat], &["get", "k", "--print-value-only"]);
    value.trim_end().to_owned()
}

fn wipe(group: &mut Group, seat: usize) {
    group.seats[seat].kill();
    std::fs::remove_dir_all(&group.seats[seat].data_dir).unwrap();
}

fn logged(group: &Group, seat: usize, text: &str) -> usize {
    group.seats[seat].output().matches(text).count()
}

/// Waits until the member logs `text` once more.
fn wait_logged_again(group: &Group, seat: usize, text: &str) {
    let before = logged(group, seat, text);
    wait_for(text, || (logged(group, seat, text) > before).then_some(()));
}

fn wait_member_list(group: &Group, seat: usize) {
    let peer = (group.seats[seat].address, PEER_PORT);
    wait_for("the member list", || {
        let response = varve_testkit::HttpRequest::get("/members").send(peer);
        response.ok()?.text().contains("clientURLs").then_some(())
    });
}

fn add_voter(group: &mut Group, program: Program) -> usize {
    let seat = group.add_seat(program);
    let (name, url) = (group.seats[seat].name.clone(), group.seats[seat].peer_url());
    group.ctl_at_last(&[0], &["member", "add", &name, "--peer-urls", &url]);
    seat
}

/// Members 0 and 1 acknowledge a write. Member 1 is wiped, and at first meets only member 2.
fn write_survives_a_wipe(peer: &Program, state: &str) {
    let mut group = group(vec![peer.clone(), binary(), peer.clone()]);
    group.start_all();
    group.ctl(&[0], &["put", "k", "old"]);
    group.wait_version("3.");
    group.equal_hashes();
    group.seats[2].stop();
    group.ctl_at_last(&[0], &["put", "k", "acknowledged"]);
    wipe(&mut group, 1);
    group.seats[0].stop();

    if state == "new" {
        // No peer tells it that it has run.
        group.start(1, &ALL, state);
        wait_second_bootstrap(&group, 1);
        group.start(2, &ALL, state);
    } else {
        group.start(2, &ALL, state);
        wait_member_list(&group, 2);
        group.start(1, &ALL, state);
    }
    wait_logged_again(&group, 1, ABSTAINS);
    group.seats[1].kill();
    group.start(1, &ALL, "existing");
    wait_logged_again(&group, 1, ABSTAINS);

    group.start(0, &ALL, state);
    for seat in ALL {
        assert_eq!(value(&group, seat), "acknowledged");
    }
    // It has its vote again.
    group.seats[0].stop();
    group.seats[1].stop();
    group.restart(1);
    assert_eq!(value(&group, 1), "acknowledged");
}

fn wait_second_bootstrap(group: &Group, seat: usize) {
    let has_begun = || (logged(group, seat, "bootstrapped a new cluster") == 2).then_some(());
    wait_for("the second bootstrap", has_begun);
}

#[test]
fn a_wiped_member_that_joins_elects_no_stale_leader() {
    write_survives_a_wipe(&binary(), "existing");
}

#[test]
fn a_wiped_member_that_bootstraps_elects_no_stale_leader() {
    write_survives_a_wipe(&binary(), "new");
}

#[test]
#[ignore = "needs etcd 3.5.1 (VARVE_ETCD_DIR)"]
fn a_wiped_member_elects_no_stale_etcd() {
    write_survives_a_wipe(&etcd().unwrap(), "new");
}

fn restore_all(group: &mut Group) {
    let backup = group.dir.path().join("backup");
    group.ctl(&[1], &["snapshot", "save", backup.to_str().unwrap()]);
    for seat in ALL {
        wipe(group, seat);
        let seat = &group.seats[seat];
        let restore = Command::new(varve_testkit::program("varveutl"))
            .args([
                "snapshot",
                "restore",
                "--initial-cluster-token=tkn",
                "--bump-revision=0",
            ])
            .args(["--name", &seat.name, "--initial-cluster"])
            .arg(group.initial_cluster(&ALL))
            .args(["--initial-advertise-peer-urls", &seat.peer_url()])
            .arg("--data-dir")
            .args([&seat.data_dir, &backup])
            .output()
            .unwrap();
        assert!(restore.status.success(), "{restore:?}");
    }
}

/// The restore gives it the IDs and the first entries of a bootstrap, which has none of the restored keys.
fn restored_keys_survive_a_wipe(peer: &Program) {
    let mut group = group(vec![peer.clone(), binary(), peer.clone()]);
    group.start_all();
    group.ctl(&[1], &["put", "k", "restored"]);
    restore_all(&mut group);
    group.start_all();
    wipe(&mut group, 1);
    group.seats[0].stop();
    group.seats[2].stop();

    group.start(1, &ALL, "new");
    wait_second_bootstrap(&group, 1);
    group.start(0, &ALL, "new");
    group.start(2, &ALL, "new");
    assert_eq!(value(&group, 1), "restored");
}

#[test]
fn a_wiped_member_of_a_restored_cluster_gets_the_restored_keys() {
    restored_keys_survive_a_wipe(&binary());
}

#[test]
#[ignore = "needs etcd 3.5.1 (VARVE_ETCD_DIR)"]
fn a_wiped_member_gets_the_restored_keys_from_etcd() {
    restored_keys_survive_a_wipe(&etcd().unwrap());
}

/// The second voter starts only after the first has lost its quorum, and is killed before it has received anything.
fn second_voter_restores_the_quorum(founder: Program) {
    let mut group = group(vec![founder]);
    group.start_all();
    group.ctl(&[0], &["put", "k", "acknowledged"]);
    group.wait_version("3.");
    add_voter(&mut group, binary());
    wait_for("the loss of the quorum", || (!group.leads(0)).then_some(()));
    group.start(1, &[0, 1], "existing");
    wait_for("a WAL", || {
        (logged(&group, 1, "joining a running cluster") > 0).then_some(())
    });
    group.seats[1].kill();
    group.start(1, &[0, 1], "existing");
    assert_eq!(value(&group, 1), "acknowledged");

    // It is also the quorum after it has lost everything.
    wipe(&mut group, 1);
    wait_for("an election", || (!group.leads(0)).then_some(()));
    group.start(1, &[0, 1], "existing");
    assert_eq!(value(&group, 1), "acknowledged");
}

#[test]
fn an_empty_second_voter_restores_the_quorum() {
    second_voter_restores_the_quorum(binary());
}

#[test]
#[ignore = "needs etcd 3.5.1 (VARVE_ETCD_DIR)"]
fn an_empty_second_voter_restores_the_quorum_of_etcd() {
    second_voter_restores_the_quorum(etcd().unwrap());
}

fn assert_refuses(group: &mut Group) {
    let before = logged(group, 0, REFUSAL);
    group.start(0, &[0], "new");
    assert!(!group.seats[0].wait_end().success());
    assert!(logged(group, 0, REFUSAL) > before);
}

fn members(group: &Group) -> usize {
    group.ctl_at_last(&[0], &["member", "list"]).lines().count()
}

#[test]
fn a_forgotten_force_is_refused_once_members_have_joined() {
    let mut group = group(vec![binary(); 2]);
    group.start_all();
    group.seats[0].stop();
    group.seats.pop().unwrap().kill();
    // While it is alone, a repeat is harmless.
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    group.restart(0);
    group.seats[0].kill();
    group.restart(0);
    std::fs::remove_dir_all(group.dir.path().join("m1")).unwrap();
    let added = add_voter(&mut group, binary());
    group.start(added, &[0, added], "existing");
    group.ctl_at_last(&[added], &["put", "k", "acknowledged"]);

    group.seats[0].kill();
    assert_refuses(&mut group);
    assert_refuses(&mut group);
    let report = Command::new(binary().path)
        .args(["preflight", "--offline", "--force-new-cluster", "--name=m0"])
        .arg("--data-dir")
        .arg(&group.seats[0].data_dir)
        .output()
        .unwrap();
    let text = String::from_utf8(report.stdout).unwrap();
    assert!(!report.status.success() && text.contains(REFUSAL), "{text}");

    let flags = std::mem::take(&mut group.seats[0].flags);
    group.restart(0);
    assert_eq!(
        (value(&group, 0).as_str(), members(&group)),
        ("acknowledged", 2)
    );

    // After a start without it, the flag is a new decision.
    group.seats[added].kill();
    group.seats[0].stop();
    group.seats[0].flags = flags;
    group.restart(0);
    assert_eq!(members(&group), 1);
}

#[test]
fn a_force_at_the_first_start_does_not_act_at_the_second() {
    let mut group = group(vec![binary(); 2]);
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    group.start_all();
    group.seats[0].stop();
    assert_refuses(&mut group);

    // The deliberate way out.
    group.seats[1].kill();
    std::fs::remove_file(group.seats[0].data_dir.join("member/forced")).unwrap();
    group.restart(0);
    assert_eq!(members(&group), 1);
}

fn assert_yields_to_quorum(group: &mut Group) {
    let before = logged(group, 0, HAS_QUORUM);
    group.start(0, &ALL, "new");
    assert!(!group.seats[0].wait_end().success());
    assert!(logged(group, 0, HAS_QUORUM) > before);
}

fn start_beside_silent_member(group: &mut Group, seat: usize) {
    let before = logged(group, seat, IS_SILENT);
    group.start(seat, &ALL[..group.seats.len()], "new");
    wait_for(IS_SILENT, || {
        (logged(group, seat, IS_SILENT) > before).then_some(())
    });
}

/// The directory has no record of the setting, as after an upgrade.
fn force_is_refused_beside_a_quorum(peer: &Program) {
    let mut group = group(vec![binary(), peer.clone(), peer.clone()]);
    group.start_all();
    group.wait_version("3.");
    group.ctl_at_last(&ALL, &["move-leader", &group.id(0, 0)]);
    let preflight = |group: &Group| {
        let seat = &group.seats[0];
        let report = Command::new(binary().path)
            .args(["preflight", "--force-new-cluster", "--name=m0"])
            .args(["--initial-advertise-peer-urls", &seat.peer_url()])
            .args(["--listen-client-urls", &seat.client_url()])
            .args(["--advertise-client-urls", &seat.client_url()])
            .args(["--listen-peer-urls", &seat.peer_url(), "--data-dir"])
            .arg(&seat.data_dir)
            .output();
        String::from_utf8(report.unwrap().stdout).unwrap()
    };
    assert!(preflight(&group).contains(HAS_QUORUM));

    // The others have yet to elect a leader.
    group.seats[0].kill();
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    assert_yields_to_quorum(&mut group);
    group.ctl_at_last(&[1], &["put", "k", "acknowledged"]);

    // A supervisor's retry is refused too, although the others have no quorum just then.
    group.seats[2].signal(Signal::STOP);
    assert_refuses(&mut group);
    group.seats[2].signal(Signal::CONT);
    group.wait_healthy(2);
    std::fs::remove_file(group.seats[0].data_dir.join("member/forced")).unwrap();
    assert!(preflight(&group).contains(HAS_QUORUM));
    let outdated = format!("http://{}:1", group.seats[0].address);
    let outdated = format!("--initial-advertise-peer-urls={outdated}");
    group.seats[0].flags.push(outdated);
    assert_yields_to_quorum(&mut group);
    group.seats[0].flags.clear();
    group.restart(0);
    assert_eq!(value(&group, 0), "acknowledged");

    // One running member is no quorum. A frozen one delays the start until it is stopped.
    group.seats[0].stop();
    group.seats[2].signal(Signal::STOP);
    assert!(!preflight(&group).contains(HAS_QUORUM));
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    start_beside_silent_member(&mut group, 0);
    group.seats[2].kill();
    group.wait_healthy(0);
    assert_eq!(members(&group), 1);
}

#[test]
fn a_force_is_refused_beside_a_quorum() {
    force_is_refused_beside_a_quorum(&binary());
}

#[test]
#[ignore = "needs etcd 3.5.1 (VARVE_ETCD_DIR)"]
fn a_force_is_refused_beside_a_quorum_of_etcd() {
    force_is_refused_beside_a_quorum(&etcd().unwrap());
}

#[test]
fn a_force_is_refused_after_a_restore_of_all_members() {
    let mut group = group(vec![binary(); 3]);
    group.start_all();
    restore_all(&mut group);
    group.start(1, &ALL, "new");
    group.start(2, &ALL, "new");
    group.ctl_at_last(&[1], &["put", "k", "acknowledged"]);
    group.seats[0].flags = vec!["--force-new-cluster".into()];
    assert_yields_to_quorum(&mut group);
    group.seats[0].flags.clear();
    group.restart(0);
    assert_eq!(value(&group, 0), "acknowledged");
}

#[test]
fn a_copy_at_another_address_is_forced_beside_its_cluster() {
    let mut group = group(vec![binary(); 3]);
    group.start_all();
    group.ctl(&[0], &["put", "k", "copied"]);
    group.seats[0].stop();
    let copy = group.add_seat(binary());
    std::fs::rename(&group.seats[0].data_dir, &group.seats[copy].data_dir).unwrap();
    group.seats[copy].flags = vec!["--force-new-cluster".into()];
    // It does not wait for a member that would never contact it.
    group.seats[2].signal(Signal::STOP);
    group.start(copy, &[copy], "new");
    assert_eq!(value(&group, copy), "copied");
    group.seats[2].signal(Signal::CONT);
    group.ctl_at_last(&[1], &["put", "k", "acknowledged"]);
    assert_eq!(value(&group, copy), "copied");
}

#[test]
fn a_force_in_shared_settings_does_not_split_the_cluster() {
    let mut group = group(vec![binary(); 2]);
    group.start_all();
    group.ctl(&[0], &["put", "k", "before"]);
    for seat in [1, 0] {
        group.seats[seat].kill();
        group.seats[seat].flags = vec!["--force-new-cluster".into()];
    }
    group.restart(0);
    group.ctl_at_last(&[0], &["put", "k", "after"]);

    // To its peers, this looks like a member that takes long to open its database.
    group.seats[0].signal(Signal::STOP);
    start_beside_silent_member(&mut group, 1);
    group.seats[0].signal(Signal::CONT);
    assert!(!group.seats[1].wait_end().success());
    assert_eq!(logged(&group, 1, "has removed this member"), 1);
}

#[test]
fn members_that_are_forced_together_do_not_split_the_cluster() {
    let mut group = group(vec![binary(); 3]);
    group.start_all();
    for seat in ALL {
        group.seats[seat].kill();
        group.seats[seat].flags = vec!["--force-new-cluster".into()];
    }
    for seat in ALL {
        group.start(seat, &ALL, "new");
    }
    wait_for("two refusals", || {
        let ended = ALL
            .into_iter()
            .filter(|seat| group.seats[*seat].has_ended());
        (ended.count() >= 2).then_some(())
    });
}
