//! A store from the JSON of a `.snap` file.
//!
//! Loading needs memory in proportion to the text and no stack, whatever the text is.
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::{Reads, Store};
use crate::event::Event;
use crate::history::EventHistory;
use crate::json::Reader;
use crate::malformed::Malformed;
use crate::stats::Stats;
use crate::text::Text;
use crate::time::Time;
use crate::tree::{Body, ROOT, Tree};
use crate::watcher_hub::WatcherHub;

impl Store {
    /// Loads the JSON that [`to_json`](Self::to_json) or etcd up to 3.7 wrote. The history and the counters are optional.
    ///
    /// # Errors
    /// Returns an error if the input is not valid JSON or does not describe a store.
    pub fn from_json(json: &[u8]) -> Result<Self, Malformed> {
        let mut text = Reader::new(json);
        let (mut tree, mut index) = (None, 0);
        let (mut history, mut stats) = (EventHistory::default(), Stats::default());
        text.open(b'{')?;
        while let Some(key) = text.key()? {
            match &key[..] {
                b"Root" => tree = Some(read_tree(&mut text)?),
                b"CurrentIndex" => index = text.integer()?,
                b"WatcherHub" if !text.null() => {
                    text.open(b'{')?;
                    while let Some(key) = text.key()? {
                        if key == b"EventHistory" && !text.null() {
                            history = read_history(&mut text)?;
                        } else if key != b"EventHistory" {
                            text.skip()?;
                        }
                    }
                }
                b"Stats" if !text.null() => stats = Stats::read(&mut text)?,
                b"WatcherHub" | b"Stats" => {}
                _ => text.skip()?,
            }
        }
        text.end()?;
        Ok(Self {
            tree: tree.ok_or(text.error("missing root node"))?,
            index,
            history,
            hub: WatcherHub::default(),
            reads: Reads::of(stats),
            stats,
        })
    }

    /// Replaces the store's state with a snapshot, as a lagging member does. As in etcd, existing watchers remain, and
    /// receive later events.
    ///
    /// # Errors
    /// Fails like [`from_json`](Self::from_json), and then leaves the store unchanged.
    pub fn recover(&mut self, json: &[u8]) -> Result<(), Malformed> {
        let mut state = Self::from_json(json)?;
        mem::swap(&mut state.hub, &mut self.hub);
        *self = state;
        Ok(())
    }
}

/// A node that is being read.
struct Open {
    id: usize,
    expires: Option<Time>,
    /// Whether the next key is the name of a child, not of a field.
    in_children: bool,
}

impl Open {
    fn new(text: &mut Reader<'_>, id: usize) -> Result<Self, Malformed> {
        text.open(b'{')?;
        Ok(Self {
            id,
            expires: None,
            in_children: false,
        })
    }
}

fn read_tree(text: &mut Reader<'_>) -> Result<Tree, Malformed> {
    let mut tree = Tree::new();
    let mut open = vec![Open::new(text, ROOT)?];
    tree.get_mut(ROOT).body = Body::File(Text::default());
    while let Some(node) = open.last_mut() {
        let Some(key) = text.key()? else {
            if !mem::take(&mut node.in_children) {
                // All fields are known now, and the order of expiry depends on them.
                tree.set_expiry(node.id, node.expires);
                open.pop();
            }
            continue;
        };
        if node.in_children {
            // Two names that are not UTF-8 may have become one. Go keeps the last.
            if let Some(twin) = tree.child(node.id, &key) {
                tree.remove(twin);
            }
            let body = Body::File(Text::default());
            let id = tree.add(node.id, &key, Text::default(), 0, body);
            open.push(Open::new(text, id)?);
            continue;
        }
        let slot = tree.get_mut(node.id);
        match &key[..] {
            b"Path" => slot.path = text.string()?.into(),
            b"CreatedIndex" => slot.created_index = text.integer()?,
            b"ModifiedIndex" => slot.modified_index = text.integer()?,
            b"ExpireTime" => {
                let time = Time::parse(text.string()?);
                let time = time.ok_or(text.error("invalid timestamp"))?;
                node.expires = Some(time).filter(|time| *time != Time::ZERO);
            }
            b"Value" => {
                let value = text.string()?;
                if let Body::File(old) = &mut slot.body {
                    *old = value.into();
                }
            }
            b"Children" if slot.children().is_some() => {
                return Err(text.error("duplicate Children field"));
            }
            b"Children" if !text.null() => {
                text.open(b'{')?;
                slot.body = Body::Dir(BTreeMap::new());
                node.in_children = true;
            }
            b"Children" => {}
            _ => text.skip()?,
        }
    }
    if tree.get(ROOT).children().is_none() {
        return Err(text.error("the root is not a directory"));
    }
    Ok(tree)
}

fn read_history(text: &mut Reader<'_>) -> Result<EventHistory, Malformed> {
    let mut history = EventHistory::default();
    text.open(b'{')?;
    while let Some(key) = text.key()? {
        match &key[..] {
            b"Queue" => read_queue(text, &mut history)?,
            b"StartIndex" => history.start_index = text.integer()?,
            b"LastIndex" => history.last_index = text.integer()?,
            _ => text.skip()?,
        }
    }
    Ok(history)
}

fn read_queue(text: &mut Reader<'_>, history: &mut EventHistory) -> Result<(), Malformed> {
    let mut capacity = history.events.len();
    text.open(b'{')?;
    while let Some(key) = text.key()? {
        match &key[..] {
            b"Events" => {
                history.events.clear();
                text.open(b'[')?;
                while text.element()? {
                    let event = if text.null() {
                        None
                    } else {
                        Some(Arc::new(Event::read(text)?))
                    };
                    history.events.push(event);
                }
            }
            b"Size" => history.size = text.integer()?,
            b"Front" => history.front = text.integer()?,
            b"Back" => history.back = text.integer()?,
            b"Capacity" => capacity = text.integer()?,
            _ => text.skip()?,
        }
    }
    let places = history.events.len();
    let is_ring = places == capacity
        && history.size <= places
        && history.front < places
        && history.back < places;
    if is_ring {
        Ok(())
    } else {
        Err(text.error("invalid event history ring buffer"))
    }
}
