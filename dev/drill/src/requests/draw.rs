//! Draws the fields of a message. Values come from small pools, so that requests refer to each other's keys, leases and
//! users. A field without a rule of its own is drawn by its type.

use fastrand::Rng;
use protox::prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::{Form, LEASES, MAX_REQUEST_BYTES, MAX_TXN_OPS, PASSWORDS};

/// The fields in order. A repeated field has one entry per element.
pub(super) type Message = Vec<(FieldDescriptor, Field)>;

#[derive(Clone, Debug)]
pub(super) enum Field {
    Varint(i64),
    Bytes(Vec<u8>),
    Message(Message),
}

const BOUNDARIES: [i64; 6] = [0, 1, -1, 1 << 32, i64::MAX, i64::MIN];
const KEYS: [&[u8]; 7] = [b"a", b"a", b"a/1", b"a/2", b"b", b"c", b"d"];
const ODD_KEYS: [&[u8]; 5] = [b"", b"\0", b"a\0", b"\xff", b"\xff\xff"];
const RANGE_ENDS: [&[u8]; 7] = [b"\0", b"a", b"a0", b"b", b"b", b"c", b"e"];
/// A bcrypt hash of an unknown password, in base64.
const HASH: &str =
    "JDJhJDA0JGFhYWFhYWFhYWFhYWFhYWFhYWFhYS5hYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFh";
const MAX_DEPTH: usize = 5;

pub(super) struct Drawer<'a> {
    pub(super) rng: &'a mut Rng,
    /// An estimate of the store's revision.
    pub(super) revision: i64,
    pub(super) form: Form,
}

impl Drawer<'_> {
    pub(super) fn message(&mut self, descriptor: &MessageDescriptor, depth: usize) -> Message {
        let mut arms = Vec::new();
        for oneof in descriptor.oneofs() {
            arms.extend(self.rng.choice(oneof.fields()).filter(|_| !self.is_rare()));
        }
        let mut message = Message::new();
        for field in descriptor.fields() {
            let count = if field.containing_oneof().is_some() {
                usize::from(arms.contains(&field))
            } else if !field.is_list() {
                usize::from(self.rng.u8(..100) < presence(&field))
            } else if depth == 0 && self.is_rare() {
                MAX_TXN_OPS + self.rng.usize(..2)
            } else if depth < MAX_DEPTH {
                self.rng.usize(..3)
            } else {
                0
            };
            for _ in 0..count {
                message.push((field.clone(), self.field(&field, depth)));
            }
        }
        message
    }

    fn is_rare(&mut self) -> bool {
        self.rng.u8(..25) == 0
    }

    fn pick<T: Copy>(&mut self, usual: &[T], rare: &[T]) -> T {
        let pool = if self.is_rare() { rare } else { usual };
        pool[self.rng.usize(..pool.len())]
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> Field {
        match field.kind() {
            Kind::Message(descriptor) => Field::Message(self.message(&descriptor, depth + 1)),
            Kind::Bool => Field::Varint(1),
            Kind::Enum(values) => {
                let known: Vec<_> = values.values().map(|value| value.number().into()).collect();
                Field::Varint(self.pick(&known, &[9, -1]))
            }
            Kind::Bytes => Field::Bytes(self.bytes(field.name())),
            Kind::String if self.form == Form::InvalidText => Field::Bytes(b"caf\xe9".to_vec()),
            Kind::String => Field::Bytes(self.string(field).into()),
            Kind::Uint64 => Field::Varint(self.rng.i64(0..2)),
            _ => Field::Varint(self.integer(field.name())),
        }
    }

    fn integer(&mut self, name: &str) -> i64 {
        const MAX_TTL: i64 = 9_000_000_000;
        let usual = match name {
            "TTL" => {
                return self.pick(
                    &[3000, 5000],
                    &[0, -1, 1, MAX_TTL, MAX_TTL + 1, i64::MAX, i64::MIN],
                );
            }
            "lease" | "ID" => self.rng.i64(LEASES),
            _ if name.contains("rev") => {
                self.revision + 3 - self.rng.i64(0..30).min(self.revision + 2)
            }
            _ => self.rng.i64(0..4),
        };
        self.pick(&[usual], &BOUNDARIES)
    }

    fn bytes(&mut self, name: &str) -> Vec<u8> {
        match name {
            "value" if self.is_rare() => vec![b'v'; self.pick(&[500], &[MAX_REQUEST_BYTES + 1])],
            "value" => self.pick(&[b"x", b"y", b"z"], &[b"\xff"]).to_vec(),
            "range_end" => self.pick(&RANGE_ENDS, &ODD_KEYS).to_vec(),
            _ => self.pick(&KEYS, &ODD_KEYS).to_vec(),
        }
    }

    fn string(&mut self, field: &FieldDescriptor) -> String {
        let long = "x".repeat(73);
        let odd = ["", " ", "caf\u{e9}", "a\0b", &long];
        let is_role =
            field.name() == "role" || field.parent_message().name().starts_with("AuthRole");
        match field.name() {
            _ if is_role => self.pick(&["r", "r", "s", "root"], &odd),
            "password" => self.pick(&PASSWORDS, &odd),
            "hashedPassword" => self.pick(&[HASH, "not base64"], &odd),
            "version" => self.pick(&["3.3", "3.4", "3.5.0", "3.6", "3.7", "9.9", "3"], &odd),
            "peerURLs" => self.pick(
                &[
                    "http://127.0.0.1:1",
                    "https://127.0.0.1:2",
                    "HTTP://127.0.0.1:3",
                    "unix://socket:4",
                ],
                &[
                    "",
                    "127.0.0.1:1",
                    "http://127.0.0.1",
                    "http://127.0.0.1:1/path",
                    "ftp://127.0.0.1:1",
                ],
            ),
            _ => self.pick(&["alice", "bob", "bob", "root"], &odd),
        }
        .to_owned()
    }
}

/// The percentage of messages that have the field.
fn presence(field: &FieldDescriptor) -> u8 {
    let is_revision = field.name().contains("revision");
    match (field.kind(), field.name()) {
        (_, "ignore_value" | "ignore_lease" | "hashedPassword" | "options") => 8,
        (_, "range_end") => 45,
        (_, "lease") if field.parent_message().name() == "PutRequest" => 15,
        _ if is_revision && field.parent_message().name() == "RangeRequest" => 12,
        (Kind::Bool, _) | (_, "limit" | "watch_id") => 30,
        (Kind::Enum(_), _) | (_, "start_revision") => 70,
        _ => 96,
    }
}
