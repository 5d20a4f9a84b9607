//! The cluster's version goes down and up again, whoever leads, and a member stands in for the etcd that it
//! replaces.

use std::time::Duration;
use tonic::transport::Endpoint;

use varve_proto::etcdserverpb::downgrade_request::DowngradeAction;
use varve_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use varve_proto::etcdserverpb::{DowngradeRequest, StatusRequest, StatusResponse};

use super::group::{Group, etcd, etcd_34, etcd_36, etcd_37, varve, wait_for};
use super::membership::peer_json;
use super::operator::{copy_dir, wipe};
use crate::client::block_on;
use crate::harness::{Program, binary, get};

/// The server under test without a word about releases.
fn varve_without_flags() -> Program {
    Program {
        flags: Vec::new(),
        ..binary()
    }
}

/// What a member answers to a downgrade request: the cluster version, or code and text.
fn downgrade(group: &Group, seat: usize, action: i32, version: &str) -> Result<String, String> {
    let request = DowngradeRequest {
        action,
        version: version.to_owned(),
    };
    let endpoint = Endpoint::from_shared(group.seats[seat].client_url()).unwrap();
    block_on(async {
        let mut client = MaintenanceClient::new(endpoint.connect().await.unwrap());
        match client.downgrade(request).await {
            Ok(answer) => Ok(answer.into_inner().version),
            Err(status) => Err(format!("{:?}: {}", status.code(), status.message())),
        }
    })
}

fn status(group: &Group, seat: usize) -> Option<StatusResponse> {
    let endpoint = Endpoint::from_shared(group.seats[seat].client_url()).unwrap();
    block_on(async {
        let mut client = MaintenanceClient::new(endpoint.connect().await.ok()?);
        Some(client.status(StatusRequest {}).await.ok()?.into_inner())
    })
}

/// Cluster and storage version as a member tells them.
fn versions(group: &Group, seat: usize) -> Option<(String, Option<String>)> {
    let answer = get(group.seats[seat].address, "/version")?;
    let json: serde_json::Value = serde_json::from_str(&answer).unwrap();
    let text = |name: &str| json[name].as_str().map(str::to_owned);
    Some((text("etcdcluster")?, text("storage")))
}

/// Waits until every member is at a cluster version, and its storage too.
#[track_caller]
fn wait_version(group: &Group, version: &str) {
    for seat in group.running() {
        let what = format!("version {version} at {seat}: {:?}", versions(group, seat));
        wait_for(&what, || {
            let (cluster, storage) = versions(group, seat)?;
            // A member of 3.5 has no storage version.
            (cluster == version && storage.is_none_or(|s| s == version)).then_some(())
        });
    }
}

#[track_caller]
fn lead(group: &Group, seat: usize) {
    if group.leader() != seat {
        let id = group.id(seat, seat);
        group.ctl_at_last(&group.running(), &["move-leader", &id]);
    }
    wait_for("the new leader", || group.leads(seat).then_some(()));
}

/// Restarts a member as another program, from its directory.
fn restart_as(group: &mut Group, seat: usize, program: Program) {
    group.seats[seat].stop();
    group.seats[seat].program = program;
    group.restart(seat);
}

/// Waits until whoever leads has ended the downgrade: until another one, to `next`, would be accepted.
#[track_caller]
fn wait_end(group: &Group, seat: usize, next: &str) {
    let validate = DowngradeAction::Validate.into();
    wait_for("the end of the downgrade", || {
        downgrade(group, seat, validate, next).ok()
    });
}

/// A release of etcd, with a program of it.
struct Release {
    name: &'static str,
    etcd: Result<Program, String>,
}

