//! The views that use a member's reports, the history of deleted keys, and the charts' history.
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::watch;
use varve_client::delete;
use varve_client::proto::etcdserverpb::CompactionRequest;
use varve_console::{Console, Options, Source, Told, serve};
use varve_survey::Reply;

use crate::data::{INCIDENT_VIEWS, ask_for_users, stage_incident};
use crate::server::Server;
use crate::visitor::{Page, Visitor};

#[tokio::test]
async fn root_finds_the_culprit_and_other_users_do_not() {
    let server = Server::start_audited().await;
    ask_for_users(&server.client()).await;
    let _watcher = stage_incident(&server).await;
    let mut root = Visitor::signed_in(&server.address, "root").await;
    for (_, link, expected) in INCIDENT_VIEWS {
        let is_ready = |page: &Page| expected.iter().all(|text| page.has(text));
        assert_eq!(root.until(link, is_ready).await.status, 200, "{link}");
    }

    let mut alice = Visitor::signed_in(&server.address, "alice").await;
    let mut anonymous = Visitor::new(&server.address);
    let mut expired = Visitor::new(&server.address);
    expired.cookie = format!("{}!expired.1", root.cookie.split_once('!').unwrap().0);
    for (name, link, _) in INCIDENT_VIEWS {
        let page = alice.get(link).await;
        let is_allowed = matches!(name, "slow" | "deleted");
        assert_eq!(page.status, if is_allowed { 200 } else { 403 }, "{page:?}");
        assert!(!page.has("mallory") && !page.has("onerror"), "{page:?}");
        for visitor in [&mut anonymous, &mut expired] {
            let page = visitor.get(link).await;
            assert!(page.location.starts_with("sign-in?next="), "{page:?}");
        }
    }
    assert!(alice.get("requests").await.has("requires the root role"));
    assert!(
        alice
            .get("space?prefix=app/")
            .await
            .has("Sizes are estimated")
    );
    let deleted = alice
        .until("key?key=app/gone", |page| page.has(" UTC"))
        .await;
    assert!(!deleted.has("mallory"), "{deleted:?}");
}

/// A client certificate, like a token in the console's own client, prevents the redirect to the sign-in page.
#[tokio::test]
async fn a_visitor_with_an_implicit_identity_can_sign_in() {
    let server = Server::start().await;
    ask_for_users(&server.client()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (_keep, stop) = watch::channel(false);
    let console = Console::new(Options {
        client: server.client_as("alice"),
        source: Arc::new(Basic),
        may_write: false,
        hosts: Vec::new(),
        stop,
    });
    let _serving = tokio::spawn(serve(console.unwrap(), listener));

    let mut alice = Visitor::new(&address);
    for (link, status, offers) in [("watch", 200, 1), ("keys", 403, 2)] {
        let page = alice.get(link).await;
        let offer = format!("href=\"sign-in?next={link}\"");
        let found = (page.status, page.html.matches(&offer).count());
        assert_eq!(found, (status, offers), "{page:?}");
    }
    let page = Visitor::signed_in(&address, "root").await.get("keys").await;
    assert!(page.status == 200 && !page.has("sign-in"), "{page:?}");
}

#[tokio::test]
async fn the_history_of_a_deleted_key_ends_after_any_compaction() {
    let server = Server::start().await;
    let (client, mut visitor) = (server.client(), Visitor::new(&server.address));
    assert_eq!(visitor.get("key?key=a").await.status, 404, "empty store");
    client.put("a", "first value").await.unwrap();
    client.put("live", "1").await.unwrap();
    client.delete_range(delete("a")).await.unwrap();
    client.put("z", "1").await.unwrap();
    let compact = async |revision| {
        let request = CompactionRequest {
            revision,
            physical: true,
        };
        client.compact(request).await.unwrap();
    };

    compact(3).await;
    let page = visitor.get("key?key=a").await;
    assert!(
        page.has("deleted at revision 4") && page.has("first value"),
        "{page:?}"
    );
    assert!(page.has("Undo deletion"), "{page:?}");

    compact(4).await;
    let page = visitor.get("key?key=a").await;
    assert!(
        page.has("deleted at revision 4") && page.has("have been compacted"),
        "{page:?}"
    );
    assert!(!page.has("Undo deletion"), "{page:?}");

    compact(5).await;
    let page = visitor.get("key?key=a").await;
    assert!(
        page.status == 404 && page.has("has been compacted"),
        "{page:?}"
    );
    assert!(
        visitor
            .get("key?key=live")
            .await
            .has("created at this revision")
    );

    // Revisions 6 to 9. Each incarnation of the key has its own deletion.
    for value in ["second value", "third value"] {
        client.put("a", value).await.unwrap();
        client.delete_range(delete("a")).await.unwrap();
    }
    let page = visitor.get("key?key=a").await;
    assert!(
        page.has("deleted at revision 9") && page.has("revision=7\">Look for"),
        "{page:?}"
    );
    let page = visitor.get("key?key=a&revision=7").await;
    assert!(
        page.has("deleted at revision 7") && page.has("second value"),
        "{page:?}"
    );
}

/// A source that implements only the required methods.
struct Basic;

impl Source for Basic {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        Box::pin(async { Ok("etcd_debugging_mvcc_keys_total 7\n".to_owned()) })
    }

    fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> Told<'a, Option<Reply>> {
        Box::pin(async { None })
    }
}

