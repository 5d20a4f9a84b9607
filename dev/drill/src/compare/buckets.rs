//! Compares the databases of two members, bucket by bucket.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde_json::Value;

use super::differences;
use super::node::Node;
use super::response::sort;
use crate::programs::{Version, run};

/// Rows that identify a cluster.
const CLUSTER_BUCKETS: [&str; 2] = ["members", "members_removed"];
const CLUSTER_KEYS: [&str; 1] = ["confState"];
/// etcd does not update these for every entry.
const POSITION_KEYS: [&str; 2] = ["consistent_index", "term"];

/// Describes a row that only one of the members has. `dump` is `etcd-dump-db`.
pub(super) fn difference(
    dump: &Path,
    [first, second]: [&Node; 2],
    etcd: Version,
) -> Result<Option<String>> {
    let is_same_cluster = first.initial_cluster == second.initial_cluster;
    // Each proposer salts a password itself, and at 3.4 each member does.
    let has_same_hashes = is_same_cluster && etcd >= [3, 5, 0];
    let comparable = |node: &Node| -> Result<BTreeSet<String>> {
        let mut rows = read(dump, &node.data, has_same_hashes)?;
        rows.retain(|row| {
            let is = |field: &str, names: &[&str]| names.iter().any(|name| row[field] == *name);
            let is_meta = |keys| is("bucket", &["meta"]) && is("key", keys);
            let identifies_cluster = is("bucket", &CLUSTER_BUCKETS) || is_meta(&CLUSTER_KEYS);
            !is_meta(&POSITION_KEYS) && (is_same_cluster || !identifies_cluster)
        });
        differences::drop_rows(&mut rows, etcd);
        Ok(rows.iter().map(Value::to_string).collect())
    };
    let (ours, theirs) = (comparable(first)?, comparable(second)?);
    let only = |node: &Node, rows: &BTreeSet<String>, other| {
        let rows: Vec<_> = rows
            .difference(other)
            .take(3)
            .map(|row| format!("\n  only {} has {row:.400}", node.name))
            .collect();
        rows.concat()
    };
    let text = only(first, &ours, &theirs) + &only(second, &theirs, &ours);
    Ok((!text.is_empty()).then(|| format!("the databases differ:{text}")))
}

fn read(dump: &Path, data: &Path, with_hashes: bool) -> Result<Vec<Value>> {
    let mut rows = Vec::new();
    for bucket in run(Command::new(dump).arg("list-bucket").arg(data))?.lines() {
        // The decoded form of a user has no password hash.
        let form = if bucket == "authUsers" && with_hashes {
            "--show-password-hashes"
        } else {
            "--decode"
        };
        let text = run(Command::new(dump)
            .args(["iterate-bucket", "--json", form])
            .arg(data)
            .arg(bucket))?;
        for line in text.lines() {
            let mut row: Value = serde_json::from_str(line)?;
            if row["key"] == "confState"
                && let Some(json) = row["value"].as_str()
            {
                // etcd does not always sort the IDs.
                row["value"] = serde_json::from_str(json)?;
                sort(row["value"].get_mut("voters"));
            }
            rows.push(row);
        }
    }
    Ok(rows)
}
