//! Load for a server whose store is larger than its memory: objects like pods, read and written anywhere.
//!
//!     large fill PAIRS                    writes so many pairs
//!     large get|put PAIRS CLIENTS SECONDS reads or replaces any of them, and prints the rate
//!
//! `benches/large.sh` runs it on both engines.
#![expect(clippy::print_stdout, reason = "its output")]
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use tokio::task::JoinSet;
use varve_client::{Client, Config};

#[path = "../backends/pods.rs"]
mod pods;

const SERVER: &str = "http://127.0.0.1:2379";
/// Different objects. Blocks that are compressed together are much shorter.
const OBJECTS: usize = 40_000;
const CONNECTIONS: usize = 10;
const FILLING_CLIENTS: usize = 200;

#[derive(Clone, Copy)]
enum What {
    Fill,
    Get,
    Put,
}

fn key(pair: u64) -> String {
    format!("/registry/pods/{pair:08}")
}

fn object(objects: &[Bytes], pair: u64) -> Bytes {
    let at = usize::try_from(pair).unwrap_or(0) % objects.len();
    objects[at].clone()
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(|argument| &**argument).collect();
    let (what, pairs, clients, seconds) = match arguments[..] {
        ["fill", pairs] => (What::Fill, pairs, FILLING_CLIENTS, u64::from(u32::MAX)),
        ["get", pairs, clients, seconds] => (What::Get, pairs, clients.parse()?, seconds.parse()?),
        ["put", pairs, clients, seconds] => (What::Put, pairs, clients.parse()?, seconds.parse()?),
        _ => bail!("usage: large fill PAIRS | large get|put PAIRS CLIENTS SECONDS"),
    };
    let pairs: u64 = pairs.parse()?;
    let objects: Arc<[Bytes]> = (0..).take(OBJECTS).map(|n| pods::write(n).into()).collect();
    let connections = (0..CONNECTIONS).map(|_| Client::new(&Config::new([SERVER])));
    let connections: Vec<Client> = connections.collect::<Result<_, _>>()?;

    let next = Arc::new(AtomicU64::new(0));
    let began = Instant::now();
    let end = began + Duration::from_secs(seconds);
    let mut running = JoinSet::new();
    for client in 0..clients {
        let connection = connections[client % CONNECTIONS].clone();
        let (objects, next) = (Arc::clone(&objects), Arc::clone(&next));
        running.spawn(async move {
            let mut waits = Vec::new();
            while Instant::now() < end {
                let asked = Instant::now();
                match what {
                    What::Fill => {
                        let pair = next.fetch_add(1, Ordering::Relaxed);
                        if pair >= pairs {
                            break;
                        }
                        connection.put(key(pair), object(&objects, pair)).await?;
                    }
                    What::Get => {
                        let found = connection.get(key(fastrand::u64(..pairs))).await?;
                        ensure!(found.kvs.len() == 1, "a pair is missing");
                    }
                    What::Put => {
                        let value = object(&objects, fastrand::u64(..));
                        connection.put(key(fastrand::u64(..pairs)), value).await?;
                    }
                }
                waits.push(asked.elapsed());
            }
            anyhow::Ok(waits)
        });
    }
    let mut waits = Vec::new();
    while let Some(client) = running.join_next().await {
        waits.append(&mut client??);
    }
    waits.sort_unstable();
    let at = |percent: usize| waits.get(waits.len() * percent / 100);
    let (half, most) = at(50).zip(at(99)).context("nothing was done")?;
    let rate = waits.len() as u128 * 1000 / began.elapsed().as_millis().max(1);
    println!("{rate} ops/s; p50 {half:.1?}, p99 {most:.1?}");
    Ok(())
}
