//! The v2 API: what its clients ask for, and a second look at what becomes of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use varve_v2store::{Entry, KEYS, Request, Store, Text};

use super::EPOCH_MS;
use super::plan::V2Write;
use crate::check::{Checked, Property, Violation};

/// Path of a key, or of a directory.
pub(super) fn path(write: V2Write, key: u64) -> Text {
    let name = match write {
        V2Write::Set | V2Write::Swap | V2Write::Delete => "k",
        V2Write::MakeDir | V2Write::Append | V2Write::DeleteDir => "d",
    };
    format!("{KEYS}/{name}{key}").as_str().into()
}

/// The request for a write. `seen`: the index of the key's last change that clients know.
pub(super) fn request(
    write: V2Write,
    path: Text,
    value: &Bytes,
    ttl: u64,
    now: u64,
    seen: u64,
) -> Request {
    let method = match write {
        V2Write::Set | V2Write::Swap | V2Write::MakeDir => "PUT",
        V2Write::Append => "POST",
        V2Write::Delete | V2Write::DeleteDir => "DELETE",
    };
    let is_dir = matches!(write, V2Write::MakeDir | V2Write::DeleteDir);
    let value = if method == "DELETE" || is_dir {
        Text::default()
    } else {
        Text::from(&value[..])
    };
    let lasts = ttl > 0 && method != "DELETE";
    let expires = (EPOCH_MS + now + ttl * 1000) * 1_000_000;
    Request {
        method: method.into(),
        path,
        value,
        dir: is_dir,
        recursive: write == V2Write::DeleteDir,
        prev_index: if write == V2Write::Swap { seen } else { 0 },
        expiration: if lasts { expires.cast_signed() } else { 0 },
        ..Request::default()
    }
}

/// All keys and directories with their values.
type Tree = BTreeMap<Text, Option<Text>>;

/// The keys of the v2 API after each entry of the log.
///
/// They are in memory and in snapshots only: whoever starts anew applies the log to them again, and has to come by the
/// same states.
#[derive(Clone, Debug, Default)]
pub(super) struct Trees {
    /// The whole state after an entry, as a digest.
    after: BTreeMap<u64, u32>,
    /// What was stored after a change, by the store's index.
    changes: BTreeMap<u64, Tree>,
}

impl Trees {
    /// A member has the state that belongs to an index of the log.
    pub(super) fn compare(&mut self, id: u64, index: u64, store: &Store) -> Checked {
        let keys = store.entry(KEYS);
        let json = keys.map_or_default(Entry::to_json);
        let digest = crc32c::crc32c(&json);
        let Some(known) = self.after.get(&index) else {
            self.after.insert(index, digest);
            let mut tree = Tree::new();
            let mut open: Vec<Entry<'_>> = keys.into_iter().collect();
            while let Some(entry) = open.pop() {
                tree.insert(entry.path().clone(), entry.value().cloned());
                open.extend(entry.children().map(|(_, child)| child));
            }
            self.changes.insert(store.index(), tree);
            return Ok(());
        };
        if *known == digest {
            return Ok(());
        }
        let what = format!(
            "the v2 keys of member {id} diverge after index {index}: {}",
            String::from_utf8_lossy(&json)
        );
        Err(Violation::new(Property::StateMachineSafety, what))
    }

    /// A client was told that its write is done. `left`: the value, or `None` for a directory; nothing if the path is
    /// gone.
    pub(super) fn was_written(
        &self,
        index: u64,
        path: &Text,
        left: Option<&Option<Text>>,
    ) -> Checked {
        let found = self.changes.get(&index).map(|tree| tree.get(path));
        if found == Some(left) {
            return Ok(());
        }
        let what = format!("{path} should be {left:?} after change {index}, found {found:?}");
        Err(Violation::new(Property::Durability, what))
    }
}
