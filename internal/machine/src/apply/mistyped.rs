//! Fields with a known number and the wrong wire type. etcd 3.7 accepts them from clients, logs them and skips them.
use bytes::{Bytes, BytesMut};
use varve_proto::prost::{DecodeError, Message};
use varve_proto::wire::{self, Fields, Shape, Value};

/// What a decoder does with such a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistyped {
    /// Fails, like etcd up to 3.6.
    Reject,
    /// Ignores the field, like etcd 3.7.
    Skip,
}

impl Mistyped {
    pub(super) fn decode<M: Message + Default>(
        self,
        message: &Bytes,
        shape: &Shape,
    ) -> Result<M, DecodeError> {
        wire::decode(message.clone(), shape).or_else(|error| {
            let accepts = |probe: &[u8]| M::decode(probe).is_ok();
            let stripped = (self == Self::Skip).then(|| strip(message, shape, &accepts));
            wire::decode(stripped.flatten().ok_or(error)?.freeze(), shape)
        })
    }

    /// The fields of a message in which every known field is a message.
    pub(super) fn message_fields(
        self,
        message: &[u8],
    ) -> impl Iterator<Item = Result<wire::Field<'_>, varve_proto::Error>> {
        Fields::tolerant(message).filter(move |field| {
            self == Self::Reject || !field.as_ref().is_ok_and(|field| field.bytes().is_err())
        })
    }
}

/// Copies the fields whose wire type the decoder `accepts` with an empty value. Recurses only as deep as `shape`.
fn strip(message: &[u8], shape: &Shape, accepts: &dyn Fn(&[u8]) -> bool) -> Option<BytesMut> {
    let mut out = BytesMut::new();
    for field in Fields::tolerant(message) {
        let field = field.ok()?;
        let varint = |value| {
            let mut out = BytesMut::new();
            wire::put_varint(&mut out, u64::from(field.number) << 3);
            wire::put_varint(&mut out, value);
            out
        };
        let framed = |content: &[u8]| {
            let mut out = BytesMut::new();
            wire::put_len_delimited(&mut out, field.number, content);
            out
        };
        let inner = shape
            .messages
            .iter()
            .find(|(number, _)| *number == field.number);
        out.extend_from_slice(&match (&field.value, inner) {
            (Value::Varint(value), _) if accepts(&varint(0)) => varint(*value),
            (Value::Len(content, _), Some((_, inner))) => {
                framed(&strip(content, inner, &|probe| accepts(&framed(probe)))?)
            }
            (Value::Len(content, _), None) if accepts(&framed(&[])) => framed(content),
            // No request has fixed-width fields or groups.
            _ => continue,
        });
    }
    Some(out)
}
