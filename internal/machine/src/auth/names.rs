//! The names and the password of a logged request. etcd before 3.7 accepts any bytes, which the decoded request loses.

use bytes::Bytes;
use varve_proto::wire::Fields;

/// The lowest field number of an auth request in `InternalRaftRequest`.
const FIRST_AUTH_FIELD: u32 = 1000;

#[derive(Debug)]
pub(super) struct Names {
    /// The user or role that the request is about.
    pub(super) subject: Bytes,
    /// The role that is granted to the user or revoked, or the plaintext password.
    pub(super) second: Bytes,
}

impl Names {
    /// Reads the first two fields of the auth request in an entry.
    pub(super) fn of(entry: &Bytes) -> Self {
        let request = last_field(entry, |number| number >= FIRST_AUTH_FIELD);
        Self {
            subject: last_field(&request, |number| number == 1),
            second: last_field(&request, |number| number == 2),
        }
    }
}

fn last_field(message: &Bytes, matches: impl Fn(u32) -> bool) -> Bytes {
    let fields = Fields::tolerant(message).map_while(Result::ok);
    let ranges = fields
        .filter(|field| matches(field.number))
        .filter_map(|field| field.range().ok());
    // A copy, because a name outlives the buffer of its entry.
    ranges
        .last()
        .map_or_default(|range| Bytes::copy_from_slice(&message[range]))
}
