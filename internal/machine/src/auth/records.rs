//! The three buckets of the auth store.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `auth` | `authEnabled` | one byte: 1 or 0; missing until it was enabled once |
//! | `auth` | `authRevision` | big-endian u64 |
//! | `authUsers` | name | `authpb.User` |
//! | `authRoles` | name | `authpb.Role` |

use bytes::Bytes;
use varve_backend::{Bucket, Direction, KeyRange, MAX_KEY_LEN, View};
use varve_mvcc::schema;
use varve_mvcc::store::WriteTxn;
use varve_proto::authpb::Role;
use varve_proto::prost::Message;
use varve_proto::rpc::RpcError;

use super::rules::{Rules, User};
use crate::error::StartError;

const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";

/// A name that is short enough to be a key in the database. A longer one would fail the backend, as it does in etcd.
pub(crate) struct RecordKey<'a>(&'a [u8]);

impl<'a> RecordKey<'a> {
    pub(crate) fn new(name: &'a [u8]) -> Result<Self, RpcError> {
        if name.len() > MAX_KEY_LEN {
            return Err(RpcError::InvalidAuthMgmt);
        }
        Ok(Self(name))
    }

    fn put(self, txn: &mut WriteTxn<'_>, bucket: Bucket, record: &impl Message) {
        txn.put_raw(
            bucket,
            Bytes::copy_from_slice(self.0),
            record.encode_to_vec().into(),
        );
    }
}

/// Reads everything.
pub(super) fn load(view: &View) -> Result<Rules, StartError> {
    let enabled = view.get(schema::AUTH, ENABLED)?;
    let mut rules = Rules {
        enabled: enabled.is_some_and(|value| value.as_ref() == [1]),
        revision: revision(view)?,
        ..Rules::default()
    };
    for role in all::<Role>(view, schema::AUTH_ROLES)? {
        rules.set_role(b"", Some(role));
    }
    for user in all::<User>(view, schema::AUTH_USERS)? {
        rules.insert_user(user);
    }
    Ok(rules)
}

fn revision(view: &View) -> Result<u64, StartError> {
    let Some(value) = view.get(schema::AUTH, REVISION)? else {
        return Ok(0);
    };
    let bytes = <[u8; 8]>::try_from(value.as_ref()).map_err(|_| {
        StartError::Other(format!(
            "authRevision has {} bytes, expected 8",
            value.len()
        ))
    })?;
    Ok(u64::from_be_bytes(bytes))
}

fn all<T: Message + Default>(view: &View, bucket: Bucket) -> Result<Vec<T>, StartError> {
    let mut records = Vec::new();
    let mut scan = view.scan(bucket, &KeyRange::all(), Direction::Forward)?;
    while let Some((key, value)) = scan.next()? {
        let record = T::decode(value).map_err(|e| {
            let name = String::from_utf8_lossy(&key).into_owned();
            StartError::Other(format!("failed to decode auth record {name:?}: {e}"))
        })?;
        records.push(record);
    }
    Ok(records)
}

pub(super) fn put_enabled(txn: &mut WriteTxn<'_>, enabled: bool) {
    let value = if enabled { &[1] } else { &[0] };
    txn.put_raw(
        schema::AUTH,
        Bytes::from_static(ENABLED),
        Bytes::from_static(value),
    );
}

pub(super) fn put_revision(txn: &mut WriteTxn<'_>, revision: u64) {
    let value = Bytes::copy_from_slice(&revision.to_be_bytes());
    txn.put_raw(schema::AUTH, Bytes::from_static(REVISION), value);
}

pub(super) fn put_user(txn: &mut WriteTxn<'_>, user: &User) -> Result<(), RpcError> {
    RecordKey::new(&user.name).map(|key| key.put(txn, schema::AUTH_USERS, user))
}

pub(super) fn delete_user(txn: &mut WriteTxn<'_>, name: &Bytes) {
    txn.delete_raw(schema::AUTH_USERS, name.clone());
}

pub(super) fn put_role(txn: &mut WriteTxn<'_>, role: &Role) -> Result<(), RpcError> {
    RecordKey::new(&role.name).map(|key| key.put(txn, schema::AUTH_ROLES, role))
}

pub(super) fn delete_role(txn: &mut WriteTxn<'_>, name: &Bytes) {
    txn.delete_raw(schema::AUTH_ROLES, name.clone());
}
