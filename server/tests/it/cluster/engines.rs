//! Clusters whose members keep their databases in different engines.
use std::time::Duration;

use futures_util::future::join_all;
use varve_proto::etcdserverpb::{CompactionRequest, HashKvRequest};

use super::changes::add;
use super::group::{Group, Seat, killable_etcd, varve};
use super::load::fill;
use super::processes::finish;
use super::traffic::{Plan, Traffic};
use crate::client::{Client, block_on, delete, get, op_delete, op_put, put, revision, txn};
use crate::harness::require_varve;

/// A running cluster of three, or why there is none.
fn of_both_engines() -> Result<Group, String> {
    require_varve();
    let mut group = Group::new(vec![varve("3.6"), varve("3.6"), varve("3.6")])?;
    for (seat, engine) in [(0, "lsm"), (1, "btree"), (2, "lsm")] {
        group.seats[seat].flags.push(format!("--backend={engine}"));
    }
    group.start_all();
    Ok(group)
}

/// One member's database comes from etcd, one is a btree, one is not; each gets the state as a snapshot once.
#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn members_of_different_engines_agree_through_snapshots_and_compactions() {
    require_varve();
    let mut group = killable_etcd()
        .and_then(|etcd| Group::new(vec![varve("3.5"), varve("3.5"), etcd]))
        .unwrap();
    group.flags = vec!["--snapshot-count=50".to_owned()];
    for (seat, engine) in [(0, "lsm"), (1, "btree")] {
        let flags = &mut group.seats[seat].flags;
        flags.push("--snapshot-catchup-entries=10".to_owned());
        flags.push(format!("--backend={engine}"));
    }
    group.start_all();
    group.ctl(&[0], &["put", "first", "v"]);
    for (round, lags) in [2, 0, 1].into_iter().enumerate() {
        group.seats[lags].kill();
        let others: Vec<usize> = (0..3).filter(|&seat| seat != lags).collect();
        // Ours sends it, of either engine.
        let leads = usize::from(lags == 0);
        if group.leader() != leads {
            let id = group.id(others[0], leads);
            group.ctl_at_last(&others, &["move-leader", &id]);
        }

        // In pieces: the log is released behind a snapshot that is taken meanwhile. At 5 MB, `lsm` exports in one pass.
        for piece in 0..5 {
            let prefix = format!("fill{lags}/{piece}/");
            fill(&group.seats[leads].client_url(), &prefix, 100, 10_000);
            std::thread::sleep(Duration::from_millis(150));
        }
        let revision = (400 * (round + 1)).to_string();
        group.ctl(&others, &["compaction", &revision]);
        group.restart(lags);
        let output = group.seats[lags].output();
        assert!(output.contains("applied snapshot"), "{lags}: {output}");
        group.equal_hashes();
        group.seats[lags].kill();
        group.restart(lags);
        assert_eq!(group.ctl(&[lags], &["get", "first"]), "first\nv\n");
    }
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn a_cluster_of_both_engines_serves_while_members_are_killed_and_replaced() {
    let mut group = of_both_engines().unwrap();
    let traffic = Traffic::start(group.urls(), Plan::default());
    for seat in [0, 1, 2, 0] {
        traffic.wait_progress(&group.urls());
        group.seats[seat].kill();
        traffic.wait_progress(&group.urls());
        group.restart(seat);
    }
    let new = group.add_seat(varve("3.6"));
    group.seats[new].flags.push("--backend=lsm".to_owned());
    add(&mut group, &[0, 1, 2], false, new);
    group.wait_healthy(new);
    traffic.set_urls(group.urls());
    finish(&group, traffic);
}

/// Puts and deletions on keys that few have to share, compacted at places that members reach at different times.
#[test]
fn members_of_different_engines_have_equal_hashes_after_every_compaction() {
    const OPERATIONS: u64 = 100_000;
    const PER_TXN: u64 = 100;
    const COMPACTIONS: u64 = 20;
    let group = of_both_engines().unwrap();
    block_on(async {
        let urls = group.seats.iter().map(Seat::client_url);
        let mut members = join_all(urls.map(Client::connect_to)).await;
        let mut random = fastrand::Rng::with_seed(15);
        for n in 1..=OPERATIONS / PER_TXN {
            let request = txn((0..PER_TXN).map(|at| {
                // A transaction changes a key once.
                let key = format!("k{at}/{}", random.u8(..40));
                match random.u8(..4) {
                    0 => op_delete(delete(&key)),
                    _ => op_put(put(&key, &"v".repeat(random.usize(..300)))),
                }
            }));
            let answer = members[0].kv.txn(request).await.unwrap().into_inner();
            let newest = revision(answer.header);
            if n % (OPERATIONS / PER_TXN / COMPACTIONS) != 0 {
                continue;
            }
            let request = CompactionRequest {
                revision: newest - random.i64(0..30),
                physical: false,
            };
            members[1].kv.compact(request).await.unwrap();
            let mut hashes = Vec::new();
            for member in &mut members {
                // Everything that was answered before is in what it reads.
                member.kv.range(get("k")).await.unwrap();
                let request = HashKvRequest { revision: newest };
                let found = member
                    .maintenance
                    .hash_kv(request)
                    .await
                    .unwrap()
                    .into_inner();
                hashes.push((found.hash, found.compact_revision));
            }
            hashes.dedup();
            assert_eq!(hashes.len(), 1, "at revision {newest}: {hashes:?}");
        }
    });
    group.equal_hashes();
    group.assert_no_damage();
}

#[test]
fn an_lsm_member_stays_within_its_quota_whether_it_gets_a_snapshot_or_the_log() {
    require_varve();
    for (snapshot_count, gets_snapshot) in [(20, true), (100_000, false)] {
        let mut group = Group::new(vec![varve("3.6")]).unwrap();
        group.flags = vec![
            "--backend=lsm".to_owned(),
            "--quota-backend-bytes=4194304".to_owned(),
            "--snapshot-catchup-entries=5".to_owned(),
            format!("--snapshot-count={snapshot_count}"),
        ];
        group.start_all();
        for piece in 0..6 {
            fill(
                &group.seats[0].client_url(),
                &format!("{piece}/"),
                100,
                20_000,
            );
            group.ctl(&[0], &["defrag"]);
        }
        let new = group.add_seat(varve("3.6"));
        add(&mut group, &[0], false, new);
        group.wait_healthy(new);
        for seat in [0, new, 0, new] {
            group.ctl_at_last(&[seat], &["put", "k", "v"]);
            assert_eq!(group.ctl(&[seat], &["alarm", "list"]), "");
        }
        let output = group.seats[new].output();
        assert_eq!(output.contains("applied snapshot"), gets_snapshot);
    }
}

#[test]
fn lsm_rejects_no_write_that_fits_once_it_is_compressed() {
    require_varve();
    for key in ["other", "compact_rev_key"] {
        let mut group = Group::new(vec![varve("3.6")]).unwrap();
        group.flags = vec![
            "--backend=lsm".to_owned(),
            "--quota-backend-bytes=4194304".to_owned(),
        ];
        group.start_all();
        group.ctl(&[0], &["put", key, "1"]);
        fill(&group.seats[0].client_url(), "k", 1500, 10_000);
        assert_eq!(group.ctl(&[0], &["alarm", "list"]), "");
    }
}
