//! The rules at one auth revision, as everybody reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::authpb::permission::Type as PermissionType;
use varve_proto::authpb::{Role, UserAddOptions};
use varve_proto::rpc::RpcError;

use super::key_set::KeySet;

/// The user, and the role, that may do everything.
pub(crate) const ROOT: &str = "root";

/// Who a request comes from. The default is nobody.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The user's name; empty for nobody. Every request with a token shares it.
    pub user: Bytes,
    /// The auth revision at which the user was identified; 0 for nobody.
    pub revision: u64,
}

/// What is done to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reading and watching.
    Read,
    /// Putting and deleting.
    Write,
}

/// `authpb.User`, with role names that need not be UTF-8.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct User {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) password: Bytes,
    /// Sorted.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}

/// A user, with the keys that all roles together permit.
#[derive(Clone, Debug)]
pub(super) struct Account {
    pub(super) record: User,
    /// Whether he has the role root, to which everything is permitted.
    is_root: bool,
    reads: KeySet,
    writes: KeySet,
}

impl Account {
    fn keys(&self, access: Access) -> &KeySet {
        match access {
            Access::Read => &self.reads,
            Access::Write => &self.writes,
        }
    }

    pub(super) fn has_role(&self, role: impl AsRef<[u8]>) -> bool {
        self.record.roles.iter().any(|name| name == role.as_ref())
    }
}

/// Users and roles at one revision.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub(super) enabled: bool,
    pub(super) revision: u64,
    pub(super) users: BTreeMap<Bytes, Arc<Account>>,
    pub(super) roles: BTreeMap<Bytes, Arc<Role>>,
}

impl Rules {
    /// Whether requests are checked at all.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// The auth revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn user(&self, name: impl AsRef<[u8]>) -> Option<&Arc<Account>> {
        self.users.get(name.as_ref())
    }

    pub(super) fn role(&self, name: &[u8]) -> Option<&Arc<Role>> {
        self.roles.get(name)
    }

    /// The password hash of a user who may log in with a password.
    pub fn password_hash(&self, name: impl AsRef<[u8]>) -> Result<Bytes, RpcError> {
        if !self.enabled {
            return Err(RpcError::AuthNotEnabled);
        }
        let user = self.user(name).ok_or(RpcError::AuthFailed)?;
        if user.record.options.is_some_and(|o| o.no_password) {
            return Err(RpcError::NoPasswordUser);
        }
        Ok(user.record.password.clone())
    }

    /// What a user's record holds in place of the password, even while authentication is disabled.
    pub fn stored_hash(&self, name: impl AsRef<[u8]>) -> Option<Bytes> {
        self.user(name).map(|user| user.record.password.clone())
    }

    /// Whether `who` may read or write all keys of a range; of one key when `range_end` is empty.
    ///
    /// # Errors
    /// etcd's refusals: nobody asks, the identity is older than the rules, or a permission is missing.
    pub fn check(
        &self,
        who: &Identity,
        key: &[u8],
        range_end: &[u8],
        access: Access,
    ) -> Result<(), RpcError> {
        if !self.enabled {
            return Ok(());
        }
        if who.revision == 0 {
            return Err(RpcError::UserEmpty);
        }
        if who.revision < self.revision {
            return Err(RpcError::AuthOldRevision);
        }
        let user = self.user(&who.user).ok_or(RpcError::PermissionDenied)?;
        if user.is_root || user.keys(access).contains(key, range_end) {
            Ok(())
        } else {
            Err(RpcError::PermissionDenied)
        }
    }

    /// Whether etcd may deny a range that [`check`](Self::check) permits.
    pub(crate) fn is_ambiguous(
        &self,
        who: &Identity,
        key: &[u8],
        range_end: &[u8],
        access: Access,
    ) -> bool {
        !range_end.is_empty()
            && self
                .user(&who.user)
                .is_some_and(|user| !user.is_root && user.keys(access).is_ambiguous(key, range_end))
    }

    pub(crate) fn has_permission_without_key(&self) -> bool {
        let mut permissions = self.roles.values().flat_map(|role| &role.key_permission);
        permissions.any(|permission| permission.key.is_empty())
    }

    /// Whether `who` may administer the cluster.
    pub fn check_admin(&self, who: &Identity) -> Result<(), RpcError> {
        if !self.enabled {
            return Ok(());
        }
        if who.user.is_empty() {
            return Err(RpcError::UserEmpty);
        }
        let user = self.user(&who.user).ok_or(RpcError::UserNotFound)?;
        if user.is_root {
            Ok(())
        } else {
            Err(RpcError::PermissionDenied)
        }
    }

    /// Whether somebody is identified, where that is all that is asked.
    pub fn check_known(&self, who: &Identity) -> Result<(), RpcError> {
        if self.enabled && who.revision == 0 {
            return Err(RpcError::UserEmpty);
        }
        Ok(())
    }

    /// Puts a user in, with what his roles permit now.
    pub(super) fn insert_user(&mut self, record: User) {
        let permitted = |types: [PermissionType; 2]| {
            let roles = record.roles.iter().filter_map(|name| self.role(name));
            let permissions = roles.flat_map(|role| &role.key_permission);
            KeySet::new(
                permissions
                    .filter(|p| types.map(i32::from).contains(&p.perm_type))
                    // Old etcd releases store such a permission. etcd sorts the empty key last, so it covers nothing.
                    .filter(|p| !p.key.is_empty())
                    .map(|p| (&p.key, &p.range_end)),
            )
        };
        let account = Account {
            is_root: record.roles.iter().any(|name| name == ROOT),
            reads: permitted([PermissionType::Read, PermissionType::Readwrite]),
            writes: permitted([PermissionType::Write, PermissionType::Readwrite]),
            record,
        };
        self.users
            .insert(account.record.name.clone(), Arc::new(account));
    }

    /// Puts a role in, or takes it out, and gives its users what they may do now.
    pub(super) fn set_role(&mut self, name: &[u8], role: Option<Role>) {
        match role {
            Some(role) => self.roles.insert(role.name.clone(), Arc::new(role)),
            None => self.roles.remove(name),
        };
        let holders: Vec<User> = self
            .users
            .values()
            .filter(|user| user.has_role(name))
            .map(|user| user.record.clone())
            .collect();
        for user in holders {
            self.insert_user(user);
        }
    }
}

#[cfg(test)]
mod tests;
