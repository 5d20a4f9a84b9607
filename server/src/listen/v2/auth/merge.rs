//! Changes of users and roles: what is granted and what is revoked.
use http::StatusCode;

use super::error::AuthError;
use super::records::{Patterns, Permissions, Role, User};

type List = Option<Vec<String>>;

/// The user after a change. `password` is the new hash, if there is a new password.
pub(super) fn user(old: &User, change: &User, password: Option<String>) -> Result<User, AuthError> {
    let name = &change.user;
    let mut roles = old.roles.clone().unwrap_or_default();
    for role in &change.grant {
        if roles.contains(role) {
            return Err(conflict(format!(
                "Granting duplicate role {role} for user {name}"
            )));
        }
        roles.push(role.clone());
    }
    for role in &change.revoke {
        if !roles.contains(role) {
            return Err(conflict(format!(
                "Revoking ungranted role {role} for user {name}"
            )));
        }
        roles.retain(|known| known != role);
    }
    roles.sort();
    roles.dedup();
    Ok(User {
        user: old.user.clone(),
        password: password.unwrap_or_else(|| old.password.clone()),
        roles: Some(roles),
        ..User::default()
    })
}

/// The role after a change.
pub(super) fn role(old: &Role, change: &Role) -> Result<Role, AuthError> {
    let mut kv = old.permissions.kv.clone();
    if let Some(grant) = &change.grant {
        kv = Patterns {
            read: granted(kv.read, grant.kv.read.as_deref(), "read")?,
            write: granted(kv.write, grant.kv.write.as_deref(), "write")?,
        };
    }
    if let Some(revoke) = &change.revoke {
        kv = Patterns {
            read: revoked(kv.read, revoke.kv.read.as_deref()),
            write: revoked(kv.write, revoke.kv.write.as_deref()),
        };
    }
    Ok(Role {
        role: old.role.clone(),
        permissions: Permissions { kv },
        ..Role::default()
    })
}

fn granted(known: List, new: Option<&[String]>, kind: &str) -> Result<List, AuthError> {
    let mut known = known.unwrap_or_default();
    for pattern in new.unwrap_or_default() {
        if known.contains(pattern) {
            return Err(conflict(format!(
                "Granting duplicate {kind} permission {pattern}"
            )));
        }
        known.push(pattern.clone());
    }
    known.sort();
    known.dedup();
    Ok(Some(known))
}

/// What was not granted is passed over, as in etcd.
fn revoked(known: List, gone: Option<&[String]>) -> List {
    let mut known = known.unwrap_or_default();
    known.retain(|pattern| !gone.unwrap_or_default().contains(pattern));
    known.sort();
    known.dedup();
    Some(known)
}

fn conflict(text: String) -> AuthError {
    AuthError::refused(StatusCode::CONFLICT, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(names: &[&str]) -> List {
        Some(names.iter().map(|name| (*name).to_owned()).collect())
    }

    #[test]
    fn roles_are_granted_and_revoked_once() {
        let old = User {
            user: "u".to_owned(),
            password: "old".to_owned(),
            roles: list(&["b"]),
            ..User::default()
        };
        let change = |grant: &[&str], revoke: &[&str]| User {
            user: "u".to_owned(),
            grant: list(grant).unwrap(),
            revoke: list(revoke).unwrap(),
            ..User::default()
        };
        let new = user(&old, &change(&["c", "a"], &["b"]), None).unwrap();
        assert_eq!(
            (new.roles, new.password),
            (list(&["a", "c"]), "old".to_owned())
        );
        assert!(user(&old, &change(&["b"], &[]), None).is_err());
        assert!(user(&old, &change(&[], &["a"]), None).is_err());
    }

    #[test]
    fn permissions_are_granted_once_and_revoked_at_will() {
        let old = Role::of_all_keys("r");
        let kv = |read: &[&str], write: &[&str]| {
            let (read, write) = (list(read), list(write));
            Some(Permissions {
                kv: Patterns { read, write },
            })
        };
        let change = Role {
            role: "r".to_owned(),
            grant: kv(&["/a"], &[]),
            revoke: kv(&["/x"], &["/*"]),
            ..Role::default()
        };
        let new = role(&old, &change).unwrap();
        assert_eq!(new.permissions, kv(&["/*", "/a"], &[]).unwrap());
        let again = Role {
            grant: kv(&["/*"], &[]),
            ..change
        };
        assert!(role(&old, &again).is_err());
    }
}
