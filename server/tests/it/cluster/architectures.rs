//! Two builds of Varve exchange entries, snapshots and data directories.
//!
//! `packaging/test-tarball` sets `VARVE_OTHER_BUILD` to a packaged binary for any architecture, and `VARVE_EMULATOR` to
//! the program that runs it. By default, both builds are the local one.

use super::group::{Group, varve};
use super::load::fill;
use crate::harness::Program;

fn other_build() -> Program {
    let mut program = varve("3.6");
    if let Some(path) = std::env::var_os("VARVE_OTHER_BUILD") {
        program.path = path.into();
    }
    if let Some(emulator) = std::env::var_os("VARVE_EMULATOR") {
        program
            .flags
            .insert(0, program.path.to_str().unwrap().to_owned());
        program.path = emulator.into();
    }
    program
}

fn snapshots_applied(group: &Group, seat: usize) -> usize {
    let log = group.seats[seat].output();
    log.matches("applied snapshot").count()
}

/// Stops `receiver`, and writes until it can catch up only with a snapshot from `sender`.
fn send_snapshot(group: &mut Group, sender: usize, receiver: usize) {
    let id = group.id(sender, sender);
    if group.leader() != sender {
        group.ctl_at_last(&group.running(), &["move-leader", &id]);
    }
    group.seats[receiver].kill();
    let before = snapshots_applied(group, receiver);
    fill(
        &group.seats[sender].client_url(),
        &format!("from {sender}/"),
        300,
        5000,
    );
    group.restart(receiver);
    group.equal_hashes();
    assert!(
        snapshots_applied(group, receiver) > before,
        "no snapshot was applied"
    );
    assert!(group.seats[sender].output().contains("sending snapshot"));

    let key = format!("through {receiver}");
    group.ctl(&[receiver], &["put", &key, "v"]);
    assert_eq!(group.ctl(&[sender], &["get", &key]), format!("{key}\nv\n"));
}

/// Restarts members 0 and 1 with each other's build. Neither may need a repair or a snapshot.
fn swap_builds(group: &mut Group, crash: bool) {
    group.ctl_at_last(&[0, 1], &["put", "crash", &crash.to_string()]);
    let hash = group.equal_hashes();
    let before = [0, 1].map(|seat| snapshots_applied(group, seat));
    for seat in &mut group.seats {
        if crash {
            seat.kill();
        } else {
            seat.stop();
        }
    }
    let [first, second] = group.seats.get_disjoint_mut([0, 1]).unwrap();
    std::mem::swap(&mut first.program, &mut second.program);
    for seat in 0..3 {
        group.start(seat, &[seat], "existing");
    }
    for seat in 0..3 {
        group.wait_healthy(seat);
    }
    assert_eq!(group.equal_hashes(), hash);
    assert_eq!([0, 1].map(|seat| snapshots_applied(group, seat)), before);
    for seat in &group.seats {
        for action in ["rejoin", "repair_from_peer", "repair_from_wal"] {
            assert_eq!(seat.actions(action), 0, "{action} on {}", seat.name);
        }
    }
}

fn interoperate(engine: &str) {
    let mut group = Group::new(vec![other_build(), varve("3.6"), varve("3.6")]).unwrap();
    group.flags = vec![
        "--snapshot-count=50".to_owned(),
        "--snapshot-catchup-entries=10".to_owned(),
    ];
    for seat in &mut group.seats {
        seat.flags.push(format!("--backend={engine}"));
    }
    group.start_all();
    send_snapshot(&mut group, 0, 1);
    group.ctl(&[0], &["compaction", "--physical", "100"]);
    send_snapshot(&mut group, 1, 0);
    swap_builds(&mut group, false);
    swap_builds(&mut group, true);
    group.assert_no_damage();
}

#[test]
fn two_builds_interoperate_on_btree() {
    interoperate("btree");
}

#[test]
fn two_builds_interoperate_on_lsm() {
    interoperate("lsm");
}
