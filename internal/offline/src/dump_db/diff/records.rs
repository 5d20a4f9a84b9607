//! Compares the replicated state outside the keyspace: auth, leases, membership and alarms.
//!
//! Records are compared after decoding, because etcd's releases encode the same record differently.
use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use bytes::Bytes;
use prost::Message as _;
use serde_json::{Map, Value as Json, json};
use varve_backend::{Bucket, Direction, KeyRange, Snapshot};
use varve_mvcc::schema;
use varve_raftnode::membership::Member;
use varve_wal::outline::FIRST_TERM;

use crate::console::Console;
use crate::dump_db::decode;
use crate::dump_db::file::DbFile;
use crate::dump_db::readable::plural;
use crate::dump_db::user::User;
use crate::go_text::go_quoted;
use crate::id::{self, Id};

const BUCKETS: [Bucket; 6] = [
    schema::AUTH_USERS,
    schema::AUTH_ROLES,
    schema::LEASE,
    schema::MEMBERS,
    schema::MEMBERS_REMOVED,
    schema::ALARM,
];

const RAFT_CONFIGURATION: &str = "raft_configuration";
/// The kinds of record that a restore replaces.
const MEMBERSHIP: [&str; 4] = ["cluster", "member", "removed_member", RAFT_CONFIGURATION];

