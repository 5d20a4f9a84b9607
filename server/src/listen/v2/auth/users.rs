//! Users and roles in the v2 store, below `/2`.
//!
//! They are read from this member's store, and before a change through the log. Changes are plain requests of the v2
//! API, so members of etcd know the same users. Source: etcd 3.4 `etcdserver/api/v2auth`.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use varve_machine::auth::password;
use varve_raftnode::membership::to_json;
use varve_v2store::{Code, Entry, Error, Event, Request};

use super::error::AuthError;
use super::merge;
use super::records::{GUEST, ROOT, Role, User};
use super::verified::Verified;
use crate::member::core::Core;
use crate::member::work::Work;
use crate::observe::audit::Subject;
use crate::observe::load::Client;

const DIR: &str = "/2";
/// What etcd hashes passwords of v2 users with, whatever `--bcrypt-cost` says.
const BCRYPT_COST: u32 = 10;

/// The users of one cluster.
pub(in crate::listen::v2) struct Users {
    pub(super) core: Arc<Core>,
    /// Whether the directories are known to be there.
    has_dirs: Arc<AtomicBool>,
    verified: Arc<Verified>,
    /// The client that is charged for requests, and that the audit log names.
    caller: Option<Arc<Client>>,
}

impl Users {
    pub(in crate::listen::v2) fn new(core: Arc<Core>) -> Self {
        Self {
            core,
            has_dirs: Arc::default(),
            verified: Arc::default(),
            caller: None,
        }
    }

    /// Returns a handle to the same users that acts on behalf of `caller`.
    pub(super) fn for_caller(&self, caller: Arc<Client>) -> Self {
        Self {
            core: Arc::clone(&self.core),
            has_dirs: Arc::clone(&self.has_dirs),
            verified: Arc::clone(&self.verified),
            caller: Some(caller),
        }
    }

    /// Whether a password belongs to a stored hash.
    pub(super) async fn matches(&self, typed: String, stored: String) -> bool {
        if self.verified.contains(&typed, &stored) {
            return true;
        }
        let text = typed.clone();
        let hash = stored.clone();
        let checked = self
            .core
            .hash(move || password::matches(&text, hash.as_bytes()));
        let matches = checked.await.unwrap_or(false);
        if matches {
            self.verified.add(&typed, &stored);
        }
        matches
    }

    /// Whether requests need a user.
    pub(super) fn are_enabled(&self) -> bool {
        let store = self.core.v2().read();
        let enabled = store.entry(format!("{DIR}/enabled"));
        enabled.is_some_and(|enabled| enabled.value().is_some_and(|value| *value == *"true"))
    }

    pub(super) async fn enable(&self) -> Result<(), AuthError> {
        if self.are_enabled() {
            return Err(AuthError::refused(StatusCode::CONFLICT, "already enabled"));
        }
        if self.user_now(ROOT).await.is_err() {
            let text = "No root user available, please create one";
            return Err(AuthError::refused(StatusCode::CONFLICT, text));
        }
        if self.role_now(GUEST).await.is_err() {
            let mut guest = Role::of_all_keys(GUEST);
            // This member would ignore the pattern, but an etcd member would apply it.
            if self.core.config().required_auth.is_some() {
                guest.revoke_all_keys();
            }
            self.create_role(guest).await?;
        }
        self.put("enabled", &true, true).await?;
        tracing::info!("enabled v2 authentication");
        Ok(())
    }

    pub(super) async fn disable(&self) -> Result<(), AuthError> {
        if !self.are_enabled() {
            return Err(AuthError::refused(StatusCode::CONFLICT, "already disabled"));
        }
        self.put("enabled", &false, true).await?;
        tracing::info!("disabled v2 authentication");
        Ok(())
    }

    /// Names of all `users` or `roles`, in order.
    pub(super) fn names(&self, kind: &str) -> Vec<String> {
        let store = self.core.v2().read();
        let dir = store.entry(format!("{DIR}/{kind}"));
        let names = dir.into_iter().flat_map(Entry::children);
        let names = names.map(|(name, _)| name.to_string());
        // Hidden names are in no listing.
        names.filter(|name| !name.starts_with('_')).collect()
    }

