//! Rewrites a logged request so that it has the same effect on the stored state, but no password or token.
//!
//! A login carries the secret part of its simple token. At cluster version 3.4, a request that sets a password carries it
//! in plain text.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::BytesMut;
use varve_proto::wire::{self, Field, Fields};

use super::password::{self, HashError};

const AUTHENTICATE: u32 = 1012;
const USER_ADD: u32 = 1100;
const USER_CHANGE_PASSWORD: u32 = 1103;
/// The plaintext password in each of those requests.
const PASSWORD: u32 = 2;
const SIMPLE_TOKEN: u32 = 3;
/// A tag without its value. It replaces a request that cannot be parsed, and like that has no effect.
const MALFORMED: &[u8] = &[0x0a];
/// Not base64, so the request is rejected with the same error as for a password that is too long.
const INVALID_HASH: &str = "!";

/// Returns an entry's data without credentials, or `None` if it has none. A password that the entry has only in plain text
/// is hashed with `bcrypt_cost`.
pub fn remove(entry: &[u8], bcrypt_cost: u32) -> Result<Option<Vec<u8>>, HashError> {
    let is_auth =
        |field: &Field<'_>| matches!(field.number, AUTHENTICATE | USER_ADD | USER_CHANGE_PASSWORD);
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
    let hash_field = match kind {
        USER_ADD => 4,
        USER_CHANGE_PASSWORD => 3,
        _ => return Ok(output),
    };
    let last = |number| {
        let matching = fields.iter().filter(|(field, _)| field.number == number);
        let value = matching.rev().find_map(|(field, _)| field.bytes().ok());
        value.unwrap_or_default()
    };
    if last(hash_field).is_empty() && !last(PASSWORD).is_empty() {
        let hash = match password::hash(last(PASSWORD), bcrypt_cost) {
            Err(HashError::TooLong) => INVALID_HASH.to_owned(),
            hash => STANDARD.encode(hash?),
        };
        wire::put_len_delimited(&mut output, hash_field, hash.as_bytes());
    }
    Ok(output)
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
