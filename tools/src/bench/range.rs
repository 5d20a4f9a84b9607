//! `varve-bench range`.

use bytes::Bytes;
use varve_client::proto::etcdserverpb::{RangeRequest, RangeStreamResponse};
use varve_client::proto::prost::Message as _;
use varve_client::{Client, Error, Method, prefix_end};

use super::args::{Consistency, Global, RangeArgs};
use super::connect::{connect_all, per_client};
use super::keys::{KeySpace, Random};
use super::load::{Load, Operation};
use super::measure;
use super::report::Report;

/// Keys of a page with `--paginate`: what the Kubernetes watch cache asks for, and etcd's
/// benchmark with it.
const PAGE_KEYS: i64 = 10_000;
const STREAM: Method = Method::repeatable("/etcdserverpb.KV/RangeStream");

struct Range {
    client: Client,
    request: RangeRequest,
    how: How,
}

enum How {
    Unary,
    Stream,
    Pages,
    /// One random key per request.
    Keys(KeySpace, Random),
}

impl Operation for Range {
    async fn call(&mut self, _number: u64) -> Result<(), Error> {
        let mut request = self.request.clone();
        match &mut self.how {
            How::Pages => return pages(&self.client, request).await,
            How::Stream => {
                let request = request.encode_to_vec();
                let mut answers = self
                    .client
                    .call_for_many::<RangeStreamResponse>(STREAM, &request)
                    .await?;
                while answers.next().await?.is_some() {}
                return Ok(());
            }
            How::Keys(keys, random) => request.key = keys.random_key(random),
            How::Unary => {}
        }
        self.client.range(request).await?;
        Ok(())
    }
}

/// Reads the range page by page, all at the revision of the first.
async fn pages(client: &Client, mut request: RangeRequest) -> Result<(), Error> {
    request.limit = PAGE_KEYS;
    loop {
        let page = client.range(request.clone()).await?;
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return Ok(());
        };
        request.key = [&last.key[..], &[0]].concat().into();
        if request.revision == 0 {
            request.revision = page.header.unwrap_or_default().revision;
        }
    }
}

pub(super) async fn run(global: &Global, args: &RangeArgs) -> anyhow::Result<Vec<Report>> {
    let keys = match args.key_space_size {
        0 => None,
        size => Some(KeySpace::new("", args.key_size, size)?),
    };
    let request = request(args);
    let load = Load::new(global, args.total, args.rate)?;
    let connections = connect_all(global).await?;
    let mut random = Random::new(global.seed);
    let mut clients = per_client(global.clients, &connections, |client, _| Range {
        client,
        request: request.clone(),
        how: match (args.stream, args.paginate) {
            (true, _) => How::Stream,
            (_, true) => How::Pages,
            _ => How::Unary,
        },
    });
    if let Some(keys) = keys {
        for client in &mut clients {
            client.how = How::Keys(keys.clone(), random.fork());
        }
    }
    let name = match args.consistency {
        Consistency::Linearizable => "range-linearizable",
        Consistency::Serializable => "range-serializable",
    };
    Ok(vec![measure(name, global, load, clients).await?])
}

fn request(args: &RangeArgs) -> RangeRequest {
    let mut key = Bytes::copy_from_slice(args.key.as_deref().unwrap_or_default().as_bytes());
    let mut range_end = Bytes::copy_from_slice(args.end.as_deref().unwrap_or_default().as_bytes());
    if args.prefix {
        range_end = prefix_end(&key);
        if key.is_empty() {
            key = Bytes::from_static(&[0]);
        }
    }
    RangeRequest {
        key,
        range_end,
        limit: args.limit,
        serializable: args.consistency == Consistency::Serializable,
        keys_only: args.keys_only,
        count_only: args.count_only,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
