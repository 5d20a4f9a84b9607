//! Moves an application from `Db` to three embedded members with mTLS, as `docs/guide/src/db-to-cluster.md` describes:
//!
//! ```sh
//! varveutl certs create tls --member a=127.0.0.1 --member b=127.0.0.1 --member c=127.0.0.1
//! cargo run -p varve-server --example db_to_cluster -- tls
//! ```
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;
use std::time::Duration;

use varve_mvcc::Db;
use varve_server::Server;
use varve_server::client::Client;
use varve_server::client::proto::etcdserverpb::{LeaseTimeToLiveRequest, MemberListRequest};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const SESSION_TTL: Duration = Duration::from_hours(1);

/// The application while it runs on one machine.
fn before(path: &Path) -> Result<()> {
    let db = Db::open(path)?;
    db.put("color", "blue")?;
    db.put_with_ttl("session", "ada", SESSION_TTL)?;
    db.keyspace("users").put("ada", "admin")?;
    Ok(db.close()?)
}

/// The same data, as one member has it.
async fn after(client: Client) -> Result<()> {
    assert_eq!(client.get("color").await?.kvs[0].value, "green");

    let request = LeaseTimeToLiveRequest {
        id: client.get("session").await?.kvs[0].lease,
        keys: false,
    };
    let seconds = client.lease_time_to_live(request).await?.granted_ttl;
    assert!((1..=SESSION_TTL.as_secs()).contains(&seconds.try_into()?));

    // A keyspace is a key prefix, which any `Db` can compute.
    let users = client.in_namespace(Db::in_memory()?.keyspace("users").key(""));
    assert_eq!(users.get("ada").await?.kvs[0].value, "admin");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let certs = std::env::args_os().nth(1);
    let certs = certs.ok_or("usage: db_to_cluster CERTS_DIR")?;
    let dir = tempfile::tempdir()?;
    let db = dir.path().join("db");
    before(&db)?;

    // In production, each member runs on its own machine, and has a fixed port.
    let member = |name| {
        Server::builder()
            .name(name)
            .data_dir(dir.path().join(name))
            .certs_dir(&certs)
            .advertise_host("127.0.0.1:0")
    };
    let a = member("a").start_from_db(&db)?;
    a.ready().await?;
    // The client has `Db`'s conditional writes.
    let client = a.client();
    assert!(client.compare_and_swap("color", "blue", "green").await?);

    let url = a.client_url().to_string();
    let mut cluster = vec![a];
    for name in ["b", "c"] {
        let joined = member(name).join([&url]).start()?;
        // A new member is ready once it has caught up and votes.
        joined.ready().await?;
        cluster.push(joined);
    }
    let request = MemberListRequest { linearizable: true };
    let members = client.member_list(request).await?.members;
    assert_eq!(members.iter().filter(|m| !m.is_learner).count(), 3);

    for member in &cluster {
        after(member.client()).await?;
        println!("{} has the data", member.name());
    }
    for member in cluster {
        member.shutdown()?;
    }
    Ok(())
}
