//! A user as the `authUsers` bucket stores it.
use bytes::Bytes;
use varve_proto::authpb::UserAddOptions;
use varve_proto::wire::Fields;

/// `authpb.User`. The generated type rejects role names that are not UTF-8, which etcd stores.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct User {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) password: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}

/// Returns a record with each byte of its password hash replaced by `*`, even if the record is corrupt.
pub(super) fn mask_hash(record: &[u8]) -> Bytes {
    let mut masked = record.to_vec();
    for at in (0..record.len()).filter(|at| is_hash(&record[*at..])) {
        masked[at..record.len().min(at + HASH_BYTES)].fill(b'*');
    }
    masked.into()
}

/// Whether a pair from an unknown bucket is a user's: those begin with their key.
pub(super) fn is_user(key: &[u8], value: &[u8]) -> bool {
    let first = Fields::tolerant(value).next().and_then(Result::ok);
    let name = first.filter(|field| field.number == 1);
    name.is_some_and(|name| name.bytes().is_ok_and(|name| name == key))
}

/// The length of a bcrypt hash.
const HASH_BYTES: usize = 60;

fn is_hash(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [b'$', b'2', b'$', ..] | [b'$', b'2', b'a'..=b'z', b'$', ..]
    )
}
