//! Writes that do not compare the old value.
use std::sync::Arc;

use super::{CLUSTER, KEYS, Store};
use crate::error::{Code, Error};
use crate::event::{Action, Event};
use crate::node::Node;
use crate::path;
use crate::text::Text;
use crate::time::Time;
use crate::tree::Body;
use crate::write::{Content, Expiry};

/// 2000-01-01. What would expire before stays for ever: etcd takes such times for a client's mistake.
const EARLIEST_EXPIRY: i64 = 946_684_800_000_000_000;

impl Store {
    /// Writes a key or directory, and creates missing parents. An existing key is replaced.
    ///
    /// # Errors
    /// [`Code::NotFile`] if the path is a directory, [`Code::NotDir`] if a parent is a key, [`Code::KeyNotFound`] for a
    /// TTL refresh of a missing key, and [`Code::RootReadOnly`].
    pub fn set(
        &mut self,
        path: impl AsRef<[u8]>,
        content: impl Into<Content>,
        expiry: Expiry,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        let result = self.try_set(path, content.into(), expiry, now);
        self.stats.sets.count(result.is_ok());
        Ok(self.publish(result?, expiry.refresh))
    }

    /// Creates a key or directory that must not exist yet, and any missing parents.
    ///
    /// # Errors
    /// [`Code::NodeExist`], [`Code::NotDir`] if a parent is a key, and [`Code::RootReadOnly`].
    pub fn create(
        &mut self,
        path: impl AsRef<[u8]>,
        content: impl Into<Content>,
        expires: Option<Time>,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        let result = self.insert(Action::Create, path, content.into(), expires, now);
        self.stats.creates.count(result.is_ok());
        Ok(self.publish(result?, false))
    }

    /// Creates a key or directory in `dir`. Its name is the next store index, padded to 20 digits, so that names sort in
    /// creation order.
    ///
    /// # Errors
    /// [`Code::NotDir`] if `dir` or one of its parents is a key.
    pub fn create_in_order(
        &mut self,
        dir: impl AsRef<[u8]>,
        content: impl Into<Content>,
        expires: Option<Time>,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let name = format!("{:020}", self.index + 1);
        let path = path::join(&path::clean(dir.as_ref()), name.as_bytes());
        self.create(path, content, expires, now)
    }

    /// Sets the value and TTL of an existing key, or the TTL of a directory. For a directory, `value` must be empty.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`], [`Code::NotDir`], [`Code::NotFile`] for a directory with a value, and
    /// [`Code::RootReadOnly`].
    pub fn update(
        &mut self,
        path: impl AsRef<[u8]>,
        value: impl Into<Text>,
        expiry: Expiry,
        now: Time,
    ) -> Result<Arc<Event>, Error> {
        let path = path::clean(path.as_ref());
        // The refusals that are no `find` count as successes in etcd.
        if is_read_only(&path) {
            self.stats.updates.count(true);
            return Err(self.error(Code::RootReadOnly, "/"));
        }
        let found = self.find(&path);
        self.stats.updates.count(found.is_ok());
        let id = found?;
        let value = value.into();
        if self.tree.get(id).value().is_none() && !value.is_empty() {
            return Err(self.error(Code::NotFile, path));
        }
        Ok(self.rewrite(Action::Update, id, value, expiry, now))
    }

    /// Gives a key a new value, and a key or directory a new TTL.
    pub(super) fn rewrite(
        &mut self,
        action: Action,
        id: usize,
        value: Text,
        expiry: Expiry,
        now: Time,
    ) -> Arc<Event> {
        let prev_node = Some(self.show(id, now));
        self.index += 1;
        let slot = self.tree.get_mut(id);
        // The index of a directory stays, as in etcd 3.4. Its event has the new one.
        if let Body::File(old) = &mut slot.body {
            if !expiry.refresh {
                *old = value;
            }
            slot.modified_index = self.index;
        }
        self.tree.set_expiry(id, expiry.time);
        let event = Event {
            action,
            node: Node {
                modified_index: self.index,
                ..self.show(id, now)
            },
            prev_node,
            refresh: false,
            etcd_index: self.index,
        };
        self.publish(event, expiry.refresh)
    }

    fn try_set(
        &mut self,
        path: Vec<u8>,
        mut content: Content,
        expiry: Expiry,
        now: Time,
    ) -> Result<Event, Error> {
        match self.find(&path) {
            Ok(id) => {
                let old = self.tree.get(id).value();
                let Some(old) = old else {
                    return Err(if is_read_only(&path) {
                        self.error(Code::RootReadOnly, "/")
                    } else {
                        self.error(Code::NotFile, path)
                    });
                };
                if let Content::Value(value) = &mut content
                    && expiry.refresh
                {
                    *value = old.clone();
                }
                let prev_node = self.show(id, now);
                self.tree.replace(id, self.index + 1, content.into());
                Ok(Event {
                    prev_node: Some(prev_node),
                    ..self.written(Action::Set, id, expiry.time, now)
                })
            }
            Err(error) if expiry.refresh || error.code != Code::KeyNotFound => Err(error),
            Err(_) => self.insert(Action::Set, path, content, expiry.time, now),
        }
    }

    /// Puts a new node at a clean path where there is none.
    fn insert(
        &mut self,
        action: Action,
        path: Vec<u8>,
        content: Content,
        expires: Option<Time>,
        now: Time,
    ) -> Result<Event, Error> {
        if is_read_only(&path) {
            return Err(self.error(Code::RootReadOnly, "/"));
        }
        let next = self.index + 1;
        let (dir, name) = path::split(&path);
        let dir = self.tree.make_dirs(dir, next).map_err(|miss| {
            // etcd counts this here, whatever the operation is, and once more at its end.
            self.stats.sets.count(false);
            self.missed(miss)
        })?;
        if self.tree.child(dir, name).is_some() {
            return Err(self.error(Code::NodeExist, path));
        }
        let id = self
            .tree
            .add(dir, name, (&*path).into(), next, content.into());
        Ok(self.written(action, id, expires, now))
    }

    /// Gives a node that was just written its TTL, and the store its next index.
    fn written(&mut self, action: Action, id: usize, expires: Option<Time>, now: Time) -> Event {
        let earliest = Time::from_unix_nanos(EARLIEST_EXPIRY);
        let expires = expires.filter(|time| *time >= earliest);
        self.tree.set_expiry(id, expires);
        self.index += 1;
        Event {
            action,
            node: self.show(id, now),
            prev_node: None,
            refresh: false,
            etcd_index: self.index,
        }
    }

    /// Writes an event into the history, and tells watchers unless only a TTL was renewed.
    fn publish(&mut self, mut event: Event, refresh: bool) -> Arc<Event> {
        event.refresh = refresh;
        let event = Arc::new(event);
        self.history.add(Arc::clone(&event));
        if !refresh {
            self.hub.notify(&event, &[]);
        }
        event
    }
}

/// Whether a clean path is one of those that the server made.
pub(super) fn is_read_only(path: &[u8]) -> bool {
    [b"/", CLUSTER.as_bytes(), KEYS.as_bytes()].contains(&path)
}
