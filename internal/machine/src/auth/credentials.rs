//! Keeps the credentials in logged requests out of archives and fingerprints.
//!
//! A login carries the secret part of its simple token. At cluster version 3.4, a request that sets a password carries it
//! in plain text. An entry's fingerprint is a fast hash, so it tests a guess of the password if the rest is known.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use varve_proto::wire::{self, Field, Fields};

use super::password::{self, HashError};

const AUTHENTICATE: u32 = 1012;
const USER_ADD: u32 = 1100;
const USER_CHANGE_PASSWORD: u32 = 1103;
/// The plaintext password in each of those requests.
const PASSWORD: u32 = 2;
const SIMPLE_TOKEN: u32 = 3;
const SALT_BYTES: usize = 24;
/// A tag without its value. It replaces a request that cannot be parsed, and like that has no effect.
const MALFORMED: &[u8] = &[0x0a];
/// Not base64, so the request is rejected with the same error as for a password that is too long.
const INVALID_HASH: &str = "!";

/// Returns an entry's data without credentials, or `None` if it has none. A password that the entry has only in plain text
/// is hashed with `bcrypt_cost`.
pub fn remove(entry: &[u8], bcrypt_cost: u32) -> Result<Option<Vec<u8>>, HashError> {
    if !Fields::tolerant(entry).any(|field| field.is_ok_and(|field| is_auth(&field))) {
        return Ok(None);
    }
    // The state machine stops at an entry whose own fields cannot be parsed, so none is ever applied.
    let mut output = BytesMut::new();
    for (field, encoded) in split(entry).unwrap_or_default() {
        match field.bytes() {
            Ok(request) if is_auth(&field) => {
                let request = rewrite(field.number, request, bcrypt_cost)?;
                wire::put_len_delimited(&mut output, field.number, &request);
            }
            _ => output.extend_from_slice(encoded),
        }
    }
    Ok((output != entry).then(|| output.into()))
}

fn rewrite(kind: u32, request: &[u8], bcrypt_cost: u32) -> Result<BytesMut, HashError> {
    let Some(fields) = split(request) else {
        return Ok(MALFORMED.into());
    };
    let mut output = BytesMut::new();
    for (field, encoded) in &fields {
        if field.number != PASSWORD && (kind, field.number) != (AUTHENTICATE, SIMPLE_TOKEN) {
            output.extend_from_slice(encoded);
        }
    }
    if kind != AUTHENTICATE && has_bare_password(kind, request) {
        let hash = match password::hash(last(request, PASSWORD), bcrypt_cost) {
            Err(HashError::TooLong) => INVALID_HASH.to_owned(),
            hash => STANDARD.encode(hash?),
        };
        wire::put_len_delimited(&mut output, random_field(kind), hash.as_bytes());
    }
    Ok(output)
}

/// Precedes a plaintext password with a random one, which has no effect: protobuf keeps a field's last value.
///
/// [`remove`] drops both, so the fingerprint that an archive keeps cannot test a guess.
pub(crate) fn salt(entry: Bytes) -> Bytes {
    let mut output = BytesMut::new();
    let Some(fields) = split(&entry) else {
        return entry;
    };
    for (field, encoded) in fields {
        match field.bytes() {
            Ok(request) if is_auth(&field) && !last(request, PASSWORD).is_empty() => {
                let (mut random, mut salted) = ([0; SALT_BYTES], BytesMut::new());
                aws_lc_rs::rand::fill(&mut random).expect("AWS-LC aborts if it has no entropy");
                wire::put_len_delimited(&mut salted, PASSWORD, STANDARD.encode(random).as_bytes());
                salted.extend_from_slice(request);
                wire::put_len_delimited(&mut output, field.number, &salted);
            }
            _ => output.extend_from_slice(encoded),
        }
    }
    output.freeze()
}

/// Whether an entry has a password and no other secret, so that its fingerprint alone can test a guess. Only etcd 3.4 logs these.
pub fn is_guessable(entry: &[u8]) -> bool {
    let fields = Fields::tolerant(entry).map_while(Result::ok);
    fields.filter(is_auth).any(|field| {
        let request = field.bytes().unwrap_or_default();
        has_bare_password(field.number, request)
    })
}

fn is_auth(field: &Field<'_>) -> bool {
    matches!(field.number, AUTHENTICATE | USER_ADD | USER_CHANGE_PASSWORD)
}

/// The field of a login's token, or of the password's salted hash.
fn random_field(kind: u32) -> u32 {
    match kind {
        AUTHENTICATE => SIMPLE_TOKEN,
        USER_ADD => 4,
        _ => 3,
    }
}

fn has_bare_password(kind: u32, request: &[u8]) -> bool {
    !last(request, PASSWORD).is_empty() && last(request, random_field(kind)).is_empty()
}

/// The effective value of a string field.
fn last(message: &[u8], number: u32) -> &[u8] {
    let fields = Fields::tolerant(message).map_while(Result::ok);
    let matching = fields.filter(|field| field.number == number);
    let value = matching.filter_map(|field| field.bytes().ok()).last();
    value.unwrap_or_default()
}

/// Each field of a message with its encoding, or `None` if the message is malformed.
fn split(message: &[u8]) -> Option<Vec<(Field<'_>, &[u8])>> {
    let fields: Vec<_> = Fields::tolerant(message).collect::<Result<_, _>>().ok()?;
    let ends = fields.iter().skip(1).map(|next| next.offset);
    let fields = fields.iter().zip(ends.chain([message.len()]));
    Some(
        fields
            .map(|(field, end)| (field.clone(), &message[field.offset..end]))
            .collect(),
    )
}
