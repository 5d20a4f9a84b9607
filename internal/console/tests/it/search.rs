//! The search for keys by substring.
use varve_client::proto::authpb::Permission;
use varve_client::proto::etcdserverpb::{AuthRoleGrantPermissionRequest, TxnRequest};
use varve_client::{Operation as _, put};

use crate::data::{ask_for_users, fill};
use crate::server::Server;
use crate::visitor::{Page, Visitor};

const NOT_FOUND: &str = "contains this text";
const STOPPED: &str = "were not searched";

/// Follows a search to its end. Returns the number of pages, and the keys as they appear in links.
async fn search(visitor: &mut Visitor, link: &str) -> (usize, Vec<String>) {
    let (mut page, mut pages, mut keys) = (visitor.get(link).await, 1, Vec::new());
    loop {
        assert_eq!(page.status, 200, "{page:?}");
        let links = page.html.split("href=\"key?key=").skip(1);
        keys.extend(links.map(|rest| rest.split_once('"').unwrap().0.to_owned()));
        let next = next_link(&page);
        assert_eq!(page.has(STOPPED), next.is_some(), "{page:?}");
        let is_absent = next.is_none() && pages == 1 && keys.is_empty();
        assert_eq!(page.has(NOT_FOUND), is_absent, "{page:?}");
        let Some(next) = next else {
            return (pages, keys);
        };
        page = visitor.get(&next).await;
        pages += 1;
    }
}

fn next_link(page: &Page) -> Option<String> {
    let (before, _) = page.html.split_once("\" rel=\"next\"")?;
    Some(before.rsplit_once('"')?.1.replace("&#38;", "&"))
}

#[tokio::test]
async fn matches_are_paged_without_gaps_or_repeats() {
    let server = Server::start().await;
    fill(&server.client(), 2_000).await;
    let mut visitor = Visitor::new(&server.address);
    let (pages, keys) = search(&mut visitor, "keys?contains=/0001").await;
    let mut expected: Vec<_> = (1_000..2_000)
        .map(|n| format!("data/{:03}/{n:07}", n % 500))
        .collect();
    expected.sort();
    assert!(pages >= 10, "{pages}");
    assert_eq!(keys, expected);

    for (query, expected) in [
        ("contains=motd", &["app/motd"][..]),
        ("contains=MOTD", &[]),
        ("contains=Hello", &[]),
        ("contains=motd&prefix=hostile/", &[]),
        ("contains=%FF%00", &["hostile/%FF%00%1B%5B31m%0A"]),
        ("contains=%22%3E%3Cimg%20none", &[]),
    ] {
        let (_, keys) = search(&mut visitor, &format!("keys?{query}")).await;
        assert_eq!(keys, expected, "{query}");
    }
    let long = format!("keys?contains={}", "x".repeat(257));
    assert_eq!(visitor.get(&long).await.status, 400);

    // The form keeps a prefix that is not text.
    let form = visitor.get("keys?prefix=hostile/%FF").await.hidden_fields();
    let found = visitor.get(&format!("find?{form}&contains=31m")).await;
    assert_eq!(found.location, "keys?prefix=hostile/%FF&contains=31m");
}

#[tokio::test]
async fn a_search_stops_at_its_bounds_and_continues() {
    let server = Server::start().await;
    let client = server.client();
    for batch in 0..501 {
        let puts = (0..100).map(|n| put(format!("many/{batch:03}/{n}"), "").operation());
        let request = TxnRequest {
            success: puts.collect(),
            ..TxnRequest::default()
        };
        client.txn(request).await.unwrap();
    }
    for n in 0..18 {
        let key = format!("long/{n:02}/{}", "x".repeat(1 << 20));
        client.put(key, "").await.unwrap();
    }
    let mut visitor = Visitor::new(&server.address);
    for prefix in ["many/", "long/"] {
        let key = format!("{prefix}needle");
        client.put(key.clone(), "").await.unwrap();
        let link = format!("keys?prefix={prefix}&contains=needle");
        let (pages, keys) = search(&mut visitor, &link).await;
        assert!(pages > 1, "{prefix}");
        assert_eq!(keys, [key]);
    }
}

#[tokio::test]
async fn a_user_searches_only_readable_ranges() {
    let server = Server::start().await;
    fill(&server.client(), 0).await;
    server.client().put("secret/motd", "").await.unwrap();
    ask_for_users(&server.client()).await;
    let request = AuthRoleGrantPermissionRequest {
        name: "alice".to_owned(),
        perm: Some(Permission {
            key: "m0".into(),
            range_end: "m9".into(),
            ..Permission::default()
        }),
    };
    let root = server.client_as("root");
    root.role_grant_permission(request).await.unwrap();
    let anonymous = Visitor::new(&server.address)
        .get("keys?contains=motd")
        .await;
    assert!(anonymous.location.starts_with("sign-in"), "{anonymous:?}");

    let mut alice = Visitor::signed_in(&server.address, "alice").await;
    let readable = "keys?prefix=app/&contains=motd";
    let page = alice.get("keys?contains=motd").await;
    assert!(page.has("did not run") && page.has(readable), "{page:?}");
    assert!(!page.has("secret") && !page.has(NOT_FOUND), "{page:?}");
    // A search of the prefix m0 would miss most of that range.
    assert!(page.has("m0 .. m9") && !page.has("prefix=m0"), "{page:?}");
    assert_eq!(search(&mut alice, readable).await.1, ["app/motd"]);
}
