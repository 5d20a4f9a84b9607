//! The optional limits, and the reports that name a noisy client.
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tonic::Code;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    LeaseRevokeRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};

use crate::client::{Client, block_on, delete, get, op_put, put, txn};
use crate::harness::{Member, Server, require_varve, scratch};

fn start(dir: &std::path::Path, flags: &[&str]) -> Server {
    require_varve();
    let mut member = Member::new(dir);
    member
        .flags
        .extend(flags.iter().map(|flag| (*flag).to_owned()));
    member.start()
}

fn report(server: &Server, name: &str) -> Value {
    let response = server.get(&format!("/varve/{name}")).unwrap();
    serde_json::from_str(&response[response.find('{').unwrap()..]).unwrap()
}

fn metric(server: &Server, name: &str) -> f64 {
    let metrics = server.get("/metrics").unwrap();
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap().parse().unwrap()
}

#[test]
fn a_prefix_quota_stops_growth_but_not_overwrites_or_deletes() {
    let dir = scratch();
    let server = start(dir.path(), &["--prefix-quota=/a/=10500"]);
    block_on(async {
        let mut client = Client::connect(&server).await;
        let value = "v".repeat(1000);
        let puts = (0..50).map(|i| {
            let (mut kv, request) = (client.kv.clone(), put(&format!("/a/{i}"), &value));
            async move { kv.put(request).await }
        });
        assert!(
            join_all(puts)
                .await
                .iter()
                .filter(|result| result.is_ok())
                .count()
                <= 10
        );
        for i in 50..70 {
            drop(client.kv.put(put(&format!("/a/{i}"), &value)).await);
        }
        let keys = client.all(0).await.kvs;
        assert_eq!(keys.len(), 10);
        let nested = txn([crate::client::op_txn(txn([op_put(put("/a/new", &value))]))]);
        let error = client.kv.txn(nested).await.unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert_eq!(
            error.message(),
            r#"varve: prefix "/a/" would exceed its quota of 10500 bytes (--prefix-quota)"#
        );

        let existing = std::str::from_utf8(&keys[0].key).unwrap();
        client.put(existing, &value).await;
        client.put("/b/other", &value).await;
        client.kv.delete_range(delete(existing)).await.unwrap();
        client.put("/a/new", &value).await;
    });
}

#[test]
fn a_rate_limit_names_itself_and_spares_revocations_and_health_checks() {
    let dir = scratch();
    let server = start(dir.path(), &["--user-rate-limit=*=2"]);
    block_on(async {
        let mut client = Client::connect(&server).await;
        let id = client.grant(60, 0).await;
        let reads = (0..200).map(|_| {
            let mut kv = client.kv.clone();
            async move { kv.range(get("a")).await }
        });
        let errors: Vec<_> = join_all(reads)
            .await
            .into_iter()
            .filter_map(Result::err)
            .collect();
        assert!((100..200).contains(&errors.len()), "{}", errors.len());
        assert!(
            errors[0]
                .message()
                .ends_with("exceeded the limit of 2 requests per second (--user-rate-limit)")
        );
        let revokes = (0..20).map(|_| {
            let mut lease = client.lease.clone();
            async move { lease.lease_revoke(LeaseRevokeRequest { id }).await }
        });
        let codes: Vec<_> = join_all(revokes)
            .await
            .iter()
            .filter_map(|result| Some(result.as_ref().err()?.code()))
            .collect();
        assert_eq!(codes, [Code::NotFound; 19]);
        let checks = (0..50).map(|_| {
            let mut kv = client.kv.clone();
            async move { kv.range(get("/registry/health")).await }
        });
        assert!(join_all(checks).await.iter().all(Result::is_ok));
        assert!(
            server
                .get("/health")
                .unwrap()
                .contains(r#""health":"true""#)
        );
        assert!(
            metric(
                &server,
                r#"varve_admission_rejected_total{reason="user_rate"}"#
            ) >= 100.0
        );
    });
}

#[test]
fn a_slow_request_is_logged_with_etcds_fields_and_its_phases() {
    let dir = scratch();
    let server = start(dir.path(), &["--warning-unary-request-duration=1us"]);
    block_on(async {
        let mut client = Client::connect(&server).await;
        client.put("a\"\n", "secret").await;
        let request = RangeRequest {
            range_end: "b".into(),
            limit: 5,
            keys_only: true,
            ..get("a")
        };
        client.kv.range(request).await.unwrap();
    });
    let slow = report(&server, "slow");
    let (range, write) = (&slow["requests"][0], &slow["requests"][1]);
    assert_eq!(
        range["request"],
        r#"key:"a" range_end:"b" limit:5 keys_only:true"#
    );
    assert_eq!(write["request"], r#"key:"a\"\n" value_size:6"#);
    let time = |phase: &str| write[format!("{phase}_micros")].as_u64().unwrap();
    assert!(
        time("queue") + time("raft") + time("fsync") + time("apply") <= time("total"),
        "{write}"
    );
    assert!(
        time("raft") + time("fsync") > 0 && time("apply") > 0,
        "{write}"
    );

    let line: Value = varve_testkit::wait_for("the log line", || {
        let output = server.output();
        let mut lines = output.lines().filter(|line| line.contains("KV/Range"));
        lines.find_map(|line| serde_json::from_str(line).ok())
    });
    assert_eq!(
        (&line["msg"], &line["response count"]),
        (&"request stats".into(), &1.into())
    );
    assert_eq!(line["request content"], range["request"]);
    assert!(line["time spent"].is_string() && line["start time"].is_string());
    assert!(!server.output().contains("secret"));
}

#[test]
fn the_watcher_that_does_not_read_is_listed_first() {
    let dir = scratch();
    let server = start(dir.path(), &[]);
    block_on(async {
        let mut streams = Vec::new();
        for key in ["quiet", "busy"] {
            let mut client = Client::connect(&server).await;
            let create = WatchCreateRequest {
                key: key.into(),
                ..WatchCreateRequest::default()
            };
            let request = WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create)),
            };
            let requests = stream::iter([request]).chain(stream::pending());
            let mut responses = client.watch.watch(requests).await.unwrap().into_inner();
            assert!(responses.message().await.unwrap().unwrap().created);
            streams.push(responses);
        }
        let (mut client, value) = (Client::connect(&server).await, "v".repeat(1 << 20));
        for _ in 0..40 {
            client.put("busy", &value).await;
        }
        let watchers = report(&server, "watchers");
        let (busy, quiet) = (&watchers["watchers"][0], &watchers["watchers"][1]);
        assert_eq!(
            (&busy["key"], &quiet["key"], &quiet["lag_revisions"]),
            (&"busy".into(), &"quiet".into(), &0.into())
        );
        assert!(
            (10..=40).contains(&busy["lag_revisions"].as_u64().unwrap()),
            "{busy}"
        );
    });
    let space = report(&server, "space");
    let busy = &space["prefixes"][0];
    assert_eq!(
        (
            busy["live_bytes"].as_u64().unwrap() >> 20,
            busy["history_bytes"].as_u64().unwrap() >> 20
        ),
        (1, 39)
    );
}
