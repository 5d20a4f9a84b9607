//! The members of a cluster of etcds become ours one by one, and etcds again, while clients write through the v2 API.
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::beside::{SNAPSHOT_COUNT, compare_snapshots};
use super::http::{keys, try_put};
use crate::cluster::group::{Group, etcd, etcd_34, varve, wait_for};
use crate::cluster::long;
use crate::harness::Program;

/// What a client waits between two writes.
const PAUSE: Duration = Duration::from_millis(5);

/// Ends the clients, also when the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Writes keys that stay, keys that run out soon and keys that run out late. Returns those that stay and were
/// acknowledged.
fn write(at: Ipv4Addr, stop: &AtomicBool, written: &AtomicUsize) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for n in 0.. {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        let key = format!("/kept/{at}/{n}");
        if try_put(at, &key, "value=1") {
            acknowledged.push(key);
            written.fetch_add(1, Ordering::SeqCst);
        }
        if n % 8 == 0 {
            try_put(at, &format!("/short/{at}/{n}"), "value=1&ttl=1");
            try_put(at, &format!("/long/{at}"), &format!("value={n}&ttl=100000"));
        }
        thread::sleep(PAUSE);
    }
    acknowledged
}

fn replace_all(etcd: &Program, compat: &str) -> Result<(), String> {
    let mut group = Group::new(vec![etcd.clone(), etcd.clone(), etcd.clone()])?;
    group.flags = vec![
        "--enable-v2".to_owned(),
        format!("--snapshot-count={SNAPSHOT_COUNT}"),
    ];
    group.start_all();
    let addresses: Vec<Ipv4Addr> = group.seats.iter().map(|seat| seat.address).collect();
    let (stop, written) = (AtomicBool::new(false), AtomicUsize::new(0));
    let acknowledged: Vec<String> = thread::scope(|scope| {
        let stopper = Stop(&stop);
        let clients = addresses.iter().map(|at| {
            let (at, stop, written) = (*at, &stop, &written);
            scope.spawn(move || write(at, stop, written))
        });
        let clients: Vec<_> = clients.collect();
        // The short form takes one of them back.
        let back = if long() { 3 } else { 1 };
        let replacements = (0..3).map(|seat| (seat, varve(compat)));
        for (seat, program) in replacements.chain((0..back).map(|seat| (seat, etcd.clone()))) {
            group.seats[seat].stop();
            group.seats[seat].program = program;
            group.restart(seat);
            let before = written.load(Ordering::SeqCst);
            wait_for("writes", || {
                (written.load(Ordering::SeqCst) > before + 30).then_some(())
            });
        }
        drop(stopper);
        let done = clients.into_iter().flat_map(|c| c.join().unwrap());
        done.collect()
    });
    for at in &addresses {
        wait_for("the expiry of keys", || {
            let short = keys(*at, "GET", "/short?recursive=true", "").2;
            (!short.contains(r#""value""#)).then_some(())
        });
        let listing = keys(*at, "GET", "/?recursive=true&quorum=true", "").2;
        for key in &acknowledged {
            assert!(
                listing.contains(&format!("\"{key}\"")),
                "{key} is not at {at}"
            );
        }
        assert!(listing.contains(&format!("\"/long/{at}\"")));
    }
    compare_snapshots(&group);
    group.equal_hashes();
    group.assert_no_damage();
    Ok(())
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn etcds_of_3_4_are_replaced_one_by_one_without_loss() {
    etcd_34()
        .and_then(|etcd| replace_all(&etcd, "3.4"))
        .unwrap();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn etcds_of_3_5_are_replaced_one_by_one_without_loss() {
    etcd().and_then(|etcd| replace_all(&etcd, "3.5")).unwrap();
}
