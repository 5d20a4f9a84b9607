//! Limits that change at run time, and the requests that a rate limit must not reject.
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use tonic::Code;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use varve_testkit::wait_for;

use crate::client::{Client, block_on, get, put};
use crate::harness::{Member, require_varve, scratch};

async fn is_limited(client: &Client, key: &str) -> bool {
    let reads = (0..100).map(|_| async { client.kv.clone().range(get(key)).await });
    join_all(reads).await.iter().any(Result::is_err)
}

#[test]
fn the_limits_file_is_reloaded_unless_it_is_invalid() {
    require_varve();
    let dir = scratch();
    let file = dir.path().join("limits.yml");
    let write = |text: &str| {
        let new = file.with_extension("new");
        std::fs::write(&new, text).unwrap();
        std::fs::rename(new, &file).unwrap();
    };
    write("prefix-quota: /a/=1KiB");
    let mut member = Member::new(dir.path());
    member
        .flags
        .push(format!("--limits-file={}", file.display()));
    let server = member.start();
    let metrics_with = |line: &str| {
        wait_for(line, || {
            Some(server.get("/metrics").unwrap()).filter(|text| text.contains(line))
        })
    };
    block_on(async {
        let mut client = Client::connect(&server).await;
        let value = "v".repeat(700);
        client.put("/a/1", &value).await;
        metrics_with("varve_prefix_quota_bytes{prefix=\"/a/\"} 1024\n");
        metrics_with("varve_prefix_quota_used_bytes{prefix=\"/a/\"} 7");

        write("user-rate-limit: '*=2'\nprefix-quota: /a/=much");
        metrics_with("varve_limits_file_invalid 1");
        let error = client.kv.put(put("/a/2", &value)).await.unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert!(!is_limited(&client, "k").await);

        write("user-rate-limit: '*=2'");
        metrics_with("varve_limits_file_invalid 0");
        let metrics = metrics_with("varve_user_rate_limit{user=\"*\"} 2\n");
        assert!(!metrics.contains("varve_prefix_quota"));
        client.put("/a/2", &value).await;
        assert!(is_limited(&client, "k").await);
    });
}

#[test]
fn a_rate_limit_rejects_neither_watches_nor_health_probes() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--user-rate-limit=*=5".to_owned());
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        client.put("/services/web/health", "ok").await;
        for probe in ["/health", "/kubernetes.io/health", "/tenants/a/health"] {
            assert!(!is_limited(&client, probe).await, "{probe}");
        }
        let watches = (0..15).map(|_| async {
            let request = WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest::default())),
            };
            let requests = stream::iter([request]).chain(stream::pending());
            let responses = client.watch.clone().watch(requests).await.unwrap();
            let response = responses.into_inner().message().await.unwrap().unwrap();
            assert!(response.created && !response.canceled, "{response:?}");
        });
        join_all(watches).await;
        assert!(is_limited(&client, "/services/web/health").await);
    });
}
