//! Tuples of value codecs (`docs/formats/keyspaces.md`).

use std::borrow::{Borrow, Cow};

use super::value::{CodecError, ValueCodec};

const MAX_NAME_BYTES: usize = 256;

/// The name of a tuple's codec, such as `(str,u64)`, which must be a constant.
struct Name {
    bytes: [u8; MAX_NAME_BYTES],
    len: usize,
}

impl Name {
    const fn of(elements: &[&str]) -> Self {
        let (mut bytes, mut len, mut at) = ([b'('; MAX_NAME_BYTES], 1, 0);
        while at < elements.len() {
            let element = elements[at].as_bytes();
            let end = len + element.len();
            assert!(
                end < MAX_NAME_BYTES,
                "the names of a tuple's codecs are too long"
            );
            bytes
                .split_at_mut(end)
                .0
                .split_at_mut(len)
                .1
                .copy_from_slice(element);
            at += 1;
            bytes[end] = if at < elements.len() { b',' } else { b')' };
            len = end + 1;
        }
        Self { bytes, len }
    }

    const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(name) => name,
            Err(_) => unreachable!(),
        }
    }
}

fn push_element(out: &mut Vec<u8>, element: &[u8]) -> Result<(), CodecError> {
    out.extend(u32::try_from(element.len())?.to_be_bytes());
    out.extend_from_slice(element);
    Ok(())
}

fn take_element<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], CodecError> {
    let split = input
        .split_first_chunk()
        .and_then(|(len, rest)| rest.split_at_checked(u32::from_be_bytes(*len).try_into().ok()?));
    let (element, rest) = split.ok_or("the tuple is truncated")?;
    *input = rest;
    Ok(element)
}

/// The last element takes the remaining bytes, so it needs no length.
macro_rules! impl_tuple {
    ($($codec:ident $at:tt),*; $last:ident $last_at:tt) => {
        impl<$($codec,)* $last> ValueCodec for ($($codec,)* $last)
        where
            $($codec: ValueCodec<Value: Borrow<<$codec as ValueCodec>::Input>>,)*
            $last: ValueCodec<Value: Borrow<<$last as ValueCodec>::Input>>,
        {
            const NAME: &'static str = const { Name::of(&[$($codec::NAME,)* $last::NAME]) }.as_str();
            type Input = Self::Value;
            type Value = ($($codec::Value,)* $last::Value);

            fn encode(value: &Self::Input) -> Result<Cow<'_, [u8]>, CodecError> {
                let mut out = Vec::new();
                $(push_element(&mut out, &$codec::encode(value.$at.borrow())?)?;)*
                out.extend_from_slice(&$last::encode(value.$last_at.borrow())?);
                Ok(out.into())
            }

            fn decode(mut bytes: &[u8]) -> Result<Self::Value, CodecError> {
                Ok(($($codec::decode(take_element(&mut bytes)?)?,)* $last::decode(bytes)?))
            }
        }
    };
}

impl_tuple!(A 0; B 1);
impl_tuple!(A 0, B 1; C 2);
impl_tuple!(A 0, B 1, C 2; D 3);
impl_tuple!(A 0, B 1, C 2, D 3; E 4);
