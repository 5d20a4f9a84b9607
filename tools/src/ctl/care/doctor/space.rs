//! What takes the space: keys and values by the first parts of their names.
//!
//! All keys are read without their values, and of each group some values, from which the rest is estimated: a look at a
//! database of gigabytes costs megabytes.
use std::collections::HashMap;

use varve_client::proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use varve_client::proto::etcdserverpb::{request_op::Request, response_op::Response};
use varve_client::{Client, Error, range_prefix};
use varve_diagnosis::Finding;

use super::report::Report;
use crate::go_text::go_quoted;
use crate::table::human_bytes;

/// Keys that are read at once.
const PAGE: i64 = 10_000;
/// Values of each group that are read.
const SAMPLES: usize = 16;
/// Groups that are shown.
const SHOWN: usize = 5;

/// Keys that begin alike.
#[derive(Debug, Default)]
struct Group {
    keys: usize,
    key_bytes: usize,
    /// How often its keys were written since they were created.
    writes: i64,
    samples: Vec<Vec<u8>>,
    sampled_bytes: usize,
}

impl Group {
    /// Bytes of its newest keys and values.
    fn bytes(&self) -> usize {
        let sampled = self.samples.len().max(1);
        self.key_bytes + self.keys * self.sampled_bytes / sampled
    }
}

pub(super) async fn judge(client: &Client, limit: usize, report: &mut Report) {
    match groups(client, limit).await {
        Ok((groups, is_whole)) => show(groups, is_whole, report),
        Err(error) => {
            let found = Finding::note(
                format!("Failed to read keys: {error}"),
                "The space usage check was skipped.",
            );
            report.add(found.step("If authentication is enabled, use --user root."));
        }
    }
}

fn show(groups: HashMap<Vec<u8>, Group>, is_whole: bool, report: &mut Report) {
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(name, group)| (std::cmp::Reverse(group.bytes()), name.clone()));
    let total: usize = groups.iter().map(|(_, group)| group.keys).sum();
    let of = if is_whole { "full" } else { "partial" };
    report.good(format!(
        "Largest key prefixes ({of} scan, key count {total}):"
    ));
    for (name, group) in groups.iter().take(SHOWN) {
        let (keys, bytes) = (group.keys, human_bytes(group.bytes() as u64));
        let each = group.writes / i64::try_from(keys.max(1)).unwrap_or(1);
        let name = go_quoted(name);
        report.good(format!(
            "  {name}: {bytes}, key count {keys}, average version {each}"
        ));
    }
}

/// Groups of the first `limit` keys, and whether those are all.
async fn groups(client: &Client, limit: usize) -> Result<(HashMap<Vec<u8>, Group>, bool), Error> {
    let mut groups: HashMap<Vec<u8>, Group> = HashMap::new();
    let mut request = RangeRequest {
        limit: PAGE,
        keys_only: true,
        serializable: true,
        ..range_prefix("")
    };
    let mut read = 0;
    let is_whole = loop {
        let page = client.range(request.clone()).await?;
        for pair in &page.kvs {
            let group = groups.entry(beginning(&pair.key).to_vec()).or_default();
            group.keys += 1;
            group.key_bytes += pair.key.len();
            group.writes += pair.version;
            // Every key has the same chance to be among the samples.
            if group.samples.len() < SAMPLES {
                group.samples.push(pair.key.to_vec());
            } else {
                let place = fastrand::usize(..group.keys);
                if let Some(sample) = group.samples.get_mut(place) {
                    *sample = pair.key.to_vec();
                }
            }
        }
        read += page.kvs.len();
        match page.kvs.last() {
            Some(last) if page.more && read < limit => {
                request.key = [&last.key[..], b"\0"].concat().into();
            }
            _ => break !page.more,
        }
    };
    for group in groups.values_mut() {
        weigh(client, group).await?;
    }
    Ok((groups, is_whole))
}

/// Reads the values of the samples.
async fn weigh(client: &Client, group: &mut Group) -> Result<(), Error> {
    let reads = group.samples.iter().map(|key| RequestOp {
        request: Some(Request::RequestRange(RangeRequest {
            key: key.clone().into(),
            serializable: true,
            ..RangeRequest::default()
        })),
    });
    let request = TxnRequest {
        success: reads.collect(),
        ..TxnRequest::default()
    };
    for part in client.txn(request).await?.responses {
        if let Some(Response::ResponseRange(answer)) = part.response {
            let values = answer.kvs.iter().map(|pair| pair.value.len());
            group.sampled_bytes += values.sum::<usize>();
        }
    }
    Ok(())
}

/// What a key is grouped by: `jobs/` of `jobs/7`, `/registry/pods/` of `/registry/pods/default/web`.
fn beginning(key: &[u8]) -> &[u8] {
    let parts = if key.first() == Some(&b'/') { 3 } else { 1 };
    let slashes = key.iter().enumerate().filter(|(_, byte)| **byte == b'/');
    let end = slashes.map(|(at, _)| at + 1).take(parts).last();
    &key[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests;
