//! Members that speak TLS to each other, of both kinds.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use super::group::{Group, etcd, varve, wait_for};
use crate::certificates::Authority;

/// Makes an authority and a certificate for these addresses in `dir`; the flags that name them.
pub(super) fn certificates(dir: &Path, addresses: &[IpAddr]) -> Vec<String> {
    let authority = Authority::new(dir);
    let issued = authority.issue("peer", 1, addresses);
    vec![
        format!("--peer-trusted-ca-file={}", authority.ca()),
        format!("--peer-cert-file={}", issued.cert),
        format!("--peer-key-file={}", issued.key),
        "--peer-client-cert-auth=true".to_owned(),
    ]
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn members_of_both_kinds_reach_each_other_over_tls_and_others_do_not() {
    let mut group = etcd()
        .and_then(|etcd| Group::new(vec![varve("3.5"), etcd, varve("3.5")]))
        .unwrap();
    let mut addresses: Vec<IpAddr> = group.seats.iter().map(|s| s.address.into()).collect();
    // Where all of them connect from, which a certificate must be good for.
    addresses.push(Ipv4Addr::LOCALHOST.into());
    group.flags = certificates(group.dir.path(), &addresses);
    for seat in &mut group.seats {
        seat.secure = true;
    }
    group.start_all();
    for seat in 0..3 {
        assert_eq!(
            group.ctl(&[seat], &["put", &format!("k{seat}"), "v"]),
            "OK\n"
        );
    }
    group.equal_hashes();

    // One with a certificate of another authority, and one with none, are not listened to.
    let url = group.seats[0].peer_url();
    let stranger = group.add_seat(varve("3.5"));
    group.seats[stranger].secure = true;
    let elsewhere = group.dir.path().join("elsewhere");
    group.flags = certificates(&elsewhere, &addresses);
    let own = group.initial_cluster(&[stranger]);
    group.start_with(stranger, &format!("{own},m0={url}"), "existing");
    assert!(!group.seats[stranger].wait_end().success());
    wait_for("a rejection", || {
        let output = group.seats[0].output();
        output
            .contains("rejected connection on peer endpoint")
            .then_some(())
    });
    assert_eq!(group.ctl(&[0, 1, 2], &["put", "still", "there"]), "OK\n");
    group.assert_no_damage();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn members_of_both_kinds_make_their_own_certificates() {
    let mut group = etcd()
        .and_then(|etcd| Group::new(vec![varve("3.5"), etcd, varve("3.5")]))
        .unwrap();
    group.flags = vec!["--peer-auto-tls".to_owned()];
    for seat in &mut group.seats {
        seat.secure = true;
    }
    group.start_all();
    for seat in 0..3 {
        let key = format!("k{seat}");
        assert_eq!(group.ctl(&[seat], &["put", &key, "v"]), "OK\n");
    }
    group.equal_hashes();

    // Each of the two goes on with the certificate that the other has made.
    let made = |group: &Group, seat: usize| {
        std::fs::read(group.seats[seat].data_dir.join("fixtures/peer/cert.pem")).unwrap()
    };
    let before = [made(&group, 0), made(&group, 1)];
    for (seat, program) in [(0, etcd().unwrap()), (1, varve("3.5"))] {
        group.seats[seat].stop();
        group.seats[seat].program = program;
        group.restart(seat);
        assert_eq!(group.ctl(&[seat], &["put", "again", "v"]), "OK\n");
    }
    assert_eq!([made(&group, 0), made(&group, 1)], before);
    group.equal_hashes();
    group.assert_no_damage();
}
