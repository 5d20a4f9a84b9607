//! The store as the JSON of a `.snap` file.
use super::Store;
use crate::entry::Entry;
use crate::history::EventHistory;
use crate::json::Writer;
use crate::time::Time;

/// What etcd calls the version of the store. It never changed.
const VERSION: u32 = 2;

impl Store {
    /// Encodes the store for a `.snap` file, without its watchers. The bytes are identical to those of etcd 3.4 and 3.5.
    ///
    /// ```
    /// let json = varve_v2store::Store::new().to_json();
    /// assert!(json.starts_with(br#"{"Root":{"Path":"/","CreatedIndex":0,"#));
    /// ```
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.open(b'{');
        out.key("Root");
        write_entry(&mut out, Entry::new(&self.tree, crate::tree::ROOT));
        out.key("WatcherHub").open(b'{');
        out.key("EventHistory");
        write_history(&mut out, &self.history);
        out.close(b'}');
        out.field("CurrentIndex", self.index);
        out.key("Stats");
        self.saved_stats().write(&mut out);
        out.field("CurrentVersion", VERSION);
        out.close(b'}');
        out.into_bytes()
    }
}

impl Entry<'_> {
    /// Encodes this subtree in the JSON format of a `.snap` file.
    pub fn to_json(self) -> Vec<u8> {
        let mut out = Writer::default();
        write_entry(&mut out, self);
        out.into_bytes()
    }
}

fn write_entry(out: &mut Writer, entry: Entry<'_>) {
    write_head(out, entry);
    // The nodes around the present place, with what is still to come in each.
    let mut open = vec![(entry, entry.children())];
    while let Some((entry, rest)) = open.last_mut() {
        if let Some((name, child)) = rest.next() {
            out.key(name);
            write_head(out, child);
            open.push((child, child.children()));
        } else {
            if entry.is_dir() {
                out.close(b'}');
            }
            out.close(b'}');
            open.pop();
        }
    }
}

/// Writes a node up to its first child.
fn write_head(out: &mut Writer, entry: Entry<'_>) {
    let expires = entry.expires().unwrap_or(Time::ZERO).to_string();
    out.open(b'{');
    out.key("Path").string(entry.path().as_bytes());
    out.field("CreatedIndex", entry.created_index());
    out.field("ModifiedIndex", entry.modified_index());
    out.key("ExpireTime").string(expires.as_bytes());
    out.key("Value");
    out.string(entry.value().map_or(&[][..], |value| value.as_bytes()));
    out.key("Children");
    if entry.is_dir() {
        out.open(b'{');
    } else {
        out.literal("null");
    }
}

fn write_history(out: &mut Writer, history: &EventHistory) {
    out.open(b'{');
    out.key("Queue").open(b'{');
    out.key("Events").open(b'[');
    for event in &history.events {
        match event {
            Some(event) => event.write(out),
            None => out.literal("null"),
        }
    }
    out.close(b']');
    out.field("Size", history.size);
    out.field("Front", history.front);
    out.field("Back", history.back);
    out.field("Capacity", history.events.len());
    out.close(b'}');
    out.field("StartIndex", history.start_index);
    out.field("LastIndex", history.last_index);
    out.close(b'}');
}
