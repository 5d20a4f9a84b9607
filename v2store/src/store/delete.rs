//! Deletes and expiry.
use std::sync::Arc;

use super::Store;
use super::set::is_read_only;
use crate::error::{Code, Error};
use crate::event::{Action, Event};
use crate::node::Node;
use crate::path;
use crate::time::Time;

impl Store {
    /// Deletes a key. `dir` also allows an empty directory, and `recursive` a directory with all its descendants.
    ///
    /// # Errors
    /// [`Code::NotFile`] for a directory without `dir` or `recursive`, [`Code::DirNotEmpty`], [`Code::KeyNotFound`],
    /// [`Code::NotDir`] and [`Code::RootReadOnly`].
    pub fn delete(
        &mut self,
        path: impl AsRef<[u8]>,
        dir: bool,
        recursive: bool,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        if is_read_only(&path) {
            // A success in etcd's books.
            self.stats.deletes.count(true);
            return Err(self.error(Code::RootReadOnly, "/"));
        }
        let found = self.find(&path).and_then(|id| {
            let slot = self.tree.get(id);
            match slot.children() {
                Some(_) if !dir && !recursive => Err(self.error(Code::NotFile, slot.path.clone())),
                Some(children) if !recursive && !children.is_empty() => {
                    Err(self.error(Code::DirNotEmpty, slot.path.clone()))
                }
                _ => Ok(id),
            }
        });
        self.stats.deletes.count(found.is_ok());
        Ok(self.remove(Action::Delete, found?, now))
    }

    /// Deletes every key and directory that expires at or before `cutoff`. The leader sends the cutoff in a `SYNC`
    /// request, so that all members delete the same keys.
    pub fn delete_expired(&mut self, cutoff: Time, now: Time) {
        while let Some((id, time)) = self.tree.next_expiry() {
            if time > cutoff {
                return;
            }
            self.stats.expired += 1;
            self.remove(Action::Expire, id, now);
        }
    }

    /// Removes a node with all in it. All of it is one event.
    pub(super) fn remove(&mut self, action: Action, id: usize, now: Time) -> Arc<Event> {
        self.index += 1;
        let prev_node = self.show(id, now);
        let removed = self.tree.remove(id);
        let event = Arc::new(Event {
            action,
            node: Node {
                key: prev_node.key.clone(),
                dir: prev_node.dir,
                modified_index: self.index,
                created_index: prev_node.created_index,
                ..Node::default()
            },
            prev_node: Some(prev_node),
            refresh: false,
            etcd_index: self.index,
        });
        self.history.add(Arc::clone(&event));
        self.hub.notify(&event, &removed);
        event
    }
}