/// A source that gives the same response for every report.
struct Fixed(Result<String, (u16, String)>);

impl Source for Fixed {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        Box::pin(async { Ok(String::new()) })
    }

    fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> Told<'a, Option<Reply>> {
        Box::pin(async { None })
    }

    fn report<'a>(
        &'a self,
        _: &'a str,
        _: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async { self.0.clone() })
    }
}

fn console(server: &Server, source: impl Source, stop: &watch::Sender<bool>) -> Console {
    let options = Options {
        client: server.client(),
        source: Arc::new(source),
        may_write: false,
        hosts: Vec::new(),
        stop: stop.subscribe(),
    };
    Console::new(options).unwrap()
}

async fn visit(console: Console) -> Visitor {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(tokio::spawn(serve(console, listener)));
    Visitor::new(&address)
}

#[tokio::test]
async fn pages_fall_back_or_name_the_cause_without_a_report() {
    let (server, stop) = (Server::start().await, watch::Sender::new(false));
    server.client().put("app/a", "1").await.unwrap();
    let mut basic = visit(console(&server, Basic, &stop)).await;
    for (link, status, text) in [
        ("load", 404, "does not provide /varve/load"),
        ("watchers", 404, "does not provide /varve/watchers"),
        ("space", 200, "Sizes are estimated"),
        ("requests", 200, "Slow requests are not available"),
        ("key?key=app/a", 200, "Revision 2"),
        (
            "undo?key=app/a&revision=1&delete_new=on",
            200,
            "This console is read-only",
        ),
    ] {
        let page = basic.get(link).await;
        assert!(page.status == status && page.has(text), "{page:?}");
    }
    for (response, cause) in [
        (Err((503, "<img>busy".to_owned())), "<img>busy"),
        (Ok("<html>".to_owned()), "expected value"),
    ] {
        let mut failing = visit(console(&server, Fixed(response), &stop)).await;
        for (link, status) in [
            ("load", 503),
            ("space", 200),
            ("requests", 200),
            ("key?key=app/a", 200),
        ] {
            let page = failing.get(link).await;
            assert!(page.status == status && page.has(cause), "{page:?}");
        }
    }
    let mut expired = visit(console(&server, Fixed(Err((401, String::new()))), &stop)).await;
    assert_eq!(expired.get("space").await.location, "sign-in?next=space");
}

#[tokio::test]
async fn watchers_show_their_range_and_lag() {
    let (server, stop) = (Server::start().await, watch::Sender::new(false));
    let report = serde_json::json!({ "total": 300, "watchers": [
        { "key": "a\\xff", "range_end": "c", "lag_revisions": 12_345, "lag_ms": 7_000, "queued_bytes": 2_048 },
        { "key": "\\x00", "range_end": "\\x00" },
    ]});
    let source = Fixed(Ok(report.to_string()));
    let page = visit(console(&server, source, &stop))
        .await
        .get("watchers")
        .await;
    for text in [
        "a<i>\\xff</i>",
        "up to",
        "12,345",
        ">7 s<",
        "2.0 KiB",
        "all keys<",
        "Only the first 2",
    ] {
        assert!(page.has(text), "{text}: {page:?}");
    }
}

#[tokio::test]
async fn charts_have_samples_from_before_the_first_visit() {
    let (server, stop) = (Server::start().await, watch::Sender::new(false));
    let samples = |page: &Page| serde_json::from_str::<Vec<serde_json::Value>>(&page.html).unwrap();
    // A request records nothing, so every sample but the last comes from the recorder.
    let standalone = visit(console(&server, Basic, &stop)).await;
    for mut visitor in [Visitor::new(&server.address), standalone] {
        let page = visitor.until("pulse", |page| samples(page).len() > 1).await;
        assert!(samples(&page)[0]["keys"].is_number(), "{page:?}");
    }
    let recorder = tokio::spawn(console(&server, Basic, &stop).record());
    stop.send(true).unwrap();
    recorder.await.unwrap();
}

#[tokio::test]
async fn the_load_page_lists_only_the_most_expensive_connections() {
    let (server, (stop, _)) = (Server::start().await, watch::channel(false));
    let client = |n| format!(r#"{{"user": "user-{n}.", "usage": {{"cost": {n}}}}}"#);
    let clients: Vec<_> = (1..=100).map(client).collect();
    let report = Fixed(Ok(format!(r#"{{"clients": [{}]}}"#, clients.join(","))));
    let page = visit(console(&server, report, &stop))
        .await
        .get("load")
        .await;
    assert!(page.has("user-81.") && !page.has("user-80."), "{page:?}");
    assert!(page.has("Only the 20 most expensive"), "{page:?}");
}
