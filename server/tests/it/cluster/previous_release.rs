//! Repairs in a cluster with Varve 0.5, whose requests have no tickets.
use super::operator::{restore, save, wait_logged};
use super::repair::{assert_serves_the_value, stop_and_corrupt};
use super::strangers::{
    ALL, PeerTls, assert_is_repaired_from_a_peer, assert_rejoins_after_a_wipe, cluster_with,
};
use crate::harness::{Program, binary};

fn previous() -> Program {
    Program {
        path: varve_testkit::required_path("VARVE_PREVIOUS"),
        ..binary()
    }
}

#[test]
#[ignore = "needs Varve 0.5 (VARVE_PREVIOUS)"]
fn a_member_is_repaired_by_older_peers() {
    for tls in [PeerTls::None, PeerTls::SharedCa] {
        let mut group = cluster_with(vec![previous(), previous(), binary()], tls);
        assert_is_repaired_from_a_peer(&mut group, 2);
        assert_rejoins_after_a_wipe(&mut group, 2);
    }
}

#[test]
#[ignore = "needs Varve 0.5 (VARVE_PREVIOUS)"]
fn an_older_member_gets_a_copy_with_a_certificate_that_no_client_has() {
    for tls in [PeerTls::SeparateCa, PeerTls::AllowedCn] {
        let mut group = cluster_with(vec![binary(), binary(), previous()], tls);
        assert_is_repaired_from_a_peer(&mut group, 2);
    }
}

#[test]
#[ignore = "needs Varve 0.5 (VARVE_PREVIOUS)"]
fn an_older_member_without_such_a_certificate_rejoins_or_rebuilds_from_its_wal() {
    for tls in [PeerTls::None, PeerTls::Auto, PeerTls::SharedCa] {
        let mut group = cluster_with(vec![binary(), binary(), previous()], tls);
        stop_and_corrupt(&mut group, 2);
        group.restart(2);
        assert_serves_the_value(&group, 2);
        assert_eq!(group.seats[2].actions("repair_from_wal"), 1, "{tls:?}");
        assert_rejoins_after_a_wipe(&mut group, 2);
    }
}

#[test]
#[ignore = "needs Varve 0.5 (VARVE_PREVIOUS)"]
fn an_older_member_without_another_source_is_repaired_after_its_upgrade() {
    let mut group = cluster_with(vec![binary(), binary(), previous()], PeerTls::None);
    // After a restore, no WAL has the whole history.
    let backup = save(&group);
    for seat in ALL {
        restore(&mut group, seat, &backup);
    }
    group.start_all();
    let id = group.id(0, 2);
    stop_and_corrupt(&mut group, 2);
    group.start(2, &ALL, "new");
    wait_logged(&group, 2, "upgrade that member");
    group.seats[2].kill();
    group.seats[2].program = binary();
    group.restart(2);
    assert_serves_the_value(&group, 2);
    assert_eq!(group.seats[2].actions("repair_from_peer"), 1);
    assert_eq!(group.id(0, 2), id);
}
