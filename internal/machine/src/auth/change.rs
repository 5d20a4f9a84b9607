//! What each auth request does. Source of the rules and their order: etcd `server/auth/store.go` and
//! `server/etcdserver/apply/apply_auth.go`.

use bytes::Bytes;
use varve_mvcc::store::WriteTxn;
use varve_proto::authpb::{Permission, Role, permission};
use varve_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, InternalAuthenticateRequest, InternalRaftRequest,
};
use varve_proto::rpc::RpcError;
use varve_proto::wire::to_text;

use super::names::Names;
use super::rules::{Identity, ROOT, Rules, User};
use super::simple_token::SimpleTokens;
use super::{password, records};
use crate::compat_version::CompatVersion;

type Outcome = Result<AuthOutcome, RpcError>;

/// What an auth request gave.
#[derive(Clone, Debug, PartialEq)]
pub enum AuthOutcome {
    /// Done, nothing to tell.
    Done,
    /// Whether auth is on, and the auth revision.
    Status { enabled: bool, revision: u64 },
    /// The user logged in, at this auth revision and by the raft entry behind this index.
    Authenticated { revision: u64, index: u64 },
    /// Names of users, or of roles.
    Names(Vec<String>),
    /// The permissions of a role.
    Permissions(Vec<Permission>),
}

/// An auth request on its way through the rules and the buckets.
pub(super) struct Change<'a, 't> {
    pub(super) rules: Rules,
    pub(super) names: &'a Names,
    pub(super) txn: &'a mut WriteTxn<'t>,
    pub(super) tokens: &'a SimpleTokens,
    pub(super) bcrypt_cost: u32,
    /// Raft index of the request.
    pub(super) index: u64,
    /// The release of the cluster version.
    pub(super) cluster: Option<CompatVersion>,
    /// Set if the request was rejected, but an old patch release of the cluster's version accepts it.
    pub(super) is_disputed: bool,
}

impl Change<'_, '_> {
    /// Carries out the auth request that `request` holds, if it holds one.
    pub(super) fn carry_out(
        &mut self,
        who: &Identity,
        request: &InternalRaftRequest,
    ) -> Option<Outcome> {
        if let Some(login) = &request.authenticate {
            return Some(self.authenticate(login));
        }
        if request.auth_user_get.is_some() {
            return Some(self.user_get(who));
        }
        if request.auth_role_get.is_some() {
            return Some(self.role_get(who));
        }
        if !is_administration(request) {
            return None;
        }
        if let Err(refused) = self.rules.check_admin(who) {
            return Some(Err(refused));
        }
        self.administrate(request)
    }

    fn administrate(&mut self, request: &InternalRaftRequest) -> Option<Outcome> {
        Some(if request.auth_enable.is_some() {
            self.enable()
        } else if request.auth_disable.is_some() {
            self.disable()
        } else if request.auth_status.is_some() {
            Ok(AuthOutcome::Status {
                enabled: self.rules.enabled,
                revision: self.rules.revision,
            })
        } else if let Some(add) = &request.auth_user_add {
            self.user_add(add)
        } else if request.auth_user_delete.is_some() {
            self.user_delete()
        } else if let Some(change) = &request.auth_user_change_password {
            self.user_change_password(change)
        } else if request.auth_user_grant_role.is_some() {
            self.user_grant_role()
        } else if request.auth_user_revoke_role.is_some() {
            self.user_revoke_role()
        } else if request.auth_role_add.is_some() {
            self.role_add()
        } else if request.auth_role_delete.is_some() {
            self.role_delete()
        } else if let Some(grant) = &request.auth_role_grant_permission {
            self.role_grant_permission(grant)
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            self.role_revoke_permission(revoke)
        } else if request.auth_user_list.is_some() {
            Ok(AuthOutcome::Names(names(self.rules.users.keys())))
        } else if request.auth_role_list.is_some() {
            Ok(AuthOutcome::Names(names(self.rules.roles.keys())))
        } else {
            return None;
        })
    }

    fn changed(&mut self) -> Outcome {
        self.rules.revision += 1;
        records::put_revision(self.txn, self.rules.revision);
        Ok(AuthOutcome::Done)
    }

    fn enable(&mut self) -> Outcome {
        if self.rules.enabled {
            return Ok(AuthOutcome::Done);
        }
        let root = self.rules.user(ROOT).ok_or(RpcError::RootUserNotExist)?;
        if !root.has_role(ROOT) {
            return Err(RpcError::RootRoleNotExist);
        }
        self.rules.enabled = true;
        records::put_enabled(self.txn, true);
        tracing::info!("enabled authentication");
        Ok(AuthOutcome::Done)
    }

    fn disable(&mut self) -> Outcome {
        if !self.rules.enabled {
            return Ok(AuthOutcome::Done);
        }
        self.rules.enabled = false;
        records::put_enabled(self.txn, false);
        tracing::info!("disabled authentication");
        self.changed()
    }

