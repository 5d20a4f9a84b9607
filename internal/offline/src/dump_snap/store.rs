//! The v2 store in a snapshot: members, cluster version, and the tree.
use anyhow::Result;
use serde_json::{Value as Json, json};
use varve_raftnode::membership::Cluster;
use varve_v2store::{Entry, Store as V2Store};

use crate::console::Console;
use crate::go_text::octal_quoted;
use crate::wal_reader::tree::{REMOVED, V2_USERS};

/// The store, and who it says belongs to the cluster.
#[derive(Debug)]
pub(super) struct Store {
    tree: V2Store,
    cluster: Cluster,
}

impl Store {
    /// Reads the store's JSON. An error says what is wrong with it.
    pub(super) fn parse(data: &[u8]) -> Result<Self, String> {
        let tree = V2Store::from_json(data).map_err(|e| e.to_string())?;
        // The ids of cluster and member are those of the log.
        let cluster = Cluster::from_v2(&tree, 0, 0);
        let cluster = cluster.map_err(|e| format!("failed to parse member: {e}"))?;
        Ok(Self { tree, cluster })
    }

    pub(super) fn print(&self, with_tree: bool, console: &mut Console<'_>) -> Result<()> {
        let values = self.entries().filter_map(Entry::value);
        let (files, bytes) = values.fold((0, 0), |(files, bytes), value| {
            (files + 1, bytes + value.as_bytes().len())
        });
        writeln!(
            console.out,
            "  data      v2 store at index {}: {files} files, {bytes} bytes of values",
            self.tree.index()
        )?;
        if let Some(version) = self.cluster.version() {
            writeln!(console.out, "  cluster   version {version}")?;
        }
        for member in self.cluster.members() {
            let learner = if member.is_learner { " learner" } else { "" };
            writeln!(
                console.out,
                "  member    {:x}{learner} name={} peers={} clients={}",
                member.id,
                member.name,
                member.peer_urls.join(","),
                member.client_urls.join(","),
            )?;
        }
        let removed = self.removed();
        if !removed.is_empty() {
            writeln!(console.out, "  removed   {}", removed.join(" "))?;
        }
        if with_tree {
            for entry in self.entries() {
                print_entry(entry, console)?;
            }
        }
        Ok(())
    }

    pub(super) fn add_json(&self, with_tree: bool, object: &mut Json) {
        let members = self.cluster.members().map(|member| {
            json!({
                "id": format!("{:x}", member.id),
                "name": member.name,
                "peer_urls": member.peer_urls,
                "client_urls": member.client_urls,
                "is_learner": member.is_learner,
            })
        });
        object["members"] = Json::Array(members.collect());
        object["removed_members"] = json!(self.removed());
        object["cluster_version"] = json!(self.cluster.version());
        object["v2_index"] = json!(self.tree.index());
        if with_tree {
            let nodes = self.entries().map(|entry| {
                json!({
                    "path": entry.path().to_string_lossy(),
                    "dir": entry.is_dir(),
                    "value": shown_value(entry).map_or_default(String::from_utf8_lossy),
                    "modified_index": entry.modified_index(),
                    "expires": entry.expires().map(|time| time.to_string()),
                })
            });
            object["v2_store"] = Json::Array(nodes.collect());
        }
    }

    fn removed(&self) -> Vec<String> {
        let removed = self.cluster.removed();
        removed.map(|id| format!("{id:x}")).collect()
    }

    /// Every key and directory, each directory before what is in it. A tree may be deeper than a stack.
    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest: Vec<_> = self.tree.entry("/").into_iter().collect();
        std::iter::from_fn(move || {
            let entry = rest.pop()?;
            let below = rest.len();
            rest.extend(entry.children().map(|(_, child)| child));
            rest[below..].reverse();
            Some(entry)
        })
    }
}

/// The value of a key, unless it contains a user's password hash.
fn shown_value(entry: Entry<'_>) -> Option<&[u8]> {
    let value = entry.value()?.as_bytes();
    let is_user = entry.path().as_bytes().starts_with(V2_USERS);
    Some(if is_user { REMOVED } else { value })
}

fn print_entry(entry: Entry<'_>, console: &mut Console<'_>) -> Result<()> {
    let path = entry.path().to_string_lossy();
    let expires = entry.expires();
    let expires = expires.map_or_else(String::new, |time| format!(" (expires {time})"));
    match shown_value(entry) {
        Some(value) => {
            let value = octal_quoted(value);
            writeln!(console.out, "  {path} = {value}{expires}")?;
        }
        None => writeln!(console.out, "  {}/{expires}", path.trim_end_matches('/'))?,
    }
    Ok(())
}

#[cfg(test)]
mod tests;
