//! Users and roles after some entry, by etcd's rules.
//!
//! Only what clients here do is known: no two permissions of a role begin at the same key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use varve_backend::{Bucket, Direction, KeyRange, View};
use varve_mvcc::schema;
use varve_mvcc::store::Store;
use varve_proto::authpb::{Permission, Role, User as StoredUser, permission::Type};
use varve_proto::etcdserverpb::{InternalRaftRequest, TxnRequest, request_op};
use varve_proto::prost::Message;
use varve_server::stepped::ROOT;

use crate::check::{Property, Violation};
use crate::cluster::plan::PASSWORDS;

/// Keys, by first key and end, and whether they are written.
pub(super) type Access = ((Bytes, Bytes), bool);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct User {
    /// The hash; of it only that it stays.
    password: Bytes,
    roles: BTreeSet<String>,
}

/// All users and roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Accounts {
    enabled: bool,
    revision: u64,
    users: BTreeMap<String, User>,
    /// Permissions by their first keys: the end, and what may be done.
    roles: BTreeMap<String, BTreeMap<Bytes, (Bytes, i32)>>,
}

impl Default for Accounts {
    /// Those of a new store: nobody, at the first auth revision.
    fn default() -> Self {
        Self {
            enabled: false,
            revision: 1,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
        }
    }
}

impl Accounts {
    fn is_root(&self, user: &str) -> bool {
        let user = self.users.get(user);
        user.is_some_and(|user| user.roles.contains(ROOT))
    }

    /// Whether `user`, who was identified at this auth revision, may do all of this.
    pub(super) fn permit(&self, user: &str, revision: u64, accesses: &[Access]) -> bool {
        let is_known = revision != 0 && revision >= self.revision;
        !self.enabled || is_known && accesses.iter().all(|access| self.covers(user, access))
    }

    /// Whether `user` may read this range, if he is identified now.
    pub(super) fn may_read(&self, user: &str, range: &(Bytes, Bytes)) -> bool {
        !self.enabled || self.covers(user, &(range.clone(), false))
    }

    fn covers(&self, user: &str, (range, is_write): &Access) -> bool {
        let Some(holder) = self.users.get(user) else {
            return false;
        };
        let roles = holder.roles.iter().filter_map(|role| self.roles.get(role));
        self.is_root(user)
            || roles.flatten().any(|(key, (end, kind))| {
                let allowed = match Type::try_from(*kind) {
                    Ok(Type::Readwrite) => true,
                    Ok(Type::Read) => !is_write,
                    Ok(Type::Write) => *is_write,
                    Err(_) => false,
                };
                allowed && contains((key, end), (&range.0, &range.1))
            })
    }

    /// Carries out a change, if `who` may make it.
    pub(super) fn change(&mut self, who: &str, request: &InternalRaftRequest) {
        if self.enabled && !self.is_root(who) {
            return;
        }
        if request.auth_enable.is_some() {
            self.enabled |= self.is_root(ROOT);
        } else if self.try_change(request).is_some() {
            self.revision += 1;
        }
    }

    /// `None` when nothing changes.
    fn try_change(&mut self, request: &InternalRaftRequest) -> Option<()> {
        let on = self.enabled;
        if request.auth_disable.is_some() {
            self.enabled = false;
            on.then_some(())
        } else if let Some(add) = &request.auth_user_add {
            let user = User {
                password: decoded(&add.hashed_password),
                roles: BTreeSet::new(),
            };
            let is_new = !self.users.contains_key(&add.name);
            is_new.then(|| drop(self.users.insert(add.name.clone(), user)))
        } else if let Some(delete) = &request.auth_user_delete {
            let stays = on && delete.name == ROOT;
            (!stays).then(|| self.users.remove(&delete.name))?.map(drop)
        } else if let Some(change) = &request.auth_user_change_password {
            self.users.get_mut(&change.name)?.password = decoded(&change.hashed_password);
            Some(())
        } else if let Some(grant) = &request.auth_user_grant_role {
            let is_role = grant.role == ROOT || self.roles.contains_key(&grant.role);
            let user = self.users.get_mut(&grant.user).filter(|_| is_role)?;
            user.roles.insert(grant.role.clone()).then_some(())
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            let stays = on && revoke.name == ROOT && revoke.role == ROOT;
            let user = self.users.get_mut(&revoke.name).filter(|_| !stays)?;
            user.roles.remove(&revoke.role).then_some(())
        } else if let Some(add) = &request.auth_role_add {
            let is_new = !self.roles.contains_key(&add.name);
            is_new.then(|| drop(self.roles.insert(add.name.clone(), BTreeMap::new())))
        } else if let Some(delete) = &request.auth_role_delete {
            let stays = on && delete.role == ROOT;
            (!stays).then(|| self.roles.remove(&delete.role))??;
            for user in self.users.values_mut() {
                user.roles.remove(&delete.role);
            }
            Some(())
        } else if let Some(grant) = &request.auth_role_grant_permission {
            let permission = grant.perm.clone()?;
            let role = self.roles.get_mut(&grant.name)?;
            role.insert(permission.key, (permission.range_end, permission.perm_type));
            Some(())
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            let role = self.roles.get_mut(&revoke.role)?;
            let is_there = role.get(&revoke.key)?.0 == revoke.range_end;
            is_there.then(|| drop(role.remove(&revoke.key)))
        } else {
            None
        }
    }

