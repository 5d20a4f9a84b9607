//! Space usage by prefix.
//!
//! A Varve member reports it exactly, including history. For etcd, this module reads all keys without their values and
//! estimates each group's live size from a sample of values.
use std::collections::HashMap;

use varve_client::proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use varve_client::proto::etcdserverpb::{request_op::Request, response_op::Response};
use varve_client::{Client, Error, RangeReader, range_prefix};
use varve_diagnosis::Finding;
use varve_diagnosis::prefixes::{self, group_of, merge_small};
use varve_diagnosis::remedy::Remedy;
use varve_diagnosis::reports::{Space, key_bytes};
use varve_diagnosis::units::{size, size_per_second};
use varve_survey::{Route, Seen, Transport as _};

use crate::ctl::http::Http;
use crate::go_text::go_quoted;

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
    /// The keys with the lowest random ranks, so that every key has the same chance.
    samples: Vec<(u32, Vec<u8>)>,
    sampled_bytes: usize,
}

impl Group {
    /// Bytes of its newest keys and values.
    fn bytes(&self) -> usize {
        let sampled = self.samples.len().max(1);
        self.key_bytes + self.keys * self.sampled_bytes / sampled
    }
}

impl prefixes::Group for Group {
    fn weights(&self) -> [u64; 2] {
        [self.keys as u64, self.writes.unsigned_abs()]
    }

    fn absorb(&mut self, other: Self) {
        self.keys += other.keys;
        self.key_bytes += other.key_bytes;
        self.writes += other.writes;
        self.samples.extend(other.samples);
        self.samples.sort_unstable();
        self.samples.truncate(SAMPLES);
    }
}

/// Returns the findings, and the server's report if a member provides one. `limit` applies to the estimate.
pub(super) async fn check(
    endpoints: &[Route],
    client: &Client,
    http: &Http,
    seen: &[Seen],
    limit: usize,
) -> (Option<Space>, Vec<Finding>) {
    let mut findings = Vec::new();
    for route in routes(endpoints, seen) {
        let reply = http.report(route, "/varve/space").await;
        match reply.and_then(|reply| reply.json::<Space>()) {
            Ok(space) => {
                let findings = describe_report(&space);
                return (Some(space), findings);
            }
            // etcd. Another member may run Varve.
            Err((Some(404), _)) => {}
            Err((_, why)) => {
                let note = Finding::note(
                    format!("Failed to get the space report from {}", route.url()),
                    format!("History and growth were not checked: {why}."),
                );
                findings.push(note.step(Remedy::ShowSpace.for_cluster()));
                break;
            }
        }
    }
    match groups(client, limit).await {
        Ok((groups, is_whole)) => findings.extend(describe_estimate(groups, is_whole)),
        Err(error) => {
            let note = Finding::note(
                format!("Failed to read keys: {error}"),
                "The space usage check was skipped.",
            );
            findings.push(note.step("If authentication is enabled, use --user root."));
        }
    }
    (None, findings)
}

/// The reachable members, most up to date first, or else the endpoints.
fn routes<'a>(endpoints: &'a [Route], seen: &'a [Seen]) -> Vec<&'a Route> {
    let reachable = seen.iter().filter_map(|it| {
        Some((
            it.status.as_ref().ok()?.raft_applied_index,
            it.route.as_ref()?,
        ))
    });
    let mut reachable: Vec<_> = reachable.collect();
    if reachable.is_empty() {
        return endpoints.iter().collect();
    }
    reachable.sort_by_key(|(applied, _)| std::cmp::Reverse(*applied));
    reachable.into_iter().map(|(_, route)| route).collect()
}

fn describe_report(space: &Space) -> Vec<Finding> {
    let scan = if space.approximate {
        "lower bounds"
    } else {
        "full scan"
    };
    let heading = format!(
        "Largest key prefixes ({scan}, key count {}):",
        space.total.keys
    );
    let rows = space.prefixes.iter().take(SHOWN).map(|entry| {
        format!(
            "  {}: {} live, {} history, key count {}, growth {}",
            prefix_name(&key_bytes(&entry.prefix)),
            size(entry.live_bytes),
            size(entry.history_bytes),
            entry.keys,
            size_per_second(entry.growth_bytes_per_second),
        )
    });
    section(heading, rows)
}

fn describe_estimate(groups: HashMap<Vec<u8>, Group>, is_whole: bool) -> Vec<Finding> {
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(name, group)| (std::cmp::Reverse(group.bytes()), name.clone()));
    let total: usize = groups.iter().map(|(_, group)| group.keys).sum();
    let of = if is_whole { "full" } else { "partial" };
    let heading =
        format!("Largest key prefixes (estimated without history, {of} scan, key count {total}):");
    let rows = groups.iter().take(SHOWN).map(|(name, group)| {
        let (keys, bytes) = (group.keys, size(group.bytes() as u64));
        let each = group.writes / i64::try_from(keys.max(1)).unwrap_or(1);
        let name = prefix_name(name);
        format!("  {name}: {bytes}, key count {keys}, average version {each}")
    });
    section(heading, rows)
}

/// The rows under their heading, or nothing if there are none.
fn section(heading: String, rows: impl ExactSizeIterator<Item = String>) -> Vec<Finding> {
    let heading = (rows.len() > 0).then_some(heading);
    heading.into_iter().chain(rows).map(Finding::good).collect()
}

/// Groups of the first `limit` keys, and whether those are all.
async fn groups(client: &Client, limit: usize) -> Result<(HashMap<Vec<u8>, Group>, bool), Error> {
    let mut groups: HashMap<Vec<u8>, Group> = HashMap::new();
    let request = RangeRequest {
        keys_only: true,
        serializable: true,
        ..range_prefix("")
    };
    let (mut reader, mut read) = (RangeReader::new(client, request).at_latest(), 0);
    let is_whole = loop {
        let Some(page) = reader.next_page().await? else {
            break true;
        };
        for pair in &page {
            let one = Group {
                keys: 1,
                key_bytes: pair.key.len(),
                writes: pair.version,
                samples: vec![(fastrand::u32(..), pair.key.to_vec())],
                sampled_bytes: 0,
            };
            let group = groups.entry(group_of(&pair.key, 0).to_vec()).or_default();
            prefixes::Group::absorb(group, one);
        }
        read += page.len();
        if read >= limit {
            break reader.is_finished();
        }
    };
    groups = merge_small(groups, 0).into_iter().collect();
    for group in groups.values_mut() {
        weigh(client, group).await?;
    }
    Ok((groups, is_whole))
}

/// Reads the values of the samples.
async fn weigh(client: &Client, group: &mut Group) -> Result<(), Error> {
    let reads = group.samples.iter().map(|(_, key)| RequestOp {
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

fn prefix_name(prefix: &[u8]) -> String {
    match prefix {
        [] => "other keys".to_owned(),
        prefix => go_quoted(prefix),
    }
}

#[cfg(test)]
mod tests;
