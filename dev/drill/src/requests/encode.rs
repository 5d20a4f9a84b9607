//! Encodes a drawn message as protobuf or JSON, in any [`Form`].

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fastrand::Rng;
use protox::prost_reflect::{FieldDescriptor, Kind};
use serde_json::{Map, Value, json};

use super::Form;
use super::draw::{Field, Message};

const VARINT: u32 = 0;
const LENGTH_DELIMITED: u32 = 2;
const FIXED32: u32 = 5;
const UNKNOWN_FIELD: u32 = 900;

pub(super) fn protobuf(rng: &mut Rng, message: &Message, form: Form) -> Vec<u8> {
    let mut bytes = Encoder::new(rng, message, form).protobuf(message);
    if form == Form::Truncated {
        bytes.truncate(rng.usize(..=bytes.len()));
        // The key of a field that has no value.
        bytes.extend(rng.bool().then_some(0x7a));
    }
    bytes
}

pub(super) fn json(rng: &mut Rng, message: &Message, form: Form) -> String {
    let mut text = Encoder::new(rng, message, form).json(message).to_string();
    if form == Form::Truncated {
        text.truncate(text.floor_char_boundary(rng.usize(..text.len())));
    }
    text
}

struct Encoder<'a> {
    rng: &'a mut Rng,
    form: Form,
    /// The number of fields before the one that gets another type.
    until_mistyped: Option<usize>,
}

impl<'a> Encoder<'a> {
    fn new(rng: &'a mut Rng, message: &Message, form: Form) -> Self {
        let until_mistyped =
            (form == Form::Mistyped).then(|| rng.usize(..count_fields(message).max(1)));
        Self {
            rng,
            form,
            until_mistyped,
        }
    }

    fn deviates(&mut self) -> bool {
        self.form == Form::Unusual && self.rng.u8(..4) == 0
    }

    fn mistypes(&mut self) -> bool {
        let left = self.until_mistyped;
        self.until_mistyped = left.and_then(|left| left.checked_sub(1));
        left == Some(0)
    }

    fn protobuf(&mut self, message: &Message) -> Vec<u8> {
        let mut fields = message.clone();
        if self.form != Form::ExplicitDefaults {
            fields.retain(|(field, value)| !is_plain(field) || !is_default(value));
        } else if let Some((first, _)) = message.first() {
            // If the field has a value too, that overrides the default.
            for field in first.parent_message().fields().filter(is_plain) {
                if self.rng.bool() {
                    fields.insert(0, (field.clone(), default_of(&field)));
                }
            }
        }
        if self.deviates() {
            fields.sort_by_key(|(field, _)| std::cmp::Reverse(field.number()));
        }
        let mut out = Vec::new();
        for (field, value) in &fields {
            let number = field.number();
            if self.deviates() {
                self.delimited(&mut out, UNKNOWN_FIELD, b"unknown");
            }
            match value {
                _ if self.mistypes() => {
                    self.varint(&mut out, (number << 3 | FIXED32).into());
                    out.extend([1, 0, 0, 0]);
                }
                Field::Varint(value) => {
                    self.varint(&mut out, (number << 3 | VARINT).into());
                    self.varint(&mut out, value.cast_unsigned());
                }
                Field::Bytes(bytes) => self.delimited(&mut out, number, bytes),
                Field::Message(inner) => {
                    let bytes = self.protobuf(inner);
                    self.delimited(&mut out, number, &bytes);
                    // A decoder merges the occurrences of a message.
                    if is_plain(field) && self.deviates() {
                        self.delimited(&mut out, number, b"");
                    }
                }
            }
        }
        out
    }

    fn delimited(&mut self, out: &mut Vec<u8>, number: u32, bytes: &[u8]) {
        self.varint(out, (number << 3 | LENGTH_DELIMITED).into());
        self.varint(out, bytes.len() as u64);
        out.extend(bytes);
    }

    fn varint(&mut self, out: &mut Vec<u8>, value: u64) {
        prost::encoding::encode_varint(value, out);
        if value < 1 << 21
            && self.deviates()
            && let Some(last) = out.last_mut()
        {
            *last |= 0x80;
            out.push(0);
        }
    }

    fn json(&mut self, message: &Message) -> Value {
        let mut object = Map::new();
        let is_camel_case = self.deviates();
        for (field, value) in message {
            let value = match (field.kind(), value) {
                _ if self.mistypes() => json!([[]]),
                (_, Field::Message(inner)) => self.json(inner),
                (Kind::String, Field::Bytes(text)) => String::from_utf8_lossy(text).into(),
                (_, Field::Bytes(bytes)) => BASE64_STANDARD.encode(bytes).into(),
                (Kind::Bool, Field::Varint(value)) => (*value != 0).into(),
                (Kind::Enum(values), Field::Varint(number)) => {
                    let known = i32::try_from(*number)
                        .ok()
                        .and_then(|number| values.get_value(number));
                    known
                        .filter(|_| !self.deviates())
                        .map_or((*number).into(), |value| value.name().into())
                }
                (_, Field::Varint(value)) if self.deviates() => (*value).into(),
                (_, Field::Varint(value)) => value.to_string().into(),
            };
            let name = if is_camel_case {
                field.json_name()
            } else {
                field.name()
            };
            if !field.is_list() {
                let is_null = is_plain(field) && self.deviates() && self.deviates();
                object.insert(name.to_owned(), if is_null { Value::Null } else { value });
            } else if let Value::Array(items) = object.entry(name).or_insert(json!([])) {
                items.push(value);
            }
        }
        if self.deviates() {
            object.insert("unknown".to_owned(), json!({"a": [1]}));
        }
        object.into()
    }
}

/// Whether the field is neither repeated nor part of a `oneof`.
fn is_plain(field: &FieldDescriptor) -> bool {
    !field.is_list() && field.containing_oneof().is_none()
}

fn is_default(value: &Field) -> bool {
    matches!(value, Field::Varint(0)) || matches!(value, Field::Bytes(bytes) if bytes.is_empty())
}

fn default_of(field: &FieldDescriptor) -> Field {
    match field.kind() {
        Kind::Message(_) => Field::Message(Message::new()),
        Kind::Bytes | Kind::String => Field::Bytes(Vec::new()),
        _ => Field::Varint(0),
    }
}

/// The number of fields in the canonical encoding.
fn count_fields(message: &Message) -> usize {
    let count = |(_, value): &(_, Field)| match value {
        Field::Message(inner) => 1 + count_fields(inner),
        _ => 1,
    };
    let encoded = message
        .iter()
        .filter(|(field, value)| !is_plain(field) || !is_default(value));
    encoded.map(count).sum()
}
