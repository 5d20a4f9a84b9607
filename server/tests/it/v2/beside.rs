//! Members of etcd 3.4 and 3.5.1 and ours in one cluster: equal stores, equal expiry, whoever leads.
use std::collections::BTreeMap;
use std::fs;
use std::thread;

use varve_v2store::Store;

use super::http::keys;
use crate::cluster::group::{Group, etcd, etcd_34, varve, wait_for};
use crate::harness::Program;

/// Entries between two snapshots.
pub(super) const SNAPSHOT_COUNT: u64 = 3;

/// The tree of every snapshot of a member, by its raft index, with the store's index.
fn trees(group: &Group, seat: usize) -> BTreeMap<u64, (u64, String)> {
    let dir = group.seats[seat].data_dir.join("member/snap");
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let snaps = files.filter(|file| file.extension().is_some_and(|e| e == "snap"));
    snaps
        .filter_map(|file| {
            // It may be just written, or purged.
            let bytes = fs::read(&file).ok()?;
            let snapshot = varve_snap::decode(bytes.into(), &file).ok()?;
            let store = Store::from_json(snapshot.data.as_deref()?).unwrap();
            let tree = store.entry("/").unwrap().to_json();
            let tree = String::from_utf8(tree).unwrap();
            Some((snapshot.metadata.index, (store.index(), tree)))
        })
        .collect()
}

/// Waits until all members have a snapshot of the same entry, and compares what is in it.
pub(super) fn compare_snapshots(group: &Group) {
    let common = wait_for("a snapshot that all have", || {
        // Many at once: each member applies them in other portions, and so takes its snapshots at other entries.
        thread::scope(|scope| {
            for seat in group.seats.iter().cycle().take(24) {
                scope.spawn(|| keys(seat.address, "PUT", "/filler", "value=x"));
            }
        });
        let all: Vec<_> = (0..group.seats.len())
            .map(|seat| trees(group, seat))
            .collect();
        let newest = all[0].keys().rev();
        let has_filler = |index: &u64| all[0][index].1.contains("/1/filler");
        let index = newest
            .copied()
            .find(|index| all.iter().all(|trees| trees.contains_key(index)) && has_filler(index))?;
        let of_index = all
            .into_iter()
            .map(|mut trees| trees.remove(&index).unwrap());
        Some(of_index.collect::<Vec<_>>())
    });
    let first = &common[0];
    for other in &common[1..] {
        assert_eq!(other, first);
    }
}

fn leads_each_other(etcd: &Program, compat: &str) -> Result<(), String> {
    let mut group = Group::new(vec![etcd.clone(), varve(compat), etcd.clone()])?;
    group.flags = vec![
        "--enable-v2".to_owned(),
        format!("--snapshot-count={SNAPSHOT_COUNT}"),
    ];
    group.start_all();
    let at = |group: &Group, seat: usize| group.seats[seat].address;
    for leader in 0..3 {
        if group.leader() != leader {
            let id = group.id(leader, leader);
            group.ctl_at_last(&[0, 1, 2], &["move-leader", &id]);
        }
        for seat in 0..3 {
            let at = at(&group, seat);
            let key = |name: &str| format!("/{leader}{seat}/{name}");
            assert_eq!(keys(at, "PUT", &key("a"), "value=<%26>").0, 201);
            assert_eq!(keys(at, "PUT", &key("ttl"), "value=1&ttl=1").0, 201);
            assert_eq!(keys(at, "PUT", &key("ttl%20dir"), "dir=true&ttl=1").0, 201);
            assert_eq!(keys(at, "POST", &key("queue"), "value=%ff").0, 201);
            assert_eq!(keys(at, "PUT", &key("a"), "value=2&prevValue=<%26>").0, 200);
            assert_eq!(keys(at, "PUT", &key("a"), "value=3&prevIndex=1").0, 412);
            // etcd 3.5 refuses what 3.4 does, and whoever is beside it must do the same.
            let renewed = keys(at, "PUT", &key("queue"), "dir=true&ttl=1000&prevExist=true").0;
            assert_eq!(renewed, if compat == "3.4" { 200 } else { 500 });
            assert_eq!(keys(at, "DELETE", &key("a"), "").0, 200);
        }
        // The leader deletes what ran out, and every member sees the same.
        for seat in 0..3 {
            wait_for("the expiry of keys", || {
                let (_, _, keys) = keys(at(&group, seat), "GET", "/?recursive=true", "");
                (!keys.contains("/ttl\"") && !keys.contains("/ttl dir")).then_some(())
            });
        }
    }
    compare_snapshots(&group);
    for seat in 0..3 {
        group.seats[seat].kill();
        group.restart(seat);
    }
    compare_snapshots(&group);
    group.equal_hashes();
    group.assert_no_damage();
    Ok(())
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn members_of_etcd_3_4_and_ours_hold_equal_stores() {
    etcd_34()
        .and_then(|etcd| leads_each_other(&etcd, "3.4"))
        .unwrap();
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn members_of_etcd_3_5_and_ours_hold_equal_stores() {
    etcd()
        .and_then(|etcd| leads_each_other(&etcd, "3.5"))
        .unwrap();
}
