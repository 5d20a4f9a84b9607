//! What the stores of the tests hold: ordinary things, and those that were made to do harm.
use futures_util::{StreamExt as _, stream};
use varve_client::proto::authpb::{Permission, permission};
use varve_client::proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, LeaseGrantRequest, PutRequest, TxnRequest,
};
use varve_client::{Client, Operation as _, Watcher, delete, prefix_end, put, watch_prefix};

use crate::server::Server;

/// Pairs of one transaction.
const TOGETHER: usize = 100;

/// Markup that would set `hacked` if it were taken for markup.
pub(crate) const HOSTILE: [(&[u8], &[u8]); 5] = [
    (
        b"hostile/<script>hacked=1</script>",
        b"</pre><script>hacked=1</script>",
    ),
    (
        b"hostile/\"><img src=x onerror=hacked=1>",
        b"<img src=x onerror=hacked=1>",
    ),
    (
        b"hostile/\xff\x00\x1b[31m\n",
        b"\xff\xfe\x00\x1b]0;title\x07",
    ),
    (
        "hostile/\u{202e}gpj.exe".as_bytes(),
        "\u{202e}\u{200b}".as_bytes(),
    ),
    (
        b"hostile/{{7*7}}&amp;%2f+",
        b"{\"a\": \"</script>\", \"b\": \"\\u0000\"}",
    ),
];

/// Fills a store with `keys` pairs and a few of every kind.
pub(crate) async fn fill(client: &Client, keys: usize) {
    // First, so that its revisions are known.
    for replicas in 1..=12 {
        let value = format!("{{\"replicas\": {replicas}, \"name\": \"web\"}}");
        client.put("app/config.json", value).await.unwrap();
    }
    let all: Vec<usize> = (0..keys).collect();
    let writes = all.chunks(TOGETHER).map(|chunk| {
        let put = |n: &usize| {
            put(format!("data/{:03}/{n:07}", n % 500), format!("value {n}")).operation()
        };
        let request = TxnRequest {
            success: chunk.iter().map(put).collect(),
            ..TxnRequest::default()
        };
        client.txn(request)
    });
    let writes: Vec<_> = writes.collect();
    stream::iter(writes)
        .buffer_unordered(16)
        .for_each(async |written| drop(written.unwrap()))
        .await;
    for (key, value) in HOSTILE {
        client.put(key, value).await.unwrap();
    }
    client.put("big", vec![b'<'; 1_000_000]).await.unwrap();
    client.put("app/motd", "Hello\nWorld\n").await.unwrap();
    let pod = b"k8s\0\n\x09\n\x02v1\x12\x03Pod\x12\x0f\n\x0d\n\x05web-0\x1a\x04shop";
    client
        .put("registry/pods/shop/web-0", &pod[..])
        .await
        .unwrap();
    let lease = client
        .lease_grant(LeaseGrantRequest { ttl: 600, id: 0x7a })
        .await
        .unwrap();
    let request = PutRequest {
        lease: lease.id,
        ..put("app/lock", "host-1")
    };
    client.put_with(request).await.unwrap();
}

/// Makes the users root and alice, who may read what is below `app/`, and has the cluster ask for them. All passwords are `pw`.
pub(crate) async fn ask_for_users(client: &Client) {
    for user in ["root", "alice"] {
        let (name, password) = (user.to_owned(), "pw".to_owned());
        let request = AuthUserAddRequest {
            name: name.clone(),
            password,
            ..AuthUserAddRequest::default()
        };
        client.user_add(request).await.unwrap();
        client
            .role_add(AuthRoleAddRequest { name: name.clone() })
            .await
            .unwrap();
        let request = AuthUserGrantRoleRequest {
            user: name.clone(),
            role: name,
        };
        client.user_grant_role(request).await.unwrap();
    }
    let permission = Permission {
        perm_type: permission::Type::Read.into(),
        key: "app/".into(),
        range_end: prefix_end(b"app/"),
    };
    let request = AuthRoleGrantPermissionRequest {
        name: "alice".to_owned(),
        perm: Some(permission),
    };
    client.role_grant_permission(request).await.unwrap();
    client
        .auth_enable(AuthEnableRequest::default())
        .await
        .unwrap();
}

/// A user name that contains markup.
pub(crate) const CULPRIT: &str = "<img src=x onerror=hacked=1>mallory";
/// A directory whose name contains markup. The user alice may not read it.
pub(crate) const SECRETS: &str = "secrets/<img src=y onerror=hacked=1>/";
/// Each view of the incident, with the text that root must find in it.
pub(crate) const INCIDENT_VIEWS: [(&str, &str, &[&str]); 7] = [
    // First, because later requests displace the incident from the slow log.
    (
        "slow",
        "requests",
        &[
            CULPRIT,
            "secrets/<img src=y",
            "Queue",
            "Raft",
            "Fsync",
            "Apply",
            "Members included",
        ],
    ),
    ("load", "load", &[CULPRIT, SECRETS, "Members included"]),
    (
        "watchers",
        "watchers",
        &[CULPRIT, SECRETS, "Members included"],
    ),
    (
        "space",
        "space?prefix=secrets/",
        &[SECRETS, "History", "Growth", "connected member"],
    ),
    (
        "history",
        "key?key=secrets/%3Cimg%20src=y%20onerror=hacked=1%3E/kept",
        &[CULPRIT, "Put by", " UTC"],
    ),
    (
        "deleted",
        "key?key=app/gone",
        &[
            CULPRIT,
            "DeleteRange by",
            " UTC",
            "was deleted",
            "last words",
        ],
    ),
    (
        "undo",
        "undo?prefix=secrets/&revision=1&delete_new=on",
        &[SECRETS, "Apply this preview"],
    ),
];

/// Has [`CULPRIT`] write and watch [`SECRETS`] and delete `app/gone`. Requires [`ask_for_users`].
pub(crate) async fn stage_incident(server: &Server) -> Watcher {
    let root = server.client_as("root");
    let request = AuthUserAddRequest {
        name: CULPRIT.to_owned(),
        password: "pw".to_owned(),
        ..AuthUserAddRequest::default()
    };
    root.user_add(request).await.unwrap();
    let request = AuthUserGrantRoleRequest {
        user: CULPRIT.to_owned(),
        role: "root".to_owned(),
    };
    root.user_grant_role(request).await.unwrap();
    root.put("app/gone", "last words").await.unwrap();
    let culprit = server.client_as(CULPRIT);
    culprit.delete_range(delete("app/gone")).await.unwrap();
    culprit
        .put(format!("{SECRETS}large"), vec![b'x'; 100_000])
        .await
        .unwrap();
    culprit
        .put(format!("{SECRETS}kept"), "<img src=z onerror=hacked=1>")
        .await
        .unwrap();
    culprit.watch(watch_prefix(SECRETS)).await.unwrap()
}