/// A record's kind, and its name as the text output shows it.
type Name = (&'static str, String);

#[derive(Debug, Default)]
struct Record {
    fields: Map<String, Json>,
    /// A user's password hash, which is never printed.
    password: Bytes,
}

impl Record {
    fn of(object: Json) -> Self {
        let mut record = Self::default();
        if let Json::Object(fields) = object {
            record.fields = fields;
            record.fields.shift_remove("bucket");
        }
        record
    }

    fn field(&self, name: &str) -> &Json {
        self.fields.get(name).unwrap_or(&Json::Null)
    }

    /// The names of the fields that differ.
    fn differences<'a>(&'a self, other: &'a Self) -> Vec<&'a str> {
        let names: BTreeSet<_> = self.fields.keys().chain(other.fields.keys()).collect();
        let names = names.into_iter().map(String::as_str);
        let differing = names.filter(|name| self.field(name) != other.field(name));
        differing
            .chain((self.password != other.password).then_some("password"))
            .collect()
    }
}

/// One database's records.
#[derive(Debug, Default)]
struct Side {
    records: BTreeMap<Name, Record>,
    applied: u64,
    auth_revision: u64,
    /// Whether a restore has written the database, and no leader has since.
    is_fresh_restore: bool,
    invalid: Vec<String>,
}

impl Side {
    fn read(snapshot: &dyn Snapshot) -> varve_backend::Result<Self> {
        let object = |value: Option<Bytes>| serde_json::from_slice::<Json>(&value?).ok();
        let meta = |name: &str| snapshot.get(schema::META, name.as_bytes());
        let mut side = Self {
            applied: number(meta(schema::META_CONSISTENT_INDEX)?).unwrap_or(0),
            auth_revision: number(snapshot.get(schema::AUTH, b"authRevision")?).unwrap_or(1),
            ..Self::default()
        };
        let mut keys = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
        let is_in_first_term = number(meta(schema::META_TERM)?) == Some(FIRST_TERM);
        side.is_fresh_restore = is_in_first_term && keys.next()?.is_some();
        let mut add = |kind, object| {
            side.records
                .insert((kind, String::new()), Record::of(object))
        };
        let enabled = snapshot.get(schema::AUTH, b"authEnabled")?;
        let enabled = enabled.is_some_and(|flag| flag[..] == [1]);
        add(
            "auth",
            json!({"enabled": enabled, "revision": side.auth_revision}),
        );
        let version = snapshot.get(schema::CLUSTER, b"clusterVersion")?;
        let downgrade = object(snapshot.get(schema::CLUSTER, b"downgrade")?);
        let downgrade = downgrade.filter(|downgrade| downgrade["enabled"] == true);
        let cluster = json!({
            "version": version.as_deref().map(String::from_utf8_lossy),
            "downgrade_to": downgrade.as_ref().map(|downgrade| &downgrade["target-version"]),
        });
        add("cluster", cluster);
        if let Some(state) = object(meta(schema::META_CONF_STATE)?) {
            let ids = |list: &str| BTreeSet::from_iter(id::list(&state[list]));
            let state = json!({"voters": ids("voters"), "learners": ids("learners")});
            add(RAFT_CONFIGURATION, state);
        }
        for bucket in BUCKETS {
            let mut rows = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
            while let Some((key, value)) = rows.next()? {
                if let Some((name, record)) = decode_record(bucket, &key, &value) {
                    side.records.insert(name, record);
                } else {
                    let key = go_quoted(&key);
                    side.invalid
                        .push(format!("bucket {bucket}: the record {key} is invalid"));
                }
            }
        }
        // etcd 3.4 does not update the term, but a restore also sets the index to the number of members.
        let members = side.records.keys().filter(|name| name.0 == "member");
        side.is_fresh_restore &= side.applied <= members.count() as u64;
        Ok(side)
    }
}

pub(super) fn number(value: Option<Bytes>) -> Option<u64> {
    Some(u64::from_be_bytes(value?[..].try_into().ok()?))
}

fn decode_record(bucket: Bucket, key: &[u8], value: &[u8]) -> Option<(Name, Record)> {
    let decoded = || decode::json(bucket.as_bytes(), key, value).map(Record::of);
    let member_id = || std::str::from_utf8(key).ok()?.parse::<Id>().ok();
    Some(match bucket {
        schema::AUTH_USERS => {
            let mut record = decoded()?;
            record.password = User::decode(value).ok()?.password;
            (("user", go_quoted(key)), record)
        }
        schema::AUTH_ROLES => (("role", go_quoted(key)), decoded()?),
        schema::LEASE => {
            let id = Id(u64::from_be_bytes(key.try_into().ok()?));
            (("lease", id.to_string()), decoded()?)
        }
        schema::MEMBERS => {
            let member: Member = serde_json::from_slice(value).ok()?;
            let object = json!({
                "id": Id(member.id),
                "name": member.name,
                "peer_urls": member.peer_urls,
                "client_urls": member.client_urls,
                "is_learner": member.is_learner,
            });
            (("member", member_id()?.to_string()), Record::of(object))
        }
        schema::MEMBERS_REMOVED => {
            let id = member_id()?;
            let record = Record::of(json!({"id": id}));
            (("removed_member", id.to_string()), record)
        }
        schema::ALARM => {
            let (alarm, id) = decode::alarm(key)?;
            let record = Record::of(json!({"alarm": alarm, "member_id": id}));
            (("alarm", format!("{alarm} {id}")), record)
        }
        _ => return None,
    })
}

/// Decodes a record of every bucket, and compares the results.
#[cfg(feature = "fuzzing")]
pub(in crate::dump_db) fn fuzz(key: &[u8], value: &[u8]) {
    for bucket in BUCKETS {
        if let Some(((_, name), record)) = decode_record(bucket, key, value) {
            assert!(!name.contains('\n'), "more than one line: {name:?}");
            assert!(record.differences(&record).is_empty());
        }
    }
}

/// The differences that correct members can have.
#[derive(Debug, Default)]
struct Expected {
    salts: usize,
    checkpoints: usize,
    attributes: usize,
}

impl Expected {
    /// Counts a differing field if it is expected, and returns whether it is.
    fn count(&mut self, field: &str, records: [&Record; 2], sides: [&Side; 2]) -> bool {
        // A change of password raises the auth revision.
        let is_salt = field == "password"
            && sides[0].auth_revision == sides[1].auth_revision
            && records.iter().all(|record| !record.password.is_empty());
        let is_checkpoint = field == "remaining_ttl";
        let is_empty = |record: &&Record| {
            let value = record.field(field);
            value == "" || value.as_array().is_some_and(Vec::is_empty)
        };
        let is_unstored = matches!(field, "name" | "client_urls") && records.iter().any(is_empty);
        self.attributes += usize::from(is_unstored);
        self.salts += usize::from(is_salt);
        self.checkpoints += usize::from(is_checkpoint);
        is_salt || is_checkpoint || is_unstored
    }

    fn report(&self, console: &mut Console<'_>) -> Result<()> {
        if self.salts > 0 {
            console.note(&format_args!(
                "the password hashes of {} differ, which is expected if etcd 3.4 or a mixed cluster stored them, because \
                 each member then chooses its own salt; the passwords themselves cannot be compared",
                plural(self.salts, "user")
            ))?;
        }
        if self.attributes > 0 {
            console.note(
                &"only one database has some members' names or client URLs, which is expected after a restore, or \
                  with etcd 3.5, which may store them only in its Raft snapshots",
            )?;
        }
        if self.checkpoints > 0 {
            console.note(&format_args!(
                "the remaining TTLs of {} differ, which is expected, because members need not store lease checkpoints",
                plural(self.checkpoints, "lease")
            ))?;
        }
        Ok(())
    }
}

/// Returns false if the records differ or are corrupt.
pub(super) fn run(
    dbs: [&DbFile; 2],
    keys_are_equal: bool,
    json: bool,
    console: &mut Console<'_>,
) -> Result<bool> {
    let (mut first, mut second) = match (dbs[0].look(Side::read), dbs[1].look(Side::read)) {
        (Ok(first), Ok(second)) => (first, second),
        (Err(error), _) | (_, Err(error)) => {
            console.complain(&format_args!(
                "failed to compare auth, leases, membership and alarms: {error:#}"
            ))?;
            return Ok(false);
        }
    };
    for (db, side) in dbs.iter().zip([&first, &second]) {
        for cause in &side.invalid {
            console.complain(&format_args!("{}: {cause}", db.path.display()))?;
        }
    }
    // etcd 3.4 does not store it.
    let name = (RAFT_CONFIGURATION, String::new());
    if !first.records.contains_key(&name) || !second.records.contains_key(&name) {
        first.records.remove(&name);
        second.records.remove(&name);
    }
    let is_restore = first.is_fresh_restore != second.is_fresh_restore;
    if is_restore {
        for side in [&mut first, &mut second] {
            side.records.retain(|name, _| !MEMBERSHIP.contains(&name.0));
        }
    }

    let names: BTreeSet<_> = first.records.keys().chain(second.records.keys()).collect();
    let (mut expected, mut differing) = (Expected::default(), 0);
    for name in names {
        let (old, new) = (first.records.get(name), second.records.get(name));
        let mut fields = Vec::new();
        if let (Some(old), Some(new)) = (old, new) {
            fields = old.differences(new);
            fields.retain(|field| !expected.count(field, [old, new], [&first, &second]));
            if fields.is_empty() {
                continue;
            }
        }
        differing += 1;
        print(name, [old, new], &fields, json, console)?;
    }

    let (first_index, second_index) = (first.applied, second.applied);
    let parts = if is_restore {
        "auth, leases and alarms, but not the membership that the restore has replaced,"
    } else {
        "auth, leases, membership and alarms"
    };
    console.note(&format_args!(
        "compared {parts} at Raft index {first_index} with index {second_index}: {}",
        plural(differing, "difference")
    ))?;
    expected.report(console)?;
    if keys_are_equal && differing > 0 {
        console.note(
            &"the keys are identical; to compare only keys, as after a restore, pass --keys-only",
        )?;
    }
    if first_index != second_index && (differing > 0 || !keys_are_equal) {
        console.note(
            &"the Raft indexes differ, so differences are expected if one database is only behind; use --rev to \
              compare the keys at the same revision",
        )?;
    }
    Ok(differing == 0 && first.invalid.is_empty() && second.invalid.is_empty())
}

fn print(
    (kind, name): &Name,
    [old, new]: [Option<&Record>; 2],
    fields: &[&str],
    json: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    let (change, mark, detail) = match (old, new) {
        (Some(old), Some(new)) => {
            let changes = fields.iter().map(|field| match *field {
                "password" => "password".to_owned(),
                _ => format!("{field} {} -> {}", old.field(field), new.field(field)),
            });
            let changes = changes.collect::<Vec<_>>().join(", ");
            ("changed", '~', format!(": {changes}"))
        }
        (Some(_), None) => ("removed", '-', String::new()),
        (None, _) => ("added", '+', String::new()),
    };
    if json {
        let object = json!({
            "kind": kind,
            "change": change,
            "fields": fields,
            "first": old.map(|record| &record.fields),
            "second": new.map(|record| &record.fields),
        });
        return Ok(writeln!(console.out, "{object}")?);
    }
    let space = if name.is_empty() { "" } else { " " };
    Ok(writeln!(console.out, "{mark} {kind}{space}{name}{detail}")?)
}
