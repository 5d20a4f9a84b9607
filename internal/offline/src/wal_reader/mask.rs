//! Overwrites the credentials in an entry's bytes, for the outputs that show them undecoded.
use std::borrow::Cow;
use std::ops::Range;

use varve_proto::raftpb::Entry;
use varve_proto::wire::{Field, Fields};

use super::request::Request;
use super::tree::{V2_USERS, Value};

const MASK: u8 = b'*';
/// `authenticate`, `auth_user_add` and `auth_user_change_password` in `InternalRaftRequest`.
const AUTH_REQUESTS: [u32; 3] = [1012, USER_ADD, 1103];
const USER_ADD: u32 = 1100;
/// The encoded tags of those requests, and of the header, which precedes them.
const TAGS: [[u8; 2]; 4] = [[0xa2, 0x3f], [0xe2, 0x44], [0xfa, 0x44], [0xa2, 0x06]];
/// The field of a v2 request in `InternalRaftRequest`.
const V2: u32 = 2;

/// Returns an entry's data with each byte of a password, a password hash or a token replaced by `*`.
///
/// In an entry that is malformed or of an unknown kind, that is everything after the first place at which an auth request
/// could start.
pub(crate) fn mask(entry: &Entry) -> Cow<'_, [u8]> {
    let data = entry.data.as_deref().unwrap_or_default();
    let mut secrets = v2_secrets(data, 0);
    for field in Fields::tolerant(data).map_while(Result::ok) {
        let (Ok(content), Ok(range)) = (field.bytes(), field.range()) else {
            continue;
        };
        if AUTH_REQUESTS.contains(&field.number) {
            secrets.extend(auth_secrets(field.number, content, range.start));
        } else if field.number == V2 {
            secrets.extend(v2_secrets(content, range.start));
        }
    }
    if !is_understood(entry) {
        let tag = data
            .windows(2)
            .position(|pair| TAGS.iter().any(|tag| pair == tag));
        secrets.extend(tag.map(|at| at + 2..data.len()));
        let mut paths = data.windows(V2_USERS.len());
        secrets.extend(
            paths
                .position(|path| path == V2_USERS)
                .map(|at| at..data.len()),
        );
    }
    let mut masked = Cow::Borrowed(data);
    for range in secrets {
        masked.to_mut()[range].fill(MASK);
    }
    masked
}

/// Whether all of the entry's bytes belong to the fields of a known request.
fn is_understood(entry: &Entry) -> bool {
    match Request::of(entry) {
        Request::Internal(tree) => {
            // A header with unknown fields may have swallowed the request.
            let has_valid_header = match tree.get("header") {
                Some(Value::Message(header)) => header.unknown.is_empty(),
                _ => true,
            };
            tree.unknown.is_empty() && has_valid_header
        }
        Request::V2(tree) => tree.unknown.is_empty(),
        Request::Unknown => false,
        Request::Empty | Request::ConfChange(_) | Request::ConfChangeV2(_) => true,
    }
}

/// Everything in an auth request but the user's name and options. `request` starts at `base` in its entry.
fn auth_secrets(kind: u32, request: &[u8], base: usize) -> Vec<Range<usize>> {
    let fields = Fields::tolerant(request).map_while(Result::ok);
    fields
        .filter(|field| field.number != 1 && (kind, field.number) != (USER_ADD, 3))
        .filter_map(|field| field.range().ok())
        .map(|range| base + range.start..base + range.end)
        .collect()
}

/// `Val` and `PrevValue`, if `request` is a v2 request for a user's record.
fn v2_secrets(request: &[u8], base: usize) -> Vec<Range<usize>> {
    let fields = || Fields::tolerant(request).map_while(Result::ok);
    let is_user_path = |field: Field<'_>| {
        field.number == 3 && field.bytes().is_ok_and(|path| path.starts_with(V2_USERS))
    };
    if !fields().any(is_user_path) {
        return Vec::new();
    }
    fields()
        .filter(|field| matches!(field.number, 4 | 6))
        .filter_map(|field| field.range().ok())
        .map(|range| base + range.start..base + range.end)
        .collect()
}
