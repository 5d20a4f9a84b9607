//! A full database: the reserve for Kubernetes' compactor, and `--nospace-auto-compact`.

use futures_util::future::join_all;
use tonic::{Code, Status};
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, PutRequest, StatusRequest,
};

use super::client::{Client, block_on, delete, get, op_delete, op_put, put, revision, txn};
use super::cluster::group::{Group, Seat, etcd_36, varve, wait_for};
use super::harness::require_varve;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const QUOTA: &str = "--quota-backend-bytes=8388608";
const VALUE_BYTES: usize = 16 << 10;

fn single(flags: &[&str]) -> Group {
    require_varve();
    let mut group = Group::new(vec![varve("3.7")]).unwrap();
    let all = flags.iter().chain(&[QUOTA, "--bcrypt-cost=4"]);
    group.seats[0].flags = all.map(|flag| (*flag).to_owned()).collect();
    group.start_all();
    group
}

fn with_client<T>(seat: &Seat, test: impl AsyncFnOnce(Client) -> T) -> T {
    block_on(async { test(Client::connect_to(seat.client_url()).await).await })
}

/// A put that the `lsm` engine cannot compress.
fn large(key: &str) -> PutRequest {
    let mut value = vec![0; VALUE_BYTES];
    fastrand::fill(&mut value);
    PutRequest {
        value: value.into(),
        ..put(key, "")
    }
}

/// Returns whether the write was accepted. The only permitted error is NOSPACE.
fn accepted<T>(result: Result<T, Status>) -> bool {
    let Err(status) = result else { return true };
    assert_eq!(
        (status.code(), status.message()),
        (Code::ResourceExhausted, NO_SPACE)
    );
    false
}

/// Writes until the member rejects a put.
async fn fill(mut client: Client, key: fn(usize) -> String) {
    for n in 0..20_000 {
        if !accepted(client.kv.put(large(&key(n))).await) {
            return;
        }
    }
    panic!("the quota was never reached");
}

fn same_key(_: usize) -> String {
    "/hot/key".to_owned()
}

/// The IDs of the members that have an alarm after the request.
async fn alarm(client: &mut Client, action: AlarmAction, member_id: u64) -> Vec<u64> {
    let request = AlarmRequest {
        action: action.into(),
        member_id,
        alarm: AlarmType::Nospace.into(),
    };
    let response = client.maintenance.alarm(request).await.unwrap();
    let alarms = response.into_inner().alarms;
    alarms.iter().map(|alarm| alarm.member_id).collect()
}

fn alarms(seat: &Seat) -> Vec<u64> {
    with_client(seat, async |mut client| {
        alarm(&mut client, AlarmAction::Get, 0).await
    })
}

fn compact_everything(seat: &Seat) {
    with_client(seat, async |mut client| {
        let newest = client.kv.range(get("any")).await.unwrap().into_inner();
        let request = CompactionRequest {
            revision: revision(newest.header),
            physical: true,
        };
        client.kv.compact(request).await.unwrap();
    });
}

fn can_write(seat: &Seat) -> bool {
    with_client(seat, async |mut client| {
        accepted(client.kv.put(large("/hot/key")).await)
    })
}

fn metric(seat: &Seat, name: &str) -> u64 {
    let text = seat.metrics().unwrap();
    let mut values = text.lines().filter_map(|line| line.split_once(' '));
    let (_, value) = values.find(|(found, _)| *found == name).unwrap();
    value.parse().unwrap()
}

fn wait_for_metric(seat: &Seat, name: &str, value: u64) {
    wait_for(name, || (metric(seat, name) == value).then_some(()));
}

fn wait_for_log(seat: &Seat, text: &str) {
    wait_for(text, || seat.output().contains(text).then_some(()));
}

#[test]
fn the_quota_bounds_the_key_index_with_lsm() {
    const QUOTA_BYTES: i64 = 8 << 20;
    let group = single(&["--backend=lsm"]);
    let seat = &group.seats[0];
    let sizes = || {
        with_client(seat, async |mut client| {
            let status = client.maintenance.status(StatusRequest {}).await;
            let status = status.unwrap().into_inner();
            [status.db_size, status.db_size_in_use]
        })
    };
    with_client(seat, async |mut client| {
        let (padding, mut count) = ("k".repeat(200_000), 0);
        while accepted(
            client
                .kv
                .put(put(&format!("/{count:02}{padding}"), ""))
                .await,
        ) {
            count += 1;
            assert!(count <= 42, "the keys exceed the quota");
        }
        assert_eq!(count, 41);
    });
    assert_eq!(alarms(seat).len(), 1);
    assert!(sizes().iter().all(|size| *size > QUOTA_BYTES * 9 / 10));

    with_client(seat, async |mut client| {
        let mut all = delete("/");
        all.range_end = "0".into();
        client.kv.delete_range(all).await.unwrap();
    });
    compact_everything(seat);
    let member = alarms(seat)[0];
    with_client(seat, async |mut client| {
        client
            .maintenance
            .defragment(DefragmentRequest {})
            .await
            .unwrap();
        alarm(&mut client, AlarmAction::Deactivate, member).await;
    });
    assert!(sizes().iter().all(|size| *size < QUOTA_BYTES / 4));
    assert!(can_write(seat));
}

