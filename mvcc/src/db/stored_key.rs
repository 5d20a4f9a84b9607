//! Tells plain keys from those of keyspaces, which share one index (`docs/formats/keyspaces.md`).
//!
//! Every stored key is either plain or in exactly one keyspace, and only its own bytes decide which.

use crate::error::{Error, Result};

/// No UTF-8 text begins with this.
pub(super) const MARK: &[u8] = b"\xffks";
/// The first key after those that start with [`MARK`].
pub(super) const MARK_END: &[u8] = b"\xffkt";
/// Follows the name. UTF-8 never contains it, so no keyspace's prefix begins with another's.
pub(super) const TERMINATOR: u8 = 0xff;

/// The name at the start of `key`, and the rest.
pub(super) fn split(key: &[u8]) -> Option<(&str, &[u8])> {
    let rest = key.strip_prefix(MARK)?;
    let len = rest.iter().position(|byte| *byte == TERMINATOR)?;
    Some((str::from_utf8(&rest[..len]).ok()?, &rest[len + 1..]))
}

/// The name of the keyspace that `key` belongs to, or `None` if it is plain.
#[inline]
pub(super) fn keyspace_of(key: &[u8]) -> Option<&str> {
    let (name, rest) = split(key)?;
    (!rest.is_empty()).then_some(name)
}

/// The bytes that precede every key of a keyspace.
pub(super) fn prefix_of(name: &str) -> Vec<u8> {
    [MARK, name.as_bytes(), &[TERMINATOR]].concat()
}

/// Returns the key of a plain call, unless it belongs to a keyspace.
#[inline]
pub(super) fn plain(key: &[u8]) -> Result<&[u8]> {
    keyspace_of(key).map_or(Ok(key), |name| {
        let keyspace = name.to_owned();
        Err(Error::KeyspaceKey { keyspace })
    })
}