    /// The password was checked before the request entered the log.
    fn authenticate(&mut self, login: &InternalAuthenticateRequest) -> Outcome {
        self.rules
            .password_hash(&self.names.subject)
            .map_err(|refused| match refused {
                RpcError::NoPasswordUser => RpcError::AuthFailed,
                refused => refused,
            })?;
        // The decoded form of a name that is not UTF-8 could be another user's.
        if !login.simple_token.is_empty() && self.names.subject == login.name {
            self.tokens.assign(&login.simple_token, &login.name);
        }
        Ok(AuthOutcome::Authenticated {
            revision: self.rules.revision,
            // etcd accepts only the token that it would have issued. From 3.5.3 on, that has the previous index.
            index: match self.cluster {
                Some(CompatVersion::V34) => self.index,
                _ => self.index.saturating_sub(1),
            },
        })
    }

    fn put_user(&mut self, user: User) -> Outcome {
        records::put_user(self.txn, &user)?;
        self.rules.insert_user(user);
        self.changed()
    }

    fn user_add(&mut self, add: &AuthUserAddRequest) -> Outcome {
        let name = &self.names.subject;
        if name.is_empty() {
            return Err(RpcError::UserEmpty);
        }
        if self.rules.user(name).is_some() {
            return Err(RpcError::UserAlreadyExist);
        }
        let options = add.options.unwrap_or_default();
        let password = if options.no_password {
            Bytes::new()
        } else {
            self.stored_password(&add.hashed_password)?
        };
        self.put_user(User {
            name: name.clone(),
            password,
            roles: Vec::new(),
            options: Some(options),
        })
        .inspect(|_| tracing::info!(user_name = add.name, "added a user"))
    }

    /// etcd before 3.5 logged passwords as they were typed.
    fn stored_password(&mut self, hashed: &str) -> Result<Bytes, RpcError> {
        let typed = &self.names.second;
        if hashed.is_empty() && (!typed.is_empty() || self.cluster == Some(CompatVersion::V34)) {
            let hash = password::hash(typed, self.bcrypt_cost);
            // etcd before 3.4.28 truncates a long password instead.
            self.is_disputed = hash == Err(password::HashError::TooLong)
                && self.cluster == Some(CompatVersion::V34);
            return Ok(hash.map_err(|_| RpcError::NoPasswordUser)?.into());
        }
        let hash = password::decode_hash(hashed);
        Ok(hash.ok_or(RpcError::NoPasswordUser)?.into())
    }

    fn user_get(&self, who: &Identity) -> Outcome {
        let name = &self.names.subject;
        if *name != who.user {
            self.rules.check_admin(who)?;
        }
        let user = self.rules.user(name).ok_or(RpcError::UserNotFound)?;
        Ok(AuthOutcome::Names(names(user.record.roles.iter())))
    }

    fn user_delete(&mut self) -> Outcome {
        let name = &self.names.subject;
        if self.rules.enabled && name == ROOT {
            return Err(RpcError::InvalidAuthMgmt);
        }
        self.rules
            .users
            .remove(name)
            .ok_or(RpcError::UserNotFound)?;
        records::delete_user(self.txn, name);
        self.tokens.forget_user(&to_text(name));
        tracing::info!(user_name = to_text(name), "deleted a user");
        self.changed()
    }

    fn user_change_password(&mut self, change: &AuthUserChangePasswordRequest) -> Outcome {
        let user = self
            .rules
            .user(&self.names.subject)
            .ok_or(RpcError::UserNotFound)?;
        let mut user = user.record.clone();
        user.password = if user.options.is_some_and(|o| o.no_password) {
            Bytes::new()
        } else {
            self.stored_password(&change.hashed_password)?
        };
        self.tokens.forget_user(&change.name);
        tracing::info!(user_name = change.name, "changed a password of a user");
        self.put_user(user)
    }

    fn user_grant_role(&mut self) -> Outcome {
        let Names {
            subject,
            second: role,
        } = self.names;
        let user = self.rules.user(subject).ok_or(RpcError::UserNotFound)?;
        if role != ROOT && self.rules.role(role).is_none() {
            return Err(RpcError::RoleNotFound);
        }
        let mut user = user.record.clone();
        let Err(place) = user.roles.binary_search(role) else {
            return Ok(AuthOutcome::Done);
        };
        user.roles.insert(place, role.clone());
        tracing::info!(
            user_name = to_text(subject),
            role = to_text(role),
            "granted a role to a user"
        );
        self.put_user(user)
    }