    /// A user as this member knows it.
    pub(super) fn user(&self, name: &str) -> Result<User, AuthError> {
        let user: User = parse(self.local(&format!("users/{name}")), "User", name)?;
        Ok(user.with_root_role())
    }

    /// A user as the cluster knows it.
    pub(super) async fn user_now(&self, name: &str) -> Result<User, AuthError> {
        let path = format!("users/{name}");
        let stored = self.request("QGET", &path, "", None, None).await;
        let user: User = parse(value(stored), "User", name)?;
        Ok(user.with_root_role())
    }

    pub(super) async fn create_user(&self, user: User) -> Result<User, AuthError> {
        let mut user = user.with_root_role();
        let name = user.user.clone();
        if user.password.is_empty() {
            let text = format!("Cannot create user {name} with an empty password");
            return Err(AuthError::refused(StatusCode::BAD_REQUEST, text));
        }
        user.password = self.hash(user.password).await?;
        let created = self.put(&format!("users/{name}"), &user, false).await;
        let text = format!("User {name} already exists.");
        created.map_err(|e| AuthError::named(e, Code::NodeExist, StatusCode::CONFLICT, &text))?;
        tracing::info!(user_name = name, "created a v2 user");
        Ok(user)
    }

    pub(super) async fn update_user(&self, change: User) -> Result<User, AuthError> {
        let old = self.user_now(&change.user).await?;
        let typed = Some(change.password.clone()).filter(|typed| !typed.is_empty());
        let password = match typed {
            Some(typed) => Some(self.hash(typed).await?),
            None => None,
        };
        let new = merge::user(&old, &change, password)?;
        if new == old {
            let text = "User not updated. Use grant/revoke/password to update the user.";
            return Err(AuthError::refused(StatusCode::BAD_REQUEST, text));
        }
        self.put(&format!("users/{}", new.user), &new, true).await?;
        tracing::info!(user_name = new.user, "updated a v2 user");
        Ok(new)
    }

    pub(super) async fn delete_user(&self, name: &str) -> Result<(), AuthError> {
        if name == ROOT && self.are_enabled() {
            let text = "Cannot delete root user while auth is enabled.";
            return Err(AuthError::refused(StatusCode::FORBIDDEN, text));
        }
        let deleted = self.delete(&format!("users/{name}")).await;
        let text = format!("User {name} does not exist");
        deleted
            .map_err(|e| AuthError::named(e, Code::KeyNotFound, StatusCode::NOT_FOUND, &text))?;
        tracing::info!(user_name = name, "deleted a v2 user");
        Ok(())
    }

    /// A role as this member knows it.
    pub(super) fn role(&self, name: &str) -> Result<Role, AuthError> {
        if name == ROOT {
            return Ok(Role::of_all_keys(ROOT));
        }
        parse(self.local(&format!("roles/{name}")), "Role", name)
    }

    async fn role_now(&self, name: &str) -> Result<Role, AuthError> {
        let path = format!("roles/{name}");
        let stored = self.request("QGET", &path, "", None, None).await;
        parse(value(stored), "Role", name)
    }

    pub(super) async fn create_role(&self, role: Role) -> Result<Role, AuthError> {
        let name = &role.role;
        refuse_root(name)?;
        let created = self.put(&format!("roles/{name}"), &role, false).await;
        let text = format!("Role {name} already exists.");
        created.map_err(|e| AuthError::named(e, Code::NodeExist, StatusCode::CONFLICT, &text))?;
        tracing::info!(role_name = name, "created a v2 role");
        Ok(role)
    }

    pub(super) async fn update_role(&self, change: Role) -> Result<Role, AuthError> {
        refuse_root(&change.role)?;
        let old = self.role_now(&change.role).await?;
        let new = merge::role(&old, &change)?;
        if new == old {
            let text = "Role not updated. Use grant/revoke to update the role.";
            return Err(AuthError::refused(StatusCode::BAD_REQUEST, text));
        }
        self.put(&format!("roles/{}", new.role), &new, true).await?;
        tracing::info!(role_name = new.role, "updated a v2 role");
        Ok(new)
    }