/// Two etcds and one of ours go from one release to the one before, and back. `leader` leads while the downgrade
/// begins; ours leads while the others are restarted. `next` is the release before both.
fn there_and_back(leader: usize, from: Release, to: Release, next: &str) -> Result<(), String> {
    let (old, new) = (to.etcd?, from.etcd?);
    let (high, low) = (format!("{}.0", from.name), format!("{}.0", to.name));
    let mut group = Group::new(vec![new.clone(), varve(from.name), new.clone()])?;
    group.start_all();
    wait_version(&group, &high);
    group.ctl(&[0], &["put", "k", "v"]);

    lead(&group, leader);
    let enable = DowngradeAction::Enable.into();
    assert_eq!(
        downgrade(&group, 0, enable, to.name).as_deref(),
        Ok(from.name)
    );
    wait_version(&group, &low);
    for seat in 0..3 {
        let told = status(&group, seat).unwrap();
        let info = told.downgrade_info.unwrap();
        assert!(info.enabled, "{seat}");
        assert_eq!(info.target_version, low);
        assert_eq!(told.storage_version, low);
    }

    // A cluster that was raised again would not let the older etcd start.
    lead(&group, 1);
    restart_as(&mut group, 0, old.clone());
    lead(&group, 1);
    restart_as(&mut group, 2, old);
    // Ours becomes what its directory is of.
    restart_as(&mut group, 1, varve_without_flags());
    assert!(status(&group, 1).unwrap().version.starts_with(to.name));
    wait_end(&group, 1, next);
    assert_eq!(group.ctl(&[1], &["get", "k"]), "k\nv\n");
    group.equal_hashes();

    for (seat, program) in [(0, new.clone()), (1, varve(from.name)), (2, new)] {
        restart_as(&mut group, seat, program);
    }
    lead(&group, leader);
    wait_version(&group, &high);
    assert_eq!(group.ctl(&[1], &["get", "k"]), "k\nv\n");
    group.equal_hashes();
    group.assert_no_damage();
    Ok(())
}

fn release(name: &'static str) -> Release {
    let etcd = match name {
        "3.5" => etcd(),
        "3.6" => etcd_36(),
        _ => etcd_37(),
    };
    Release { name, etcd }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36)"]
fn a_cluster_is_downgraded_while_this_server_leads() {
    there_and_back(1, release("3.6"), release("3.5"), "3.4").unwrap();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36)"]
