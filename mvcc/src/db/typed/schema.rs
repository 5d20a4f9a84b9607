//! Translates between typed pairs and a keyspace's bytes, and detects data of another type.
//!
//! Every key starts with a header that names the key and value type, and no header is a prefix of another. A keyspace
//! therefore has one type exactly if it has no key before or after that header's range. Two searches of the index decide
//! this at any revision, so there is no separate record that could disagree with the data.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::bounds::TypedBounds;
use super::key::{AsKey, Encoder, KeyPrefix, TypedKey, read_type_name};
use super::value::{CodecError, ValueCodec};
use crate::db::keyspace::{KeySource, KeyspaceView};
use crate::error::{Error, Result};
use crate::pair::Event;
use crate::range::prefix_end;

/// The first byte of a header. The high bit keeps text from looking like one.
const VERSION_1: u8 = 0x81;
/// Limits the recursion on a stored key. It affects only error messages.
const MAX_DESCRIBED_DEPTH: u8 = 16;

/// The types of one keyspace.
pub(super) struct Schema<K, V> {
    shared: Arc<Names>,
    types: PhantomData<fn() -> (K, V)>,
}

struct Names {
    keyspace: String,
    header: Vec<u8>,
    /// The first key after those that start with the header.
    header_end: Bytes,
}

impl<K: TypedKey, V: ValueCodec> Schema<K, V> {
    pub(super) fn new(keyspace: &str) -> Self {
        let mut header = Encoder(vec![VERSION_1]);
        K::write_type(&mut header);
        KeyPrefix::<String>::write(V::NAME, &mut header);
        let names = Names {
            keyspace: keyspace.to_owned(),
            header_end: prefix_end(&header.0),
            header: header.0,
        };
        Self {
            shared: Arc::new(names),
            types: PhantomData,
        }
    }

    /// Fails if the keyspace has a key of another type.
    pub(super) fn check(&self, view: &KeyspaceView<impl KeySource>) -> Result<()> {
        let other = match view.first_key(..&self.shared.header)? {
            None => view.first_key(&self.shared.header_end..)?,
            before => before,
        };
        other.map_or(Ok(()), |key| Err(self.wrong_type(&key)))
    }

    /// Repeats the [check](Self::check) if a view of another type has written to the keyspace, which both may have found empty.
    pub(super) fn check_put(
        &self,
        view: &KeyspaceView<impl KeySource>,
        put_types: &RefCell<BTreeMap<String, Vec<u8>>>,
    ) -> Result<()> {
        let (names, mut put_types) = (&self.shared, put_types.borrow_mut());
        match put_types.get(&names.keyspace) {
            Some(last) if *last == names.header => return Ok(()),
            Some(_) => self.check(view)?,
            None => {}
        }
        put_types.insert(names.keyspace.clone(), names.header.clone());
        Ok(())
    }

    fn encode(&self, write: impl FnOnce(&mut Encoder)) -> Vec<u8> {
        let mut key = Encoder(Vec::with_capacity(self.shared.header.len() + 32));
        key.0.extend_from_slice(&self.shared.header);
        write(&mut key);
        key.0
    }

    pub(super) fn key(&self, key: impl AsKey<K>) -> Vec<u8> {
        self.encode(|out| key.write(out))
    }

    pub(super) fn prefix(&self, prefix: impl KeyPrefix<K>) -> Vec<u8> {
        self.encode(|out| prefix.write_start(out))
    }

    pub(super) fn bounds(&self, range: impl TypedBounds<K>) -> (Bound<Bytes>, Bound<Bytes>) {
        let first_with = |prefix: &dyn KeyPrefix<K>| self.encode(|out| prefix.write(out));
        // The header's first byte has a successor, so this is never the marker for an open end.
        let first_after = |prefix| prefix_end(&first_with(prefix));
        let [start, end] = range.typed_bounds();
        let start = match start {
            Bound::Included(prefix) => Bound::Included(first_with(prefix).into()),
            Bound::Excluded(prefix) => Bound::Included(first_after(prefix)),
            Bound::Unbounded => Bound::Unbounded,
        };
        let end = match end {
            Bound::Included(prefix) => Bound::Excluded(first_after(prefix)),
            Bound::Excluded(prefix) => Bound::Excluded(first_with(prefix).into()),
            Bound::Unbounded => Bound::Unbounded,
        };
        (start, end)
    }

    pub(super) fn value<'a>(&self, value: &'a V::Input) -> Result<Cow<'a, [u8]>> {
        V::encode(value).map_err(|source| Error::Encode {
            keyspace: self.shared.keyspace.clone(),
            source,
        })
    }

    pub(super) fn decode_key(&self, key: &[u8]) -> Result<K> {
        let encoded = key.strip_prefix(&self.shared.header[..]);
        let mut encoded = encoded.ok_or_else(|| self.wrong_type(key))?;
        let decoded = K::read(&mut encoded).filter(|_| encoded.is_empty());
        decoded.ok_or_else(|| self.undecodable(key, "the key does not match its type".into()))
    }

    pub(super) fn decode_value(&self, key: &[u8], value: &[u8]) -> Result<V::Value> {
        V::decode(value).map_err(|source| self.undecodable(key, source))
    }

    pub(super) fn decode_event_value(&self, event: &Event) -> Result<Option<V::Value>> {
        let decode = |value: &Bytes| self.decode_value(event.key(), value);
        event.value().map(decode).transpose()
    }

    pub(super) fn decode_pair(&self, key: &[u8], value: &[u8]) -> Result<(K, V::Value)> {
        Ok((self.decode_key(key)?, self.decode_value(key, value)?))
    }

    fn undecodable(&self, key: &[u8], source: CodecError) -> Error {
        Error::Decode {
            keyspace: self.shared.keyspace.clone(),
            key: Bytes::copy_from_slice(key),
            source,
        }
    }

    fn wrong_type(&self, key: &[u8]) -> Error {
        Error::WrongType {
            keyspace: self.shared.keyspace.clone(),
            found: describe(key),
            requested: describe(&self.shared.header),
        }
    }
}

/// The types that a key's header names.
#[expect(
    clippy::disallowed_methods,
    reason = "Unicode tables are too large a dependency for a codec's name"
)]
fn describe(key: &[u8]) -> String {
    let types = key.strip_prefix(&[VERSION_1]).and_then(|mut rest| {
        let key_type = read_type_name(&mut rest, MAX_DESCRIBED_DEPTH)?;
        let codec = String::read(&mut rest)?;
        Some(format!("{key_type} -> {}", codec.escape_debug()))
    });
    types.unwrap_or_else(|| "untyped bytes or an unknown type".to_owned())
}

impl<K, V> Clone for Schema<K, V> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            types: PhantomData,
        }
    }
}

impl<K, V> fmt::Debug for Schema<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Names {
            keyspace, header, ..
        } = &*self.shared;
        write!(f, "{keyspace:?}: {}", describe(header))
    }
}
