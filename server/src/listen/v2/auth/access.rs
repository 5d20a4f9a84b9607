//! Who a request comes from, and what it may do.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, StatusCode, header};
use varve_v2store::{Code, Error};

use super::records::{GUEST, ROOT, User};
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
            return Ok(String::new());
        }
        let writes = ![Method::GET, Method::HEAD].contains(asked.method());
        let (name, roles, recursive) = match self.identify(asked).await {
            Ok(Some(user)) => (user.user, user.roles.unwrap_or_default(), recursive),
            // etcd asks no more of a guest.
            Ok(None) => (String::new(), vec![GUEST.to_owned()], false),
            Err(Stranger) => (String::new(), Vec::new(), recursive),
        };
        let mut roles = roles.iter().filter_map(|role| self.role(role).ok());
        if roles.any(|role| role.permits(key, recursive, writes)) {
            return Ok(name);
        }
        Err(Answer::error(&Error::new(Code::Unauthorized, REFUSAL, 0)))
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
