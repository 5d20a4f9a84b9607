//! The undo view.
use varve_client::proto::etcdserverpb::CompactionRequest;
use varve_client::{delete, delete_prefix};

use crate::data::{HOSTILE, ask_for_users};
use crate::server::Server;
use crate::visitor::Visitor;

#[tokio::test]
async fn undo_applies_only_what_was_previewed() {
    let server = Server::start().await;
    let (client, mut visitor) = (server.client(), Visitor::new(&server.address));
    // Revisions 2 to 6.
    for (key, value) in HOSTILE {
        client.put(key, value).await.unwrap();
    }
    client
        .delete_range(delete_prefix("hostile/"))
        .await
        .unwrap();
    let stored = async |index: usize| {
        let mut kvs = client.get(HOSTILE[index].0).await.unwrap().kvs;
        kvs.pop().map(|kv| kv.value.to_vec())
    };

    // A key that is not valid UTF-8 survives the form.
    let preview = visitor
        .get("undo?key=hostile/%ff%00%1b%5b31m%0a&revision=6")
        .await;
    let form = preview.hidden_fields();
    let forged = visitor.post("undo", &form.replace("seal=", "seal=0")).await;
    assert_eq!((forged.status, stored(2).await), (403, None));
    assert!(visitor.post("undo", &form).await.has("Undo complete"));
    assert_eq!(stored(2).await.unwrap(), HOSTILE[2].1);
    assert_eq!(stored(0).await, None);

    // A write after the preview wins, even with "overwrite".
    let link = "undo?prefix=hostile/&revision=6&overwrite=on";
    let form = visitor.get(link).await.hidden_fields();
    client.put(HOSTILE[0].0, "newer").await.unwrap();
    for _ in 0..2 {
        let page = visitor.post("undo", &form).await;
        assert!(
            page.has("finished with conflicts") && page.has("changed after the preview"),
            "{page:?}"
        );
        assert_eq!(stored(0).await.unwrap(), b"newer");
    }
    for (index, (_, value)) in HOSTILE.iter().enumerate().skip(1) {
        assert_eq!(stored(index).await.unwrap(), *value);
    }

    let page = visitor.get("undo?prefix=hostile/&revision=6").await;
    assert!(
        page.has("has a newer value") && !page.has("Apply this preview"),
        "{page:?}"
    );
    let form = visitor.get(link).await.hidden_fields();
    assert!(visitor.post("undo", &form).await.has("Undo complete"));
    assert_eq!(stored(0).await.unwrap(), HOSTILE[0].1);
}

#[tokio::test]
async fn undo_rejects_bad_input_and_users_without_write_permission() {
    let server = Server::start().await;
    let (client, mut visitor) = (server.client(), Visitor::new(&server.address));
    client.put("app/a", "1").await.unwrap();
    client.delete_range(delete("app/a")).await.unwrap();
    let request = CompactionRequest {
        revision: 2,
        physical: true,
    };
    client.compact(request).await.unwrap();
    for (query, cause) in [
        ("name=&scope=key&revision=2", "must not be empty"),
        ("key=app/a&revision=%3Cimg%3E", "Invalid revision"),
        ("key=app/a&revision=1", "has been compacted"),
        ("key=app/a&revision=1,000", "revision 1000 does not exist"),
        ("key=app/a&revision=3&until=2", "must not be older"),
    ] {
        let page = visitor.get(&format!("undo?{query}")).await;
        assert!(page.status == 400 && page.has(cause), "{page:?}");
        assert!(!page.has("Apply this preview"), "{page:?}");
    }

    ask_for_users(&client).await;
    let mut alice = Visitor::signed_in(&server.address, "alice").await;
    let form = alice.get("undo?key=app/a&revision=2").await.hidden_fields();
    let page = alice.post("undo", &form).await;
    assert!(
        page.status == 403 && page.has("Undo incomplete"),
        "{page:?}"
    );
    assert!(
        server
            .client_as("root")
            .get("app/a")
            .await
            .unwrap()
            .kvs
            .is_empty()
    );
}