    /// What a store holds.
    pub(super) fn stored(store: &Store) -> Result<Self, Violation> {
        let view = store.backend().view();
        let value = |key: &str| {
            let value = view.get(schema::AUTH, key.as_bytes());
            value.map_err(|e| unreadable(&e))
        };
        let revision = value("authRevision")?;
        let revision = revision.and_then(|bytes| <[u8; 8]>::try_from(&bytes[..]).ok());
        let mut stored = Self {
            enabled: value("authEnabled")?.is_some_and(|byte| byte.as_ref() == [1]),
            ..Self::default()
        };
        if let Some(revision) = revision {
            stored.revision = u64::from_be_bytes(revision);
        }
        for role in records::<Role>(&view, schema::AUTH_ROLES)? {
            let permissions = role.key_permission.into_iter();
            let permissions = permissions.map(|permission| {
                let Permission {
                    perm_type,
                    key,
                    range_end,
                } = permission;
                (key, (range_end, perm_type))
            });
            stored.roles.insert(text(&role.name), permissions.collect());
        }
        for user in records::<StoredUser>(&view, schema::AUTH_USERS)? {
            let name = text(&user.name);
            let user = User {
                password: user.password,
                roles: user.roles.into_iter().collect(),
            };
            stored.users.insert(name, user);
        }
        Ok(stored)
    }
}

/// The keys that a request needs permissions for. `None` for one that needs other ones: to a lease, or to
/// administer.
pub(super) fn accesses(request: &InternalRaftRequest) -> Option<Vec<Access>> {
    if let Some(put) = &request.put {
        return (put.lease == 0).then(|| vec![((put.key.clone(), Bytes::new()), true)]);
    }
    if let Some(delete) = &request.delete_range {
        return Some(vec![((delete.key.clone(), delete.range_end.clone()), true)]);
    }
    let mut accesses = Vec::new();
    add_accesses(request.txn.as_ref()?, &mut accesses);
    Some(accesses)
}

fn add_accesses(txn: &TxnRequest, into: &mut Vec<Access>) {
    let compares = txn.compare.iter();
    into.extend(compares.map(|c| ((c.key.clone(), c.range_end.clone()), false)));
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(request_op::Request::RequestRange(range)) => {
                into.push(((range.key.clone(), range.range_end.clone()), false));
            }
            Some(request_op::Request::RequestPut(put)) => {
                into.push(((put.key.clone(), Bytes::new()), true));
            }
            Some(request_op::Request::RequestDeleteRange(delete)) => {
                into.push(((delete.key.clone(), delete.range_end.clone()), true));
            }
            Some(request_op::Request::RequestTxn(txn)) => add_accesses(txn, into),
            None => {}
        }
    }
}

/// Whether a permission for one range covers another. An end is empty for one key, one zero byte for all keys from
/// the first one on.
fn contains((key, end): (&[u8], &[u8]), (first, last): (&[u8], &[u8])) -> bool {
    match end {
        [] => first == key && last.is_empty(),
        [0] => first >= key,
        end => {
            first >= key
                && last != [0]
                && if last.is_empty() {
                    first < end
                } else {
                    last <= end
                }
        }
    }
}

/// What is stored for a password as entries have it, in base64.
fn decoded(encoded: &str) -> Bytes {
    let found = PASSWORDS.iter().find(|(known, _)| *known == encoded);
    found.map_or_else(Bytes::new, |(_, stored)| {
        Bytes::from_static(stored.as_bytes())
    })
}

fn records<T: Message + Default>(view: &View, bucket: Bucket) -> Result<Vec<T>, Violation> {
    let scan = view.scan(bucket, &KeyRange::all(), Direction::Forward);
    let mut scan = scan.map_err(|e| unreadable(&e))?;
    let mut records = Vec::new();
    while let Some((_, value)) = scan.next().map_err(|e| unreadable(&e))? {
        records.push(T::decode(value).map_err(|e| unreadable(&e))?);
    }
    Ok(records)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn unreadable(error: &dyn std::error::Error) -> Violation {
    Violation::new(Property::NoFailure, error.to_string())
}