fn a_downgraded_cluster_stays_so_when_this_server_takes_the_lead() {
    there_and_back(0, release("3.6"), release("3.5"), "3.4").unwrap();
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn a_cluster_goes_from_3_7_to_3_6_and_back() {
    for leader in [0, 1] {
        there_and_back(leader, release("3.7"), release("3.6"), "3.5").unwrap();
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn downgrade_requests_are_answered_as_by_etcd() {
    for compat in ["3.5", "3.6", "3.7"] {
        let etcd = release(compat).etcd;
        let both = etcd.and_then(|etcd| {
            let mut one = Group::new(vec![etcd])?;
            let mut other = Group::new(vec![varve(compat)])?;
            for group in [&mut one, &mut other] {
                group.start_all();
                wait_version(group, &format!("{compat}.0"));
            }
            Ok([one, other])
        });
        let groups = both.unwrap();
        let (validate, enable, cancel) = (0, 1, 2);
        for (action, version) in [
            (validate, "3.4"),
            (validate, "3.4.17"),
            (validate, "3.5"),
            (validate, "3.3"),
            (validate, "4.0"),
            (validate, "x"),
            (validate, ""),
            (validate, "3"),
            (enable, "v3.5"),
            (enable, "3.2"),
            (cancel, ""),
            (cancel, "x"),
            (7, "3.5"),
        ] {
            let [theirs, ours] = groups
                .each_ref()
                .map(|group| downgrade(group, 0, action, version));
            assert_eq!(
                ours, theirs,
                "{compat}: action {action}, version {version:?}"
            );
        }
        let [theirs, ours] = groups.each_ref().map(|group| {
            let version = versions(group, 0);
            let status = status(group, 0).unwrap();
            (version, status.storage_version, status.downgrade_info)
        });
        assert_eq!(ours, theirs);
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_directory_of_3_5_goes_back_to_etcd_3_5_unless_told_otherwise() {
    let mut group = etcd().and_then(|etcd| Group::new(vec![etcd])).unwrap();
    let etcd = group.seats[0].program.clone();
    group.start_all();
    group.ctl(&[0], &["put", "by", "etcd"]);
    restart_as(&mut group, 0, varve_without_flags());
    wait_version(&group, "3.5.0");
    group.ctl(&[0], &["put", "by", "varve"]);
    restart_as(&mut group, 0, etcd);
    assert_eq!(group.ctl(&[0], &["get", "by"]), "by\nvarve\n");

    // Told to raise it, ours says how to go back, and that is the way.
    restart_as(&mut group, 0, varve("3.6"));
    wait_version(&group, "3.6.0");
    let output = group.seats[0].output();
    assert!(output.contains("etcdctl downgrade enable 3.5"), "{output}");
    let enable = DowngradeAction::Enable.into();
    assert_eq!(downgrade(&group, 0, enable, "3.5").as_deref(), Ok("3.6"));
    wait_version(&group, "3.5.0");
    let etcd = super::group::etcd().unwrap();
    restart_as(&mut group, 0, etcd);
    assert_eq!(group.ctl(&[0], &["get", "by"]), "by\nvarve\n");
    group.assert_no_damage();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_member_becomes_what_the_cluster_that_it_joins_is_of() {
    let mut group = etcd().and_then(|etcd| Group::new(vec![etcd])).unwrap();
    group.start_all();
    wait_version(&group, "3.5.0");
    let joining = group.add_seat(varve_without_flags());
    super::changes::add(&mut group, &[0], false, joining);
    group.wait_healthy(joining);
    assert!(status(&group, joining).unwrap().version.starts_with("3.5."));
}

#[test]
fn a_member_with_the_v2_api_joins_a_3_5_cluster() {
    let mut group = Group::new(vec![varve("3.5")]).unwrap();
    group.start_all();
    wait_version(&group, "3.5.0");
    let joining = group.add_seat(varve_without_flags());
    group.seats[joining].flags = vec!["--enable-v2".into()];
    super::changes::add(&mut group, &[0], false, joining);
    group.wait_healthy(joining);
    assert_eq!(runs_as(&group, joining), "3.5");
}

#[test]
fn a_member_rejoins_during_a_downgrade() {
    let mut group = Group::new(vec![varve("3.7"); 3]).unwrap();
    group.start_all();
    wait_version(&group, "3.7.0");
    downgrade(&group, 0, DowngradeAction::Enable.into(), "3.6").unwrap();
    wait_version(&group, "3.6.0");
    wipe(&mut group, 2);
    group.seats[2].program = varve_without_flags();
    group.seats[2].flags = vec!["--auto-rejoin".into()];
    group.start(2, &[0, 1, 2], "existing");
    wait_for("the promotion", || {
        (group.seats[2].actions("rejoin") == 1).then_some(())
    });
    assert_eq!(runs_as(&group, 2), "3.6");
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn members_join_while_a_downgrade_to_3_4_is_pending() {
    let mut group = Group::new(vec![varve("3.5"); 2]).unwrap();
    group.start_all();
    wait_version(&group, "3.5.0");
    downgrade(&group, 0, DowngradeAction::Enable.into(), "3.4").unwrap();
    // A linearizable read, so that the member has applied the downgrade when it stops.
    group.ctl_at_last(&[1], &["get", "k"]);
    restart_as(&mut group, 1, varve("3.4"));
    wait_version(&group, "3.4.0");
    // This member has not restarted, so it still has the entries of 3.5.
    lead(&group, 0);
    for program in [etcd_34().unwrap(), varve_without_flags()] {
        let joining = group.add_seat(program);
        super::changes::add(&mut group, &[0], false, joining);
        group.wait_healthy(joining);
        assert_eq!(runs_as(&group, joining), "3.4");
    }
}

/// The release that a member runs as, without its patch number.
fn runs_as(group: &Group, seat: usize) -> String {
    peer_json(group, seat, "/version")["etcdserver"]
        .as_str()
        .unwrap()[..3]
        .to_owned()
}

#[test]
fn a_lost_database_does_not_upgrade_the_cluster() {
    for version in ["3.4", "3.5", "3.6"] {
        let mut group = Group::new(vec![varve(version)]).unwrap();
        group.start_all();
        wait_version(&group, &format!("{version}.0"));
        group.seats[0].stop();
        std::fs::remove_dir_all(group.seats[0].data_dir.join("member/snap")).unwrap();
        group.seats[0].program = varve_without_flags();
        group.restart(0);
        assert_eq!(runs_as(&group, 0), version);
    }
}

#[test]
fn an_upgrade_that_only_the_wal_has_counts() {
    let mut group = Group::new(vec![varve("3.5")]).unwrap();
    group.start_all();
    wait_version(&group, "3.5.0");
    group.seats[0].stop();
    let snap = group.seats[0].data_dir.join("member/snap");
    let old = group.dir.path().join("old");
    copy_dir(&snap, &old);
    group.seats[0].program = varve("3.6");
    group.restart(0);
    wait_version(&group, "3.6.0");
    group.seats[0].stop();
    std::fs::remove_dir_all(&snap).unwrap();
    std::fs::rename(&old, &snap).unwrap();
    group.seats[0].program = varve_without_flags();
    group.restart(0);
    assert_eq!(runs_as(&group, 0), "3.6");
}

#[test]
fn a_member_keeps_the_version_that_it_joined_at_until_it_has_caught_up() {
    let mut group = Group::new(vec![varve("3.6"); 2]).unwrap();
    group.start_all();
    wait_version(&group, "3.6.0");
    let joining = group.add_seat(varve_without_flags());
    let url = group.seats[joining].peer_url();
    let add = ["member", "add", "new", "--learner", "--peer-urls", &url];
    group.ctl_at_last(&[0], &add);
    // Without a leader, the new member receives no entries.
    for seat in [0, 1] {
        group.seats[seat].stop();
    }
    group.start(0, &[0], "existing");
    assert_eq!(runs_as(&group, 0), "3.6");
    for _ in 0..2 {
        group.start(joining, &[0, 1, joining], "existing");
        assert_eq!(runs_as(&group, joining), "3.6");
        group.seats[joining].kill();
    }

    // After a downgrade, the version at joining no longer counts.
    group.restart(1);
    group.start(joining, &[joining], "existing");
    let enable = DowngradeAction::Enable.into();
    downgrade(&group, 1, enable, "3.5").unwrap();
    wait_version(&group, "3.5.0");
    group.seats[joining].stop();
    group.start(joining, &[joining], "existing");
    assert_eq!(runs_as(&group, joining), "3.5");
}

#[test]
fn a_corrupt_version_file_does_not_upgrade_the_cluster() {
    let mut group = Group::new(vec![varve("3.5"); 2]).unwrap();
    group.start_all();
    wait_version(&group, "3.5.0");
    let joining = group.add_seat(varve_without_flags());
    let url = group.seats[joining].peer_url();
    let add = ["member", "add", "new", "--learner", "--peer-urls", &url];
    group.ctl_at_last(&[0], &add);
    // Without a leader, the new member receives no entries.
    for seat in [0, 1] {
        group.seats[seat].stop();
    }
    group.start(0, &[0], "existing");
    assert_eq!(runs_as(&group, 0), "3.5");
    let file = group.seats[joining].data_dir.join("member/joined-version");
    for _ in 0..2 {
        group.start(joining, &[0, 1, joining], "existing");
        assert_eq!(runs_as(&group, joining), "3.5");
        group.seats[joining].kill();
        std::fs::write(&file, "corrupt").unwrap();
    }

    // These flags name no peer to ask.
    group.start(joining, &[joining], "existing");
    let reported = peer_json(&group, joining, "/version");
    assert_eq!(reported["etcdserver"], "unknown");
    group.restart(1);
    group.wait_healthy(0);
    group.ctl_at_last(&[0], &["member", "promote", &group.id(0, joining)]);
    group.wait_healthy(joining);
    assert_eq!(runs_as(&group, joining), "3.5");
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_downgraded_cluster_takes_new_members_of_both_kinds() {
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    group.start_all();
    wait_version(&group, "3.6.0");
    let enable = DowngradeAction::Enable.into();
    assert_eq!(downgrade(&group, 0, enable, "3.5").as_deref(), Ok("3.6"));
    wait_version(&group, "3.5.0");
    restart_as(&mut group, 0, varve_without_flags());
    wait_end(&group, 0, "3.4");
    for program in [varve_without_flags(), etcd().unwrap()] {
        let joining = group.add_seat(program);
        super::changes::add(&mut group, &[0], false, joining);
        group.wait_healthy(joining);
        assert!(status(&group, joining).unwrap().version.starts_with("3.5."));
        group.seats[joining].stop();
        group.restart(joining);
    }
    group.equal_hashes();
    group.assert_no_damage();
}

/// Members that stop together, as after a power cut, and one that goes on alone.
#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn a_cluster_forced_anew_is_of_the_release_it_was_of() {
    let mut group = etcd()
        .and_then(|etcd| Group::new(vec![etcd.clone(), etcd.clone(), etcd]))
        .unwrap();
    let etcd = group.seats[0].program.clone();
    group.start_all();
    wait_version(&group, "3.5.0");
    // etcd commits to its database ten times a second; the version is read from there.
    std::thread::sleep(Duration::from_secs(1));
    for seat in &mut group.seats[0..3] {
        seat.kill();
    }
    group.seats[0].program = varve_without_flags();
    group.seats[0].flags = vec!["--force-new-cluster".to_owned()];
    group.restart(0);
    wait_version(&group, "3.5.0");
    group.seats[0].flags.clear();
    restart_as(&mut group, 0, etcd);
    wait_version(&group, "3.5.0");
}
