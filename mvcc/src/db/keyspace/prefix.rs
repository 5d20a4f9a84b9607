//! Translates between a keyspace's keys and the database's (`docs/formats/keyspaces.md`).

use std::fmt;

use bytes::{Buf as _, Bytes};

use crate::db::bounds::Interval;
use crate::db::stored_key::{MARK, prefix_of};
use crate::error::{Error, Result};
use crate::pair::{Event, Pair};
use crate::range::prefix_end;
use crate::watch::WatchOptions;

/// The bytes that precede every key of one keyspace.
#[derive(Clone)]
pub(super) struct Prefix(Bytes);

impl Prefix {
    pub(super) fn of_name(name: &str) -> Self {
        Self(prefix_of(name).into())
    }

    pub(super) fn name(&self) -> &str {
        str::from_utf8(&self.0[MARK.len()..self.len() - 1]).expect("it was built from a string")
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.0, key].concat()
    }

    /// Like [`key`](Self::key), for a read or a deletion. The empty key stays empty and so is never found, because the bare
    /// prefix is a plain key.
    pub(super) fn lookup_key(&self, key: &[u8]) -> Vec<u8> {
        self.nonempty_key(key).unwrap_or_default()
    }

    /// Like [`key`](Self::key), for a put or a watch. No range includes the empty key.
    pub(super) fn nonempty_key(&self, key: &[u8]) -> Result<Vec<u8>> {
        if key.is_empty() {
            return Err(Error::EmptyKey);
        }
        Ok(self.key(key))
    }

    pub(super) fn interval(&self, interval: Interval) -> Interval {
        interval.under(&self.0)
    }

    /// The keys that the keyspace's ranges can return.
    pub(super) fn all(&self) -> Interval {
        self.interval(Interval::of(&..))
    }

    pub(super) fn watch_options(&self, mut options: WatchOptions) -> Result<WatchOptions> {
        if options.key.is_empty() && !options.end.is_empty() {
            options.key = Bytes::from_static(b"\0");
        }
        options.key = self.nonempty_key(&options.key)?.into();
        options.end = match &options.end[..] {
            [] => Bytes::new(),
            [0] => prefix_end(&self.0),
            end => self.key(end).into(),
        };
        Ok(options)
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().fmt(f)
    }
}

impl Pair {
    pub(super) fn without_prefix(mut self, len: usize) -> Self {
        self.key.advance(len);
        self
    }
}

impl Event {
    /// Removes a keyspace's prefix from the event's keys.
    pub(in crate::db) fn without_prefix(mut self, len: usize) -> Self {
        let (Self::Put {
            pair: Pair { key, .. },
            previous,
        }
        | Self::Delete { key, previous, .. }) = &mut self;
        key.advance(len);
        *previous = previous.take().map(|pair| pair.without_prefix(len));
        self
    }
}
