//! Validates records against etcd's schema, so that a member can start from those that pass.
use bytes::Bytes;
use prost::Message;
use varve_backend::Bucket;
use varve_machine::apply::downgrade::Downgrade;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::authpb::Role;
use varve_proto::etcdserverpb::AlarmMember;
use varve_proto::leasepb::Lease;
use varve_proto::mvccpb::KeyValue;
use varve_raftnode::membership::Member;

use crate::dump_db::user::User;

/// The ID that ties an embedded database to its log.
pub(in crate::dump_db) const META_SESSION: &str = "varveSession";
/// The ages of an embedded database's revisions.
const META_RETENTION: &str = "varveRetention";

/// A row of the `key` bucket.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) key: RowKey,
    pub(crate) kv: KeyValue,
    /// The encoded `kv`, as stored.
    pub(crate) stored: Bytes,
}

impl Row {
    /// Decodes a row. Unless a checksum covers it, its fields must also be consistent.
    pub(super) fn decode(key: &[u8], stored: Bytes, is_checksummed: bool) -> Option<Self> {
        let row = Self {
            key: RowKey::decode(key).ok()?,
            kv: KeyValue::decode(stored.clone()).ok()?,
            stored,
        };
        (is_checksummed || row.is_consistent()).then_some(row)
    }

    fn is_consistent(&self) -> bool {
        let (kv, main) = (&self.kv, self.key.revision.main);
        if self.is_placeholder() {
            return self.stored.is_empty() && !self.key.tombstone;
        }
        // A corrupt field tag decodes as an unknown field, which is not encoded again.
        kv.encoded_len() == self.stored.len()
            && if self.key.tombstone {
                kv.value.is_empty() && kv.version == 0
            } else {
                kv.mod_revision == main
                    && (1..=main).contains(&kv.create_revision)
                    && kv.version > 0
            }
    }

    /// Whether this is the row without a key that `--bump-revision` writes.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.kv.key.is_empty()
    }
}

/// Whether a member can decode this record of a bucket other than `key` at startup. A snapshot's digest does not prove
/// that, because the member computes it over whatever its disk returns.
pub(in crate::dump_db) fn is_loadable(bucket: Bucket, key: &[u8], value: &[u8]) -> bool {
    let name = std::str::from_utf8(key).unwrap_or_default();
    match (bucket, name) {
        (schema::LEASE, _) => Lease::decode(value).is_ok(),
        (schema::AUTH_USERS, _) => User::decode(value).is_ok(),
        (schema::AUTH_ROLES, _) => Role::decode(value).is_ok(),
        (schema::ALARM, _) => AlarmMember::decode(key).is_ok(),
        (schema::META, schema::META_CONSISTENT_INDEX | schema::META_TERM)
        | (schema::AUTH, "authRevision") => value.len() == 8,
        (schema::META, schema::META_SCHEDULED_COMPACT | schema::META_FINISHED_COMPACT) => {
            RowKey::decode(value).is_ok()
        }
        (schema::CLUSTER, "downgrade") => serde_json::from_slice::<Downgrade>(value).is_ok(),
        (schema::MEMBERS, _) => serde_json::from_slice::<Member>(value).is_ok(),
        (schema::MEMBERS_REMOVED, _) => u64::from_str_radix(name, 16).is_ok(),
        _ => true,
    }
}

/// Whether etcd or `Db` could have written this record to this bucket.
pub(crate) fn is_valid(bucket: Bucket, key: &[u8], value: &Bytes) -> bool {
    let name = std::str::from_utf8(key).unwrap_or_default();
    match bucket {
        schema::KEY => Row::decode(key, value.clone(), false).is_some(),
        schema::META => match name {
            schema::META_CONSISTENT_INDEX | schema::META_TERM | META_SESSION => value.len() == 8,
            schema::META_SCHEDULED_COMPACT | schema::META_FINISHED_COMPACT => {
                RowKey::decode(value).is_ok()
            }
            META_RETENTION => value.len().is_multiple_of(16),
            schema::META_CONF_STATE => is_json_object(value),
            schema::META_STORAGE_VERSION => is_version(value),
            _ => false,
        },
        schema::LEASE => canonical::<Lease>(value)
            .is_some_and(|lease| lease.id.to_be_bytes() == key && lease.ttl > 0),
        schema::AUTH => match name {
            "authEnabled" => matches!(value[..], [0 | 1]),
            "authRevision" => value.len() == 8,
            _ => false,
        },
        schema::AUTH_USERS => canonical::<User>(value).is_some_and(|user| user.name == key),
        schema::AUTH_ROLES => canonical::<Role>(value).is_some_and(|role| role.name == key),
        schema::CLUSTER => match name {
            "clusterVersion" => is_version(value),
            "downgrade" => is_json_object(value),
            _ => false,
        },
        schema::MEMBERS => u64::from_str_radix(name, 16).is_ok() && is_json_object(value),
        schema::MEMBERS_REMOVED => u64::from_str_radix(name, 16).is_ok() && value == "removed",
        schema::ALARM => {
            value.is_empty() && AlarmMember::decode(key).is_ok_and(|alarm| alarm.alarm > 0)
        }
        _ => false,
    }
}

/// Decodes a message that has no unknown fields.
fn canonical<M: Message + Default>(bytes: &Bytes) -> Option<M> {
    let message = M::decode(bytes.clone()).ok()?;
    (message.encoded_len() == bytes.len()).then_some(message)
}

fn is_json_object(bytes: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(bytes).is_ok_and(|json| json.is_object())
}

/// Cluster and storage versions have the form `3.N.0`.
fn is_version(bytes: &[u8]) -> bool {
    let minor = bytes
        .strip_prefix(b"3.")
        .and_then(|rest| rest.strip_suffix(b".0"));
    minor.is_some_and(|minor| !minor.is_empty() && minor.iter().all(u8::is_ascii_digit))
}
