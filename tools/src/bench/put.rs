//! `varve-bench put`.

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use varve_client::proto::etcdserverpb::{CompactionRequest, HashKvRequest, StatusRequest};
use varve_client::{Client, Code, Error};

use super::args::{Global, PutArgs};
use super::connect::{connect_all, per_client};
use super::keys::{KeySpace, Random};
use super::load::{Load, Operation};
use super::measure;
use super::report::{HashKv, Report};

struct Put {
    client: Client,
    keys: KeySpace,
    /// `None`: sequential keys.
    random: Option<Random>,
    value: Bytes,
}

impl Operation for Put {
    async fn call(&mut self, number: u64) -> Result<(), Error> {
        let key = match &mut self.random {
            Some(random) => self.keys.random_key(random),
            None => self.keys.key(number),
        };
        self.client.put(key, self.value.clone()).await?;
        Ok(())
    }
}

pub(super) async fn run(global: &Global, args: &PutArgs) -> anyhow::Result<Vec<Report>> {
    let keys = KeySpace::new(&args.prefix, args.key_size, args.key_space_size)?;
    let mut random = Random::new(global.seed);
    let value = random.bytes(args.val_size);
    let load = Load::new(global, args.total, args.rate)?;
    let connections = connect_all(global).await?;
    let mut clients = per_client(global.clients, &connections, |client, _| Put {
        client,
        keys: keys.clone(),
        random: None,
        value: value.clone(),
    });
    if !args.sequential_keys {
        for client in &mut clients {
            client.random = Some(random.fork());
        }
    }
    let first = connections.first().context("no connection")?.clone();
    let compactor = (!args.compact_interval.is_zero()).then(|| {
        tokio::spawn(compact_now_and_then(
            first.clone(),
            args.compact_interval,
            args.compact_index_delta,
        ))
    });
    let mut report = measure("put", global, load, clients).await?;
    if let Some(compactor) = compactor {
        // Still at it: fine. Ended: only an error ends it, and the run is not what was asked for.
        if compactor.is_finished() {
            compactor
                .await
                .context("the compactor panicked")?
                .context("compacting")?;
        } else {
            compactor.abort();
        }
    }
    if args.check_hashkv {
        report.hash_kv = Some(
            hash_kv(first, global)
                .await
                .context("failed to get HashKV")?,
        );
    }
    Ok(vec![report])
}

/// Compacts `delta` revisions behind the newest, every `interval`. Ends with the first error.
async fn compact_now_and_then(client: Client, interval: Duration, delta: i64) -> Result<(), Error> {
    loop {
        tokio::time::sleep(interval).await;
        let header = client.get("foo").await?.header.unwrap_or_default();
        let request = CompactionRequest {
            revision: (header.revision - delta).max(0),
            physical: false,
        };
        match client.compact(request).await {
            Ok(_) => {}
            // Nothing new since the last time.
            Err(error) if error.code() == Some(Code::OutOfRange) => {}
            Err(error) => return Err(error),
        }
    }
}

async fn hash_kv(client: Client, global: &Global) -> anyhow::Result<HashKv> {
    let started = std::time::Instant::now();
    let hash = client.hash_kv(HashKvRequest { revision: 0 }).await?;
    let status = client.status(StatusRequest {}).await?;
    Ok(HashKv {
        hash: hash.hash,
        revision: hash.header.unwrap_or_default().revision,
        endpoint: global.endpoints.first().cloned().unwrap_or_default(),
        took: started.elapsed(),
        db_size_bytes: status.db_size,
    })
}
