//! Value codecs.

use std::borrow::Cow;

/// The reason that a [`ValueCodec`] failed.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// Converts the values of a [`TypedKeyspace`](crate::TypedKeyspace) to and from bytes.
///
/// The integers, the floats, `bool`, `String`, `Vec<u8>`, `[u8; N]` and `()` are their own codecs, and so are tuples
/// of two to five codecs. The `serde` feature adds `Cbor<T>`.
///
/// ```
/// use std::borrow::Cow;
/// use std::net::Ipv4Addr;
/// use varve_mvcc::{CodecError, ValueCodec};
///
/// struct Address;
///
/// impl ValueCodec for Address {
///     const NAME: &str = "ipv4";
///     type Input = Ipv4Addr;
///     type Value = Ipv4Addr;
///
///     fn encode(value: &Ipv4Addr) -> Result<Cow<'_, [u8]>, CodecError> {
///         Ok(value.octets().to_vec().into())
///     }
///
///     fn decode(bytes: &[u8]) -> Result<Ipv4Addr, CodecError> {
///         Ok(<[u8; 4]>::try_from(bytes)?.into())
///     }
/// }
///
/// # let db = varve_mvcc::Db::in_memory()?;
/// let hosts = db.keyspace("hosts").typed::<String, Address>();
/// hosts.put("localhost", &Ipv4Addr::LOCALHOST)?;
/// assert_eq!(hosts.get("localhost")?, Some(Ipv4Addr::LOCALHOST));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
pub trait ValueCodec {
    /// Identifies the stored format. A keyspace that was written under another name is rejected, so change it exactly when
    /// the format changes incompatibly. It is stored with each key, so keep it short.
    const NAME: &'static str;

    /// What a put accepts by reference, such as `str`.
    type Input: ?Sized;

    /// What a read returns, such as `String`.
    type Value;

    /// Returns the bytes to store.
    fn encode(value: &Self::Input) -> Result<Cow<'_, [u8]>, CodecError>;

    /// Parses stored bytes. It must reject those that `encode` cannot have returned.
    fn decode(bytes: &[u8]) -> Result<Self::Value, CodecError>;
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], CodecError> {
    let wrong_len = |_| format!("expected {N} bytes, found {}", bytes.len()).into();
    bytes.try_into().map_err(wrong_len)
}

macro_rules! impl_numbers {
    ($($type:ty),*) => {$(
        impl ValueCodec for $type {
            const NAME: &'static str = stringify!($type);
            type Input = Self;
            type Value = Self;

            fn encode(value: &Self) -> Result<Cow<'_, [u8]>, CodecError> {
                Ok(value.to_be_bytes().to_vec().into())
            }

            fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
                exactly(bytes).map(Self::from_be_bytes)
            }
        }
    )*};
}

impl_numbers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64);

impl ValueCodec for String {
    const NAME: &'static str = "str";
    type Input = str;
    type Value = Self;

    fn encode(value: &str) -> Result<Cow<'_, [u8]>, CodecError> {
        Ok(value.as_bytes().into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        Ok(str::from_utf8(bytes)?.to_owned())
    }
}

impl ValueCodec for Vec<u8> {
    const NAME: &'static str = "bytes";
    type Input = [u8];
    type Value = Self;

    fn encode(value: &[u8]) -> Result<Cow<'_, [u8]>, CodecError> {
        Ok(value.into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        Ok(bytes.to_vec())
    }
}

impl<const N: usize> ValueCodec for [u8; N] {
    const NAME: &'static str = "bytes";
    type Input = Self;
    type Value = Self;

    fn encode(value: &Self) -> Result<Cow<'_, [u8]>, CodecError> {
        Ok(value.into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        exactly(bytes)
    }
}

impl ValueCodec for bool {
    const NAME: &'static str = "bool";
    type Input = Self;
    type Value = Self;

    fn encode(value: &Self) -> Result<Cow<'_, [u8]>, CodecError> {
        Ok(vec![u8::from(*value)].into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        Ok(u8::decode(bytes)?.try_into()?)
    }
}

/// For a keyspace that is a set, such as a secondary index.
impl ValueCodec for () {
    const NAME: &'static str = "()";
    type Input = Self;
    type Value = Self;

    fn encode((): &Self) -> Result<Cow<'_, [u8]>, CodecError> {
        Ok(Cow::Borrowed(&[]))
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        exactly::<0>(bytes).map(drop)
    }
}