    fn user_revoke_role(&mut self) -> Outcome {
        let Names {
            subject,
            second: role,
        } = self.names;
        if self.rules.enabled && subject == ROOT && role == ROOT {
            return Err(RpcError::InvalidAuthMgmt);
        }
        let user = self.rules.user(subject).ok_or(RpcError::UserNotFound)?;
        if !user.has_role(role) {
            return Err(RpcError::RoleNotGranted);
        }
        let mut user = user.record.clone();
        user.roles.retain(|other| other != role);
        tracing::info!(
            user_name = to_text(subject),
            role = to_text(role),
            "revoked a role from a user"
        );
        self.put_user(user)
    }

    fn put_role(&mut self, role: Role) -> Outcome {
        records::put_role(self.txn, &role)?;
        self.rules.set_role(&self.names.subject, Some(role));
        self.changed()
    }

    fn role_add(&mut self) -> Outcome {
        let name = &self.names.subject;
        if name.is_empty() {
            return Err(RpcError::RoleEmpty);
        }
        if self.rules.role(name).is_some() {
            return Err(RpcError::RoleAlreadyExist);
        }
        let role = Role {
            name: name.clone(),
            key_permission: Vec::new(),
        };
        self.put_role(role)
            .inspect(|_| tracing::info!(role_name = to_text(name), "created a role"))
    }

    fn role_get(&self, who: &Identity) -> Outcome {
        let name = &self.names.subject;
        let holds = self
            .rules
            .user(&who.user)
            .is_some_and(|user| user.has_role(name));
        if !holds {
            self.rules.check_admin(who)?;
        }
        let role = self.rules.role(name).ok_or(RpcError::RoleNotFound)?;
        let permissions = if name == ROOT {
            vec![Permission {
                perm_type: permission::Type::Readwrite.into(),
                key: Bytes::new(),
                range_end: Bytes::from_static(&[0]),
            }]
        } else {
            role.key_permission.clone()
        };
        Ok(AuthOutcome::Permissions(permissions))
    }

    fn role_delete(&mut self) -> Outcome {
        let name = &self.names.subject;
        if self.rules.enabled && name == ROOT {
            return Err(RpcError::InvalidAuthMgmt);
        }
        if self.rules.role(name).is_none() {
            return Err(RpcError::RoleNotFound);
        }
        records::delete_role(self.txn, name);
        self.rules.set_role(name, None);
        let holders: Vec<User> = self
            .rules
            .users
            .values()
            .filter(|user| user.has_role(name))
            .map(|user| user.record.clone())
            .collect();
        for mut user in holders {
            user.roles.retain(|role| role != name);
            records::put_user(self.txn, &user)?;
            self.rules.insert_user(user);
        }
        tracing::info!(role_name = to_text(name), "deleted a role");
        self.changed()
    }

    fn role_grant_permission(&mut self, grant: &AuthRoleGrantPermissionRequest) -> Outcome {
        let wanted = grant.perm.as_ref().ok_or(RpcError::PermissionNotGiven)?;
        if !is_range(&wanted.key, &wanted.range_end) {
            self.is_disputed = self.rules.role(&self.names.subject).is_some()
                && matches!(self.cluster, Some(CompatVersion::V34 | CompatVersion::V35));
            return Err(RpcError::InvalidAuthMgmt);
        }
        let role = self
            .rules
            .role(&self.names.subject)
            .ok_or(RpcError::RoleNotFound)?;
        let mut role = Role::clone(role);
        let permissions = &mut role.key_permission;
        // Only the first permission of a key is compared, as in etcd: the records must be the same.
        let place = permissions.partition_point(|p| p.key < wanted.key);
        match permissions.get_mut(place) {
            Some(there) if there.key == wanted.key && there.range_end == wanted.range_end => {
                there.perm_type = wanted.perm_type;
            }
            _ => super::order::insert(permissions, wanted.clone()),
        }
        tracing::info!(
            role_name = grant.name,
            "granted or updated a role permission"
        );
        self.put_role(role)
    }

    fn role_revoke_permission(&mut self, revoke: &AuthRoleRevokePermissionRequest) -> Outcome {
        let role = self
            .rules
            .role(&self.names.subject)
            .ok_or(RpcError::RoleNotFound)?;
        let mut role = Role::clone(role);
        let before = role.key_permission.len();
        role.key_permission
            .retain(|p| p.key != revoke.key || p.range_end != revoke.range_end);
        if role.key_permission.len() == before {
            return Err(RpcError::PermissionNotGranted);
        }
        tracing::info!(role_name = revoke.role, "revoked a role permission");
        self.put_role(role)
    }
}

/// Whether only an administrator may make this request.
fn is_administration(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_status.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_user_list.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
        || request.auth_role_list.is_some()
}

/// Whether a permission may be granted for this: one key, a range that ends behind its begin, or one
/// without an end.
pub(crate) fn is_range(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (range_end.is_empty() || key < range_end || range_end == [0])
}

fn names<'a>(names: impl Iterator<Item = &'a Bytes>) -> Vec<String> {
    names
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

#[cfg(test)]
mod tests;
