//! The order-preserving encoding of keys, and of their types (`docs/formats/keyspaces.md`).
//!
//! No encoding is a prefix of another one of its type. A tuple is therefore the concatenation of its elements, and the
//! keys with given leading elements are exactly those that start with their encoding.

use bytes::Bytes;

/// An integer's type code is one of these, plus the binary logarithm of its size in bytes.
const UNSIGNED: u8 = 0x10;
const SIGNED: u8 = 0x20;
const BYTES: u8 = 0x30;
const STRING: u8 = 0x31;
/// Followed by the length in one byte.
const BYTE_ARRAY: u8 = 0x32;
const BOOL: u8 = 0x33;
/// Plus the number of elements, whose codes follow.
const TUPLE: u8 = 0x40;

/// Ends a byte string.
const END: u8 = 0;
/// Precedes an escaped byte, which is stored plus one.
const ESCAPE: u8 = 1;

/// The key type of a [`TypedKeyspace`](crate::TypedKeyspace). Keys sort as their [`Ord`] does.
///
/// | Type | Also accepted as an argument |
/// |---|---|
/// | `u8` to `u128`, `i8` to `i128`, `bool` | |
/// | `[u8; N]` of up to 255 bytes, such as a UUID | |
/// | `String` | `&str` |
/// | `Vec<u8>` | `&[u8]`, `[u8; N]`, `Bytes` |
/// | Tuples of two to five key types | Tuples of their arguments |
///
/// The encoding is a stored format, so implement this trait only through [`typed_key!`](crate::typed_key).
pub trait TypedKey: Sized {
    /// Writes the code of this type, which a keyspace stores to reject keys of another one.
    fn write_type(out: &mut Encoder);

    /// Consumes one key from the front of `input`. `None` unless that is the encoding of a key.
    fn read(input: &mut &[u8]) -> Option<Self>;
}

/// A key of type `K`, or a tuple of its leading elements such as `(7,)` for `(u64, String)`.
pub trait KeyPrefix<K> {
    /// Writes the encoding, whose bytes sort as the keys do.
    fn write(&self, out: &mut Encoder);

    /// Writes what all keys that start with this one have in common.
    fn write_start(&self, out: &mut Encoder) {
        self.write(out);
    }
}

/// A complete key of type `K`, owned or borrowed. See [`TypedKey`].
pub trait AsKey<K>: KeyPrefix<K> {}

/// The output of [`TypedKey`] and [`KeyPrefix`]. Only the built-in key types write bytes to it.
#[derive(Debug)]
pub struct Encoder(pub(super) Vec<u8>);

impl<K, T: KeyPrefix<K> + ?Sized> KeyPrefix<K> for &T {
    fn write(&self, out: &mut Encoder) {
        T::write(self, out);
    }

    fn write_start(&self, out: &mut Encoder) {
        T::write_start(self, out);
    }
}

impl<K, T: AsKey<K> + ?Sized> AsKey<K> for &T {}

// The exclusive or with `MIN` flips the sign bit of a signed integer, and leaves an unsigned one as it is.
macro_rules! impl_integers {
    ($($type:ty => $code:expr),*) => {$(
        impl TypedKey for $type {
            fn write_type(out: &mut Encoder) {
                out.0.push($code);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                let (bytes, rest) = input.split_first_chunk()?;
                *input = rest;
                Some(Self::from_be_bytes(*bytes) ^ Self::MIN)
            }
        }

        impl KeyPrefix<$type> for $type {
            fn write(&self, out: &mut Encoder) {
                out.0.extend_from_slice(&(*self ^ Self::MIN).to_be_bytes());
            }
        }

        impl AsKey<$type> for $type {}
    )*};
}

impl_integers!(
    u8 => UNSIGNED, u16 => UNSIGNED + 1, u32 => UNSIGNED + 2, u64 => UNSIGNED + 3, u128 => UNSIGNED + 4,
    i8 => SIGNED, i16 => SIGNED + 1, i32 => SIGNED + 2, i64 => SIGNED + 3, i128 => SIGNED + 4
);

impl TypedKey for bool {
    fn write_type(out: &mut Encoder) {
        out.0.push(BOOL);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        u8::read(input)?.try_into().ok()
    }
}

impl KeyPrefix<bool> for bool {
    fn write(&self, out: &mut Encoder) {
        out.0.push((*self).into());
    }
}

impl AsKey<bool> for bool {}

impl<const N: usize> TypedKey for [u8; N] {
    fn write_type(out: &mut Encoder) {
        const { assert!(N <= 255, "use Vec<u8> for keys of over 255 bytes") };
        out.0.extend([BYTE_ARRAY, N.to_le_bytes()[0]]);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        input.split_off(..N)?.try_into().ok()
    }
}

impl<const N: usize> KeyPrefix<[u8; N]> for [u8; N] {
    fn write(&self, out: &mut Encoder) {
        out.0.extend_from_slice(self);
    }
}

impl<const N: usize> AsKey<[u8; N]> for [u8; N] {}

