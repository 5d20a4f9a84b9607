//! Who a request comes from, and what it may do.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, StatusCode, header};
use varve_v2store::{Code, Entry, Error};

use super::records::{ALL_KEYS, GUEST, ROOT, User};
use super::users::Users;
use crate::listen::v2::Asked;
use crate::listen::v2::answer::Answer;

const REFUSAL: &str = "Insufficient credentials";

impl Users {
    /// Refuses whoever may not read or write a key, or all below it.
    pub(in crate::listen::v2) async fn check_key(
        &self,
        asked: &Asked,
        key: &[u8],
        recursive: bool,
    ) -> Result<String, Answer> {
        if !self.are_enabled() {
            // Without that setting, v2 clients keep working beside v3 passwords, as in etcd.
            return match &self.core.config().required_auth {
                Some(required) => {
                    let subject = format!("because of {}, v2 keys", required.setting());
                    self.check_v3_root(asked, &subject).await
                }
                None => Ok(String::new()),
            };
        }
        let writes = ![Method::GET, Method::HEAD].contains(asked.method());
        let (name, roles, recursive) = match self.identify(asked).await {
            Ok(Some(user)) => (user.user, user.roles.unwrap_or_default(), recursive),
            // etcd asks no more of a guest.
            Ok(None) => (String::new(), vec![GUEST.to_owned()], false),
            Err(Stranger) => (String::new(), Vec::new(), recursive),
        };
        let mut cause = REFUSAL.to_owned();
        for mut role in roles.iter().filter_map(|role| self.role(role).ok()) {
            // etcd grants this pattern by default, so it does not show that the operator wants to admit strangers.
            if let Some(required) = &self.core.config().required_auth
                && role.role == GUEST
                && role.permits(key, recursive, writes)
            {
                role.revoke_all_keys();
                cause = format!(
                    "{REFUSAL}: because of {}, the guest role's default pattern {ALL_KEYS} grants nothing",
                    required.setting()
                );
            }
            if role.permits(key, recursive, writes) {
                return Ok(name);
            }
        }
        let error = Error::new(Code::Unauthorized, cause.as_str(), 0);
        Err(Answer::error(&error))
    }

    /// Whether either API has authentication, but etcd's defaults let a stranger read or write every v2 key.
    pub(in crate::listen::v2) fn admit_strangers_in_etcd(&self) -> bool {
        if self.are_enabled() {
            self.role(GUEST).is_ok_and(|guest| guest.has_all_keys())
        } else {
            self.core.auth().is_enabled()
        }
    }

    /// Whether this member serves the v2 API, or the store has keys that another member may serve.
    pub(in crate::listen::v2) fn are_needed(&self) -> bool {
        let store = self.core.v2().read();
        let mut keys = store.entry("/1").into_iter().flat_map(Entry::children);
        self.core.config().enable_v2 || keys.next().is_some()
    }

    /// Requires a user with the role `root`, and returns its name. The name is empty while authentication is disabled.
    pub(in crate::listen::v2) async fn check_root(&self, asked: &Asked) -> Result<String, Answer> {
        if !self.are_enabled() {
            return Ok(String::new());
        }
        match self.identify(asked).await {
            Ok(Some(user)) if user.roles.iter().flatten().any(|role| role == ROOT) => Ok(user.user),
            _ => Err(Answer::message(StatusCode::UNAUTHORIZED, REFUSAL)),
        }
    }

    /// Requires the right to manage users. Otherwise a stranger could become v2's root in a cluster that has passwords.
    pub(super) async fn check_admin(&self, asked: &Asked) -> Result<String, Answer> {
        let has_passwords =
            self.core.auth().is_enabled() || self.core.config().required_auth.is_some();
        if has_passwords && !self.are_enabled() {
            return self.check_v3_root(asked, "v2 users and roles").await;
        }
        self.check_root(asked).await
    }

    /// Requires the password or the certificate of the v3 API's root user. `subject` starts the refusal.
    async fn check_v3_root(&self, asked: &Asked, subject: &str) -> Result<String, Answer> {
        let credentials = asked.head.headers.get(header::AUTHORIZATION);
        let is_root = match credentials.and_then(|value| parse(value.as_bytes())) {
            Some((name, typed)) if name == ROOT => {
                let hash = self
                    .core
                    .auth()
                    .rules()
                    .stored_hash(ROOT)
                    .unwrap_or_default();
                self.matches(typed, String::from_utf8_lossy(&hash).into_owned())
                    .await
            }
            Some(_) => false,
            None => asked.peer.common_name.as_deref() == Some(ROOT),
        };
        if is_root {
            return Ok(ROOT.to_owned());
        }
        let text = format!(
            "{subject} need the password or the certificate of the v3 user root until v2 authentication is enabled"
        );
        Err(Answer::message(StatusCode::UNAUTHORIZED, &text))
    }

    /// The user that a request names, by password or by its connection's certificate.
    async fn identify(&self, asked: &Asked) -> Result<Option<User>, Stranger> {
        let credentials = asked.head.headers.get(header::AUTHORIZATION);
        let Some(credentials) = credentials.filter(|value| !value.is_empty()) else {
            let certified = asked.peer.common_name.as_deref();
            return Ok(certified.and_then(|name| self.user(name).ok()));
        };
        let (name, typed) = parse(credentials.as_bytes()).ok_or(Stranger)?;
        let user = self.user(&name).map_err(|_| Stranger)?;
        if self.matches(typed, user.password.clone()).await {
            return Ok(Some(user));
        }
        tracing::warn!(user_name = name, "incorrect password for the v2 API");
        Err(Stranger)
    }
}

/// Somebody whose name or password is wrong.
#[derive(Debug)]
struct Stranger;

/// Name and password of HTTP's basic authentication.
fn parse(credentials: &[u8]) -> Option<(String, String)> {
    const SCHEME: &[u8] = b"basic ";
    let (scheme, encoded) = credentials.split_at_checked(SCHEME.len())?;
    if !scheme.eq_ignore_ascii_case(SCHEME) {
        return None;
    }
    let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_a_name_and_a_password() {
        let parsed = |text: &str| parse(text.as_bytes());
        let expected = Some(("u".to_owned(), "p:q".to_owned()));
        assert_eq!(parsed("Basic dTpwOnE="), expected);
        assert_eq!(parsed("basic dTpwOnE="), expected);
        for wrong in ["", "Basic", "Basic dQ==", "Basic !", "Bearer dTpwOnE="] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
