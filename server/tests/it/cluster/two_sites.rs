//! Serving learners and leader priorities.
use rustix::process::Signal;
use tokio_stream::StreamExt as _;
use varve_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request};
use varve_testkit::{HttpRequest, TIMEOUT};

use super::changes::add;
use super::group::{Group, Seat, etcd_36, varve, wait_for};
use super::traffic::{Plan, Traffic};
use crate::client::{Client, block_on};
use crate::harness::{CLIENT_PORT, Program, require_varve};

fn gauge(seat: &Seat, name: &str) -> f64 {
    let metrics = seat.metrics().unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap().trim().parse().unwrap()
}

fn readyz(seat: &Seat) -> String {
    let response = HttpRequest::get("/readyz").send((seat.address, CLIENT_PORT));
    response.unwrap().text()
}

fn a_learner_serves_under(leader: Program) {
    require_varve();
    let mut group = Group::new(vec![leader]).unwrap();
    group.start_all();
    let learner = group.add_seat(varve("3.6"));
    group.seats[learner].flags = vec!["--serve-as-learner".to_owned()];
    add(&mut group, &[0], true, learner);
    group.wait_healthy(learner);
    let seat = &group.seats[learner];
    wait_for("readiness", || (readyz(seat) == "ok\n").then_some(()));

    let urls = group.urls();
    let traffic = Traffic::start(urls.clone(), Plan::default());
    traffic.wait_progress(&urls);
    traffic.finish();
    let granted = group.ctl(&[learner], &["lease", "grant", "600"]);
    let lease = granted.split(' ').nth(1).unwrap();
    let renewed = group.ctl(&[learner], &["lease", "keep-alive", "--once", lease]);
    assert!(renewed.contains("TTL(600)"), "{renewed}");

    block_on(async {
        let mut client = Client::connect_to(seat.client_url()).await;
        let create = WatchRequest {
            request_union: Some(watch_request::RequestUnion::CreateRequest(
                WatchCreateRequest {
                    key: "watched".into(),
                    ..WatchCreateRequest::default()
                },
            )),
        };
        let mut request =
            tonic::Request::new(tokio_stream::once(create).chain(tokio_stream::pending()));
        request
            .metadata_mut()
            .insert("hasleader", "true".parse().unwrap());
        let mut events = client.watch.watch(request).await.unwrap().into_inner();
        assert!(events.message().await.unwrap().unwrap().created);
        group.ctl(&[learner], &["put", "watched", "x"]);
        assert_eq!(events.message().await.unwrap().unwrap().events.len(), 1);
        group.seats[0].signal(Signal::STOP);
        let end = tokio::time::timeout(TIMEOUT, events.message())
            .await
            .unwrap();
        assert_eq!(end.unwrap_err().message(), "etcdserver: no leader");
    });
    assert!(readyz(seat).contains("[-]linearizable_read failed: the learner"));
    assert!(gauge(seat, "varve_server_replication_lag_seconds") > 0.0);
    assert!(gauge(seat, "varve_server_leader_contact_age_seconds") > 0.0);
    let local = group.ctl(&[learner], &["get", "watched", "--consistency=s"]);
    assert_eq!(local, "watched\nx\n");

    group.seats[0].signal(Signal::CONT);
    wait_for("readiness", || (readyz(seat) == "ok\n").then_some(()));
    group.equal_hashes();
}

#[test]
fn a_learner_serves_until_it_is_cut_off() {
    a_learner_serves_under(varve("3.6"));
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn a_learner_serves_under_an_etcd_leader() {
    a_learner_serves_under(etcd_36().unwrap());
}

fn with_priority(priority: u16) -> Program {
    require_varve();
    let mut program = varve("3.6");
    program.flags.push(format!("--leader-priority={priority}"));
    program
}

fn wait_leads(group: &Group, seat: usize) {
    wait_for(&format!("member {seat} to lead"), || {
        group.leads(seat).then_some(())
    });
}

#[test]
fn leadership_follows_the_priorities_through_a_restart() {
    let mut group = Group::new([0, 1, 2].map(with_priority).into()).unwrap();
    group.flags = vec![
        "--election-timeout=500".to_owned(),
        "--heartbeat-interval=50".to_owned(),
    ];
    group.start_all();
    wait_leads(&group, 2);
    group.seats[2].stop();
    wait_leads(&group, 1);
    group.restart(2);
    wait_leads(&group, 2);
    group.assert_no_damage();
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn an_arbiter_passes_on_the_leadership_of_an_etcd_member_that_stops() {
    let etcd = etcd_36().unwrap();
    let mut group = Group::new(vec![with_priority(0), etcd.clone(), etcd]).unwrap();
    group.start_all();
    let old = wait_for("an etcd leader", || (1..3).find(|seat| group.leads(*seat)));
    group.ctl(&[old], &["move-leader", &group.id(old, 0)]);
    group.seats[old].stop();
    wait_leads(&group, 3 - old);
    assert!(group.seats[0].actions("priority_transfer") > 0);
}