impl TypedKey for Vec<u8> {
    fn write_type(out: &mut Encoder) {
        out.0.push(BYTES);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let len = input.iter().position(|byte| *byte == END)?;
        let (mut encoded, mut bytes) = (input[..len].iter(), Self::with_capacity(len));
        while let Some(&byte) = encoded.next() {
            bytes.push(match byte {
                ESCAPE => encoded
                    .next()
                    .map(|next| next - 1)
                    .filter(|byte| *byte <= ESCAPE)?,
                _ => byte,
            });
        }
        *input = &input[len + 1..];
        Some(bytes)
    }
}

impl TypedKey for String {
    fn write_type(out: &mut Encoder) {
        out.0.push(STRING);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(<Vec<u8>>::read(input)?).ok()
    }
}

fn write_escaped(bytes: &[u8], out: &mut Encoder) {
    out.0.reserve(bytes.len() + 1);
    for &byte in bytes {
        match byte {
            END | ESCAPE => out.0.extend_from_slice(&[ESCAPE, byte + 1]),
            _ => out.0.push(byte),
        }
    }
}

macro_rules! impl_strings {
    ($([$($generics:tt)*] $type:ty => $key:ty),*) => {$(
        impl<$($generics)*> KeyPrefix<$key> for $type {
            fn write(&self, out: &mut Encoder) {
                write_escaped(self.as_ref(), out);
                out.0.push(END);
            }

            fn write_start(&self, out: &mut Encoder) {
                write_escaped(self.as_ref(), out);
            }
        }

        impl<$($generics)*> AsKey<$key> for $type {}
    )*};
}

impl_strings!(
    [] str => String, [] String => String,
    [] [u8] => Vec<u8>, [const N: usize] [u8; N] => Vec<u8>, [] Vec<u8> => Vec<u8>, [] Bytes => Vec<u8>
);

/// For a tuple of the arguments `$given` as a prefix of keys that also have the elements `$rest`.
macro_rules! impl_tuple_prefix {
    ([$($given:ident $key:ident $at:tt),*] $($rest:ident)*) => {
        impl<$($key, $given: AsKey<$key>,)* $($rest),*> KeyPrefix<($($key,)* $($rest),*)> for ($($given,)*) {
            fn write(&self, out: &mut Encoder) {
                $(self.$at.write(out);)*
            }
        }
    };
}

macro_rules! impl_tuple {
    ($len:literal: $($given:ident $key:ident $at:tt),*) => {
        impl<$($key: TypedKey),*> TypedKey for ($($key,)*) {
            fn write_type(out: &mut Encoder) {
                out.0.push(TUPLE + $len);
                $($key::write_type(out);)*
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(($($key::read(input)?,)*))
            }
        }

        impl_tuple_prefix!([$($given $key $at),*]);

        impl<$($key, $given: AsKey<$key>),*> AsKey<($($key,)*)> for ($($given,)*) {}
    };
}

impl_tuple!(2: A K0 0, B K1 1);
impl_tuple!(3: A K0 0, B K1 1, C K2 2);
impl_tuple!(4: A K0 0, B K1 1, C K2 2, D K3 3);
impl_tuple!(5: A K0 0, B K1 1, C K2 2, D K3 3, E K4 4);

impl_tuple_prefix!([A K0 0] K1);
impl_tuple_prefix!([A K0 0] K1 K2);
impl_tuple_prefix!([A K0 0] K1 K2 K3);
impl_tuple_prefix!([A K0 0] K1 K2 K3 K4);
impl_tuple_prefix!([A K0 0, B K1 1] K2);
impl_tuple_prefix!([A K0 0, B K1 1] K2 K3);
impl_tuple_prefix!([A K0 0, B K1 1] K2 K3 K4);
impl_tuple_prefix!([A K0 0, B K1 1, C K2 2] K3);
impl_tuple_prefix!([A K0 0, B K1 1, C K2 2] K3 K4);
impl_tuple_prefix!([A K0 0, B K1 1, C K2 2, D K3 3] K4);

/// Consumes a key type from the front of `input`, and returns its name. `None` if it is unknown, or has tuples that are
/// nested deeper than `depth`.
pub(super) fn read_type_name(input: &mut &[u8], depth: u8) -> Option<String> {
    let code = *input.split_off_first()?;
    match (code & 0xf0, code & 0x0f) {
        (UNSIGNED, size @ 0..=4) => Some(format!("u{}", 8 << size)),
        (SIGNED, size @ 0..=4) => Some(format!("i{}", 8 << size)),
        (TUPLE, len @ 2..=5) => {
            let depth = depth.checked_sub(1)?;
            let names: Option<Vec<_>> = (0..len).map(|_| read_type_name(input, depth)).collect();
            Some(format!("({})", names?.join(", ")))
        }
        _ if code == BYTES => Some("Vec<u8>".to_owned()),
        _ if code == STRING => Some("String".to_owned()),
        _ if code == BYTE_ARRAY => Some(format!("[u8; {}]", u8::read(input)?)),
        _ if code == BOOL => Some("bool".to_owned()),
        _ => None,
    }
}
