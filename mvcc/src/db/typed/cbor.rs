//! The value codec for serde's types.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::value::{CodecError, ValueCodec};

/// A [`ValueCodec`] that stores serde types as CBOR (RFC 8949). It needs the `serde` feature.
///
/// CBOR stores field names and the kind of each value, so a value that does not fit `T` is an
/// [`Error::Decode`](crate::Error::Decode). What fits follows serde's rules, which let a struct evolve: unknown fields are
/// ignored unless it has `#[serde(deny_unknown_fields)]`, and a missing `Option` is `None`. As in JSON, `Some(None)` and
/// `Some(())` are read as `None`.
///
/// A put also decodes its value, and returns [`Error::Encode`](crate::Error::Encode) if that fails, or if the result
/// serializes to other data, in any order. Examples are values nested over 256 levels deep, and a `u128` or an IP address under
/// `#[serde(tag)]` or `#[serde(flatten)]`. Omit a field with `#[serde(skip)]`, because `skip_deserializing` still writes it.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use varve_mvcc::Cbor;
///
/// #[derive(Debug, PartialEq, Serialize, Deserialize)]
/// struct User {
///     name: String,
///     is_admin: bool,
/// }
///
/// # let db = varve_mvcc::Db::in_memory()?;
/// let users = db.keyspace("users").typed::<u64, Cbor<User>>();
/// let ada = User { name: "Ada".into(), is_admin: true };
/// users.put(1, &ada)?;
/// assert_eq!(users.get(1)?, Some(ada));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
pub struct Cbor<T>(PhantomData<fn() -> T>);

impl<T: Serialize + DeserializeOwned> ValueCodec for Cbor<T> {
    const NAME: &'static str = "cbor";
    type Input = T;
    type Value = T;

    fn encode(value: &T) -> Result<Cow<'_, [u8]>, CodecError> {
        let bytes = serialize(value)?;
        // Serde does not guarantee a round trip, and hides errors in flattened options and untagged enums.
        let again = Self::decode(&bytes).and_then(|read| serialize(&read));
        let again = again.map_err(|error| format!("it could not be read back: {error}"))?;
        if again != bytes && histogram(&again) != histogram(&bytes) {
            return Err("it would be read back as a different value".into());
        }
        Ok(bytes.into())
    }

    fn decode(mut bytes: &[u8]) -> Result<T, CodecError> {
        use ciborium::de::Error;
        // The library's own messages are debug output.
        let value = ciborium::from_reader(&mut bytes).map_err(|error| match error {
            Error::Io(_) => "the CBOR value is truncated".to_owned(),
            Error::Syntax(offset) => format!("invalid CBOR at byte {offset}"),
            Error::Semantic(_, reason) => reason,
            Error::RecursionLimitExceeded => "the CBOR value is nested too deeply".to_owned(),
        })?;
        if !bytes.is_empty() {
            return Err(format!("{} bytes of the CBOR value are left over", bytes.len()).into());
        }
        Ok(value)
    }
}

fn serialize(value: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(|error| match error {
        ciborium::ser::Error::Io(error) => error.to_string(),
        ciborium::ser::Error::Value(reason) => reason,
    })?;
    Ok(bytes)
}

/// How often each byte occurs. This does not depend on the order in which a hash map or a set yields its elements.
fn histogram(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        counts[usize::from(*byte)] += 1;
    }
    counts
}

impl<T> fmt::Debug for Cbor<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cbor<{}>", std::any::type_name::<T>())
    }
}