    pub(super) async fn delete_role(&self, name: &str) -> Result<(), AuthError> {
        refuse_root(name)?;
        let deleted = self.delete(&format!("roles/{name}")).await;
        let text = format!("Role {name} doesn't exist.");
        deleted
            .map_err(|e| AuthError::named(e, Code::KeyNotFound, StatusCode::NOT_FOUND, &text))?;
        tracing::info!(role_name = name, "deleted a v2 role");
        Ok(())
    }

    async fn hash(&self, typed: String) -> Result<String, AuthError> {
        let hashed = self.core.hash(move || password::hash(&typed, BCRYPT_COST));
        match hashed.await {
            Ok(Ok(hash)) => Ok(hash),
            Ok(Err(error)) => Err(AuthError::Internal(error.to_string())),
            Err(status) => Err(AuthError::Internal(status.message().to_owned())),
        }
    }

    /// A record in this member's store.
    fn local(&self, path: &str) -> Result<Vec<u8>, Error> {
        let store = self.core.v2().read();
        let entry = store.entry(format!("{DIR}/{path}"));
        let value = entry.and_then(Entry::value);
        let missing = || Error::new(Code::KeyNotFound, path, store.index());
        value
            .map(|value| value.as_bytes().to_vec())
            .ok_or_else(missing)
    }

    /// Writes a record. `exists` says whether it must be there, or must not.
    async fn put<T: Serialize>(&self, path: &str, record: &T, exists: bool) -> Result<(), Error> {
        self.make_dirs().await?;
        let json = to_json(record);
        self.request("PUT", path, &json, Some(exists), Some("v2 auth PUT"))
            .await?;
        Ok(())
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.make_dirs().await?;
        self.request("DELETE", path, "", Some(true), Some("v2 auth DELETE"))
            .await?;
        Ok(())
    }

    async fn make_dirs(&self) -> Result<(), Error> {
        if self.has_dirs.load(Ordering::Relaxed) {
            return Ok(());
        }
        for (path, value) in [("", ""), ("users", ""), ("roles", ""), ("enabled", "false")] {
            let made = self.request("PUT", path, value, Some(false), None).await;
            if let Err(error) = made
                && error.code != Code::NodeExist
            {
                return Err(error);
            }
        }
        self.has_dirs.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Runs a request. The audit log records it under the method name `audited`, if there is one.
    async fn request(
        &self,
        method: &str,
        path: &str,
        value: &str,
        prev_exist: Option<bool>,
        audited: Option<&'static str>,
    ) -> Result<Arc<Event>, Error> {
        let is_dir = method == "PUT" && value.is_empty();
        let request = Request {
            method: method.into(),
            path: format!("{DIR}/{path}").trim_end_matches('/').into(),
            value: value.into(),
            dir: is_dir,
            prev_exist,
            ..Request::default()
        };
        let mut work = Work::new(&self.core, Instant::now());
        work.client.clone_from(&self.caller);
        work.audit.subject = self
            .core
            .audit()
            .and(audited)
            .map(|method| Subject::V2(method, Bytes::copy_from_slice(path.as_bytes())));
        self.core.v2_request(&mut work, request).await
    }
}

fn refuse_root(role: &str) -> Result<(), AuthError> {
    if role == ROOT {
        let text = format!("Cannot modify role {role}: is root role.");
        return Err(AuthError::refused(StatusCode::FORBIDDEN, text));
    }
    Ok(())
}

fn value(event: Result<Arc<Event>, Error>) -> Result<Vec<u8>, Error> {
    let event = event?;
    let value = event.node.value.as_ref();
    Ok(value.map_or_else(Vec::new, |value| value.as_bytes().to_vec()))
}

/// Reads a record. `kind` and `name` are for the error if there is none.
fn parse<T: DeserializeOwned>(
    stored: Result<Vec<u8>, Error>,
    kind: &str,
    name: &str,
) -> Result<T, AuthError> {
    let text = format!("{kind} {name} does not exist.");
    let stored =
        stored.map_err(|e| AuthError::named(e, Code::KeyNotFound, StatusCode::NOT_FOUND, &text))?;
    serde_json::from_slice(&stored).map_err(|e| AuthError::Internal(e.to_string()))
}
