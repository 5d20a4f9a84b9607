//! Users and roles as the store has them: etcd's JSON.
//!
//! A list that is missing is `null`, and differs from an empty one.
use serde::{Deserialize, Serialize};

/// The user and the role that may do everything.
pub(super) const ROOT: &str = "root";
/// The role of those who say no name.
pub(super) const GUEST: &str = "guest";
/// The pattern that etcd gives a new guest role.
pub(super) const ALL_KEYS: &str = "/*";

/// A user, and what a request changes of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_field_names, reason = "the names of etcd's JSON")]
pub(super) struct User {
    pub(super) user: String,
    /// As typed in requests, and a bcrypt hash in the store.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) password: String,
    pub(super) roles: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) grant: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) revoke: Vec<String>,
}

/// A role, and what a request changes of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_field_names, reason = "the names of etcd's JSON")]
pub(super) struct Role {
    pub(super) role: String,
    pub(super) permissions: Permissions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Permissions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revoke: Option<Permissions>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    pub(super) kv: Patterns,
}

/// Keys that may be read and written: each a key, or the beginning of keys and a star.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Patterns {
    pub(super) read: Option<Vec<String>>,
    pub(super) write: Option<Vec<String>>,
}

fn is_empty(list: Option<&Vec<String>>) -> bool {
    list.is_none_or(Vec::is_empty)
}

impl User {
    pub(super) fn has_no_roles(&self) -> bool {
        is_empty(self.roles.as_ref())
    }

    pub(super) fn changes_roles(&self) -> bool {
        !self.grant.is_empty() || !self.revoke.is_empty()
    }

    /// The same user. The one called `root` has the role of that name, whatever the record says.
    pub(super) fn with_root_role(mut self) -> Self {
        if self.user == ROOT {
            let roles = self.roles.get_or_insert_default();
            if !roles.iter().any(|role| role == ROOT) {
                roles.push(ROOT.to_owned());
            }
        }
        self
    }
}

impl Role {
    /// A role with this name that may read and write everything.
    pub(super) fn of_all_keys(name: &str) -> Self {
        let all = || Some(vec![ALL_KEYS.to_owned()]);
        Self {
            role: name.to_owned(),
            permissions: Permissions {
                kv: Patterns {
                    read: all(),
                    write: all(),
                },
            },
            ..Self::default()
        }
    }

    /// Whether the role reads or writes [`ALL_KEYS`].
    pub(super) fn has_all_keys(&self) -> bool {
        let Patterns { read, write } = &self.permissions.kv;
        read.iter().chain(write).flatten().any(|it| it == ALL_KEYS)
    }

    /// Removes [`ALL_KEYS`], and keeps every other pattern.
    pub(super) fn revoke_all_keys(&mut self) {
        let Patterns { read, write } = &mut self.permissions.kv;
        for patterns in [read, write].into_iter().flatten() {
            patterns.retain(|it| it != ALL_KEYS);
        }
    }

    pub(super) fn changes_permissions(&self) -> bool {
        let is_change =
            |change: &Option<Permissions>| change.as_ref().is_some_and(|change| !change.is_empty());
        is_change(&self.grant) || is_change(&self.revoke)
    }

    /// Whether the role covers a key; with `recursive`, also all below it.
    pub(super) fn permits(&self, key: &[u8], recursive: bool, write: bool) -> bool {
        let Patterns {
            read,
            write: written,
        } = &self.permissions.kv;
        let patterns = if write { written } else { read };
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix.as_bytes()),
            None => !recursive && key == pattern.as_bytes(),
        };
        self.role == ROOT || patterns.iter().flatten().any(matches)
    }
}

impl Permissions {
    pub(super) fn is_empty(&self) -> bool {
        is_empty(self.kv.read.as_ref()) && is_empty(self.kv.write.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_a_key_or_a_prefix() {
        let mut role = Role::of_all_keys("r");
        role.permissions.kv.read = Some(vec!["/a".to_owned(), "/b/*".to_owned()]);
        role.permissions.kv.write = None;
        for (key, recursive, expected) in [
            ("/a", false, true),
            ("/a", true, false),
            ("/a/b", false, false),
            ("/b/c", false, true),
            ("/b/c", true, true),
            ("/b", false, false),
        ] {
            assert_eq!(
                role.permits(key.as_bytes(), recursive, false),
                expected,
                "{key}"
            );
            assert!(!role.permits(key.as_bytes(), recursive, true));
        }
        role.role = ROOT.to_owned();
        assert!(role.permits(b"/x", true, true));
    }

    #[test]
    fn missing_lists_are_null_as_in_go() {
        let user = User {
            user: "u".to_owned(),
            ..User::default()
        };
        let json = r#"{"user":"u","roles":null}"#;
        assert_eq!(serde_json::to_string(&user).unwrap(), json);
        assert_eq!(serde_json::from_str::<User>(json).unwrap(), user);
    }
}
