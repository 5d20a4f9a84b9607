//! Which calls are exempt from admission, and what a write is charged for.
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tonic::{Code, Status};
use varve_proto::etcdserverpb::auth_client::AuthClient;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthenticateRequest, Compare, TxnRequest, WatchCreateRequest, WatchRequest,
};

use crate::client::{Client, block_on, delete, get, op_put, op_range, put, txn};
use crate::harness::{Member, require_varve, scratch};

/// Whether the rate limit rejects any of many concurrent calls.
async fn is_limited<T, F: Future<Output = Result<T, Status>>>(call: impl Fn() -> F) -> bool {
    let results = join_all((0..100).map(|_| call())).await;
    let mut errors = results.into_iter().filter_map(Result::err);
    errors.any(|error| {
        error.code() == Code::ResourceExhausted && error.message().contains("--user-rate-limit")
    })
}

/// The transaction that Kubernetes' compactor sends.
fn compactor(value: &str) -> TxnRequest {
    const KEY: &str = "compact_rev_key";
    TxnRequest {
        compare: vec![Compare {
            key: KEY.into(),
            ..Compare::default()
        }],
        success: vec![op_put(put(KEY, value))],
        failure: vec![op_range(get(KEY))],
    }
}

#[test]
fn the_compactor_and_logins_are_exempt_unless_they_are_padded() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--user-rate-limit=*=2".to_owned());
    let server = member.start();
    block_on(async {
        let client = &Client::connect(&server).await;
        let auth = &AuthClient::connect(server.url()).await.unwrap();
        let padding = "x".repeat(5000);
        for (text, expected) in [("7", false), (&*padding, true)] {
            let compact = || async move { client.kv.clone().txn(compactor(text)).await };
            assert_eq!(is_limited(compact).await, expected);
            let log_in = || async move {
                let request = AuthenticateRequest {
                    name: "ada".to_owned(),
                    password: text.to_owned(),
                };
                auth.clone().authenticate(request).await
            };
            assert_eq!(is_limited(log_in).await, expected);
        }
        let add_role = || async move {
            let name = "role".to_owned();
            auth.clone().role_add(AuthRoleAddRequest { name }).await
        };
        assert!(is_limited(add_role).await);
    });
}

#[test]
fn a_write_is_charged_for_the_watchers_that_it_notifies() {
    const KEYS: [&str; 3] = ["put", "txn", "del"];
    const WATCHERS: usize = 200;
    require_varve();
    let dir = scratch();
    let server = Member::new(dir.path()).start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        // The watchers' own load is charged to the prefix "/watched".
        let create = WatchCreateRequest {
            key: "/watched".into(),
            range_end: "/watchee".into(),
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let requests = stream::iter(vec![request; WATCHERS]).chain(stream::pending());
        let mut responses = client.watch.watch(requests).await.unwrap().into_inner();
        for _ in 0..WATCHERS {
            assert!(responses.message().await.unwrap().unwrap().created);
        }
        for directory in ["watched", "ignored"] {
            let [a, b, c] = KEYS.map(|name| format!("/{directory}/{name}/key"));
            client.put(&a, "").await;
            client.kv.txn(txn([op_put(put(&b, ""))])).await.unwrap();
            client.kv.delete_range(delete(&c)).await.unwrap();
        }
    });
    let misdirected = varve_testkit::HttpRequest::get("/varve/load?member=1");
    let misdirected = misdirected.send((server.address, crate::harness::CLIENT_PORT));
    assert_eq!(misdirected.unwrap().status(), 421);
    let response = server.get("/varve/load").unwrap();
    let load: Value = serde_json::from_str(&response[response.find('{').unwrap()..]).unwrap();
    let cost = |prefix: String| {
        let mut prefixes = load["prefixes"].as_array().unwrap().iter();
        let entry = prefixes.find(|entry| entry["prefix"] == prefix).unwrap();
        entry["usage"]["cost"].as_u64().unwrap()
    };
    for name in KEYS {
        let [watched, ignored] = ["watched", "ignored"].map(|dir| cost(format!("/{dir}/{name}/")));
        assert!(watched > 10 * ignored, "{name}: {load}");
    }
}
