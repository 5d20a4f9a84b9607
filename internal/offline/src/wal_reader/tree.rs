//! A message as a tree of named values, decoded from its bytes by a schema.
//!
//! Stricter than a decoder that serves a program: a known field of the wrong wire type is an error, as
//! for the codec of etcd up to 3.6, which is how a request of the v2 store is told from the others.
use varve_proto::wire::{self, Fields};

use super::schema::{Field, Kind, Message, Presence};

/// A message nested deeper is shown as bytes, so that no entry can exhaust the stack. etcd takes 128
/// transactions in each other by default, which are two messages each.
const MAX_DEPTH: usize = 300;
pub(crate) const REMOVED: &[u8] = b"<value removed>";
/// The directory of the v2 API's users. Their values contain password hashes.
pub(crate) const V2_USERS: &[u8] = b"/2/users/";

/// A decoded message; values in the order of the schema, repeated ones in the order they came.
#[derive(Clone, Debug)]
pub(crate) struct Tree<'a> {
    pub(crate) values: Vec<(&'static Field, Value<'a>)>,
    /// Numbers of fields the schema does not know.
    pub(crate) unknown: Vec<u64>,
}

/// A value of a field.
#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Unsigned(u64),
    Signed(i64),
    Bool(bool),
    Bytes(&'a [u8]),
    Text(&'a [u8]),
    Enum(i64, &'static [&'static str]),
    Message(Tree<'a>),
}

/// The bytes are not a message of the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl<'a> Tree<'a> {
    pub(crate) fn decode(schema: &Message, bytes: &'a [u8]) -> Result<Self, Malformed> {
        decode(schema, bytes, 0)
    }

    /// The last value of a field.
    pub(crate) fn get(&self, name: &str) -> Option<&Value<'a>> {
        self.values
            .iter()
            .rev()
            .find(|(field, _)| field.name == name)
            .map(|(_, value)| value)
    }

    /// The bytes of a field; none when it is absent.
    pub(crate) fn bytes(&self, name: &str) -> &'a [u8] {
        match self.get(name) {
            Some(Value::Bytes(bytes) | Value::Text(bytes)) => bytes,
            _ => &[],
        }
    }

    /// Replaces the passwords, password hashes and tokens in an `InternalRaftRequest` or a v2 request.
    pub(crate) fn without_secrets(&self) -> Self {
        let mut tree = self.clone();
        tree.remove_own_secrets();
        for (_, value) in &mut tree.values {
            if let Value::Message(inner) = value {
                inner.remove_own_secrets();
            }
        }
        tree
    }

    fn remove_own_secrets(&mut self) {
        let is_v2_user = self.bytes("Path").starts_with(V2_USERS);
        for (field, value) in &mut self.values {
            let is_secret = match field.name {
                "password" | "hashedPassword" | "simple_token" => true,
                "Val" | "PrevValue" => is_v2_user,
                _ => false,
            };
            if is_secret {
                *value = Value::Text(REMOVED);
            }
        }
    }

    /// Calls `visit` on this message and on every one in it.
    pub(crate) fn walk(&self, visit: &mut impl FnMut(&Self)) {
        visit(self);
        for (_, value) in &self.values {
            if let Value::Message(inner) = value {
                inner.walk(visit);
            }
        }
    }
}

impl Value<'_> {
    fn is_zero(&self) -> bool {
        match self {
            Self::Unsigned(n) => *n == 0,
            Self::Signed(n) | Self::Enum(n, _) => *n == 0,
            Self::Bool(b) => !b,
            Self::Bytes(b) | Self::Text(b) => b.is_empty(),
            Self::Message(_) => false,
        }
    }
}

fn decode<'a>(schema: &Message, bytes: &'a [u8], depth: usize) -> Result<Tree<'a>, Malformed> {
    let mut found: Vec<(usize, &'static Field, Value<'a>)> = Vec::new();
    let mut unknown = Vec::new();
    for encoded in Fields::tolerant(bytes) {
        let encoded = encoded.map_err(|_| Malformed)?;
        let number = u64::from(encoded.number);
        let Some((position, field)) = schema.find(number) else {
            unknown.push(number);
            continue;
        };
        let value = value(field.kind, &encoded.value, depth)?;
        found.push((position, field, value));
    }
    found.sort_by_key(|(position, _, _)| *position);
    let mut values: Vec<(&'static Field, Value<'a>)> = Vec::with_capacity(found.len());
    for (_, field, value) in found {
        // Of a field that is there once the last counts.
        if field.presence != Presence::Repeated {
            values.pop_if(|(last, _)| last.number == field.number);
        }
        values.push((field, value));
    }
    values.retain(|(field, value)| field.presence != Presence::Plain || !value.is_zero());
    Ok(Tree { values, unknown })
}

fn value<'a>(kind: Kind, encoded: &wire::Value<'a>, depth: usize) -> Result<Value<'a>, Malformed> {
    use wire::Value::{Len, Varint};
    Ok(match (kind, encoded) {
        (Kind::Unsigned, &Varint(number)) => Value::Unsigned(number),
        (Kind::Signed, &Varint(number)) => Value::Signed(number.cast_signed()),
        (Kind::Bool, &Varint(number)) => Value::Bool(number != 0),
        (Kind::Enum(names), &Varint(number)) => Value::Enum(number.cast_signed(), names),
        (Kind::Text, &Len(bytes, _)) => Value::Text(bytes),
        (Kind::Message(schema), &Len(bytes, _)) if depth < MAX_DEPTH => {
            Value::Message(decode(schema, bytes, depth + 1)?)
        }
        (Kind::Bytes | Kind::Message(_), &Len(bytes, _)) => Value::Bytes(bytes),
        _ => return Err(Malformed),
    })
}

#[cfg(test)]
mod tests;