fn the_compactor_can_write_in_the_reserve(engine: &str) {
    let group = single(&[engine]);
    let seat = &group.seats[0];
    let compactor = |value: &str| txn([op_put(put("compact_rev_key", value))]);
    with_client(seat, async |mut client| {
        client.kv.txn(compactor("0")).await.unwrap();
        client.put("obsolete", "v").await;
        join_all((0..4).map(|_| fill(client.clone(), same_key))).await;
    });
    wait_for_log(seat, "database size is approaching the backend quota");
    with_client(seat, async |mut client| {
        // Larger than what reclaiming free pages can have gained meanwhile.
        let others = (0..64).map(|n| op_put(large(&format!("other{n}"))));
        let mut disguised = compactor("1");
        disguised.success.extend(others);
        assert!(!accepted(client.kv.txn(disguised).await));
        client.kv.txn(compactor("2")).await.unwrap();
        let deletion = txn([op_delete(delete("obsolete"))]);
        client.kv.txn(deletion).await.unwrap();
    });
    // Reclaiming free pages can end the rejections, until writes have used that space too.
    wait_for("the reserve", || {
        with_client(seat, async |client| fill(client, same_key).await);
        (metric(seat, "varve_quota_reserve_active") == 1).then_some(())
    });
    wait_for_log(seat, "for Kubernetes' compactor");

    compact_everything(seat);
    wait_for_metric(seat, "varve_quota_reserve_active", 0);
    assert!(can_write(seat));
    assert!(alarms(seat).is_empty());
    assert!(!seat.output().contains("alarm raised"));
}

#[test]
fn the_compactor_can_write_in_the_reserve_with_btree() {
    the_compactor_can_write_in_the_reserve("--backend=btree");
}

#[test]
fn the_compactor_can_write_in_the_reserve_with_lsm() {
    the_compactor_can_write_in_the_reserve("--backend=lsm");
}

#[test]
fn a_member_that_restarts_under_its_alarm_recovers_with_auth_enabled() {
    let mut group = single(&[]);
    with_client(&group.seats[0], async |client| fill(client, same_key).await);
    assert_eq!(alarms(&group.seats[0]).len(), 1);
    group.ctl(&[0], &["user", "add", "root:secret"]);
    group.ctl(&[0], &["user", "grant-role", "root", "root"]);
    group.ctl(&[0], &["auth", "enable"]);
    group.ctl_flags.push("--user=root:secret".to_owned());

    group.seats[0].stop();
    group.seats[0]
        .flags
        .push("--nospace-auto-compact=1s".to_owned());
    group.restart(0);
    group.wait_healthy(0);
    let seat = &group.seats[0];
    wait_for_metric(seat, "varve_nospace_alarms_cleared_total", 1);
    assert!(metric(seat, "varve_nospace_compactions_total") > 0);
    assert_eq!(group.ctl(&[0], &["put", "k", "v"]), "OK\n");
}

#[test]
fn recent_history_and_other_members_alarms_are_left_alone() {
    const OTHER_MEMBER: u64 = 0x1234;
    let group = single(&["--nospace-auto-compact=1h"]);
    let seat = &group.seats[0];
    with_client(seat, async |mut client| {
        fill(client.clone(), same_key).await;
        alarm(&mut client, AlarmAction::Activate, OTHER_MEMBER).await;
    });
    wait_for_log(seat, "no history is known to be older");
    let oldest = with_client(seat, async |mut client| client.all(2).await);
    assert_eq!(oldest.kvs.len(), 1);

    compact_everything(seat);
    wait_for_metric(seat, "varve_nospace_alarms_cleared_total", 1);
    assert_eq!(alarms(seat), [OTHER_MEMBER]);
    assert_eq!(metric(seat, "varve_nospace_compactions_total"), 0);
}

#[test]
fn the_alarm_stays_until_live_data_is_deleted() {
    let group = single(&["--nospace-auto-compact=1s"]);
    let seat = &group.seats[0];
    with_client(seat, async |client| {
        fill(client, |n| format!("/live/{n}")).await;
    });
    wait_for_log(seat, "all history is compacted");
    assert_eq!(alarms(seat).len(), 1);
    assert_eq!(metric(seat, "varve_nospace_alarms_cleared_total"), 0);

    group.ctl(&[0], &["del", "/live/", "--prefix"]);
    wait_for_metric(seat, "varve_nospace_alarms_cleared_total", 1);
    assert!(can_write(seat));
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn a_mixed_cluster_recovers() {
    require_varve();
    let mut group = Group::new(vec![varve("3.6"), varve("3.6"), etcd_36().unwrap()]).unwrap();
    for seat in &mut group.seats[..2] {
        seat.flags = vec![QUOTA.to_owned(), "--nospace-auto-compact=1s".to_owned()];
    }
    group.start_all();
    // A quarter more than the quota.
    let mut remaining = (10 << 20) / VALUE_BYTES;
    wait_for("all writes", || {
        with_client(&group.seats[0], async |mut client| {
            while remaining > 0 && accepted(client.kv.put(large("/hot/key")).await) {
                remaining -= 1;
            }
        });
        (remaining == 0).then_some(())
    });
    let compactions = |seat| metric(seat, "varve_nospace_compactions_total");
    assert!(compactions(&group.seats[0]) + compactions(&group.seats[1]) > 0);
    group.ctl_at_last(&[2], &["put", "through", "etcd"]);
}
