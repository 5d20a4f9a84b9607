//! A member on redb in one cluster with a btree and an LSM member: `cargo run -p varve-server --example redb_cluster`.
//!
//! The redb member first receives a snapshot from the btree member, and then sends one to each of the others.
use std::time::Duration;

use varve_server::client::proto::etcdserverpb::{HashKvRequest, MoveLeaderRequest, StatusRequest};
use varve_server::{EngineKind, Server};

#[path = "../../backend/examples/redb_engine/engine.rs"]
mod engine;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const PAUSE: Duration = Duration::from_millis(50);

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[tokio::main]
async fn main() -> Result<()> {
    // With such a short log, a member that misses a few writes needs a snapshot.
    let member = Server::builder()
        .temporary()
        .flag("snapshot-count", 10)
        .flag("snapshot-catchup-entries", 1);
    let mut cluster = Server::start_cluster([
        member.clone().name("redb").custom_engine("redb", |dir| {
            engine::RedbEngine::open(dir.join("data.redb"))
        }),
        member.clone().name("btree").engine(EngineKind::Btree),
        member.name("lsm").engine(EngineKind::Lsm),
    ])?;
    for member in &cluster {
        member.ready().await?;
    }

    for (sender, receiver) in [(1, 0), (0, 1), (0, 2)] {
        elect(&cluster, sender).await?;
        let client = cluster[sender].client();
        let restart = cluster[receiver].to_builder();
        cluster.remove(receiver).shutdown()?;
        for n in 0..300 {
            client.put(format!("round-{receiver}/{n}"), "value").await?;
        }
        cluster.insert(receiver, restart.start()?);
        cluster[receiver].ready().await?;
        println!(
            "{} caught up with {}",
            cluster[receiver].name(),
            cluster[sender].name()
        );
    }

    for member in &cluster {
        // A linearizable read waits until the member has applied every write.
        member.client().get("any").await?;
        let response = member.client().hash_kv(HashKvRequest::default()).await?;
        println!("{}: hash {}", member.name(), response.hash);
    }
    Ok(())
}

/// Transfers the leadership to `cluster[leader]`.
async fn elect(cluster: &[Server], leader: usize) -> Result<()> {
    let target_id = cluster[leader].member_id();
    while cluster[leader]
        .client()
        .status(StatusRequest {})
        .await?
        .leader
        != target_id
    {
        for member in cluster {
            // Only the current leader accepts this.
            drop(
                member
                    .client()
                    .move_leader(MoveLeaderRequest { target_id })
                    .await,
            );
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
