//! Who is signed in: a cookie with the user's name and the token that the cluster gave.
use http::header::{COOKIE, HeaderMap, HeaderValue};

use varve_client::Secret;

use super::hosts::port_of;
use crate::text::bytes::parameter;

/// A user and his token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    /// As he typed it: for people. What he may do is decided by the token.
    pub(crate) user: String,
    pub(crate) token: Secret<HeaderValue>,
}

/// Cookies know hosts but not ports: a cluster's members may share a host.
fn name(authority: &str) -> String {
    format!("varve-console-{}", port_of(authority))
}

/// The cookie's value; empty without one. Forms are sealed for it.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, authority: &str) -> &'a str {
    let name = name(authority);
    let cookies = headers
        .get_all(COOKIE)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let pairs = cookies
        .flat_map(|value| value.split(';'))
        .filter_map(|pair| pair.trim().split_once('='));
    let mut values = pairs
        .filter(|(known, _)| *known == name)
        .map(|(_, value)| value);
    values.next().unwrap_or_default()
}

impl Session {
    /// Reads a cookie's value.
    pub(crate) fn parse(cookie: &str) -> Option<Self> {
        let (user, token) = cookie.split_once('!')?;
        let user = percent_encoding::percent_decode_str(user)
            .decode_utf8()
            .ok()?;
        Some(Self {
            user: user.into_owned(),
            token: HeaderValue::from_str(token).ok()?.into(),
        })
    }

    /// The header that has a browser keep it, for this path, out of reach of scripts and of other sites.
    pub(crate) fn to_header(&self, authority: &str, is_secure: bool) -> Option<HeaderValue> {
        let token = self
            .token
            .to_str()
            .ok()
            .filter(|token| !token.contains([';', ',', ' ', '"']))?;
        let value = format!("{}!{token}", parameter(self.user.as_bytes()));
        HeaderValue::from_str(&set(authority, &value, is_secure)).ok()
    }
}

/// The header that has a browser forget it.
pub(crate) fn forget(authority: &str, is_secure: bool) -> Option<HeaderValue> {
    HeaderValue::from_str(&format!("{}; Max-Age=0", set(authority, "", is_secure))).ok()
}

fn set(authority: &str, value: &str, is_secure: bool) -> String {
    let secure = if is_secure { "; Secure" } else { "" };
    format!(
        "{}={value}; HttpOnly; SameSite=Strict{secure}",
        name(authority)
    )
}

#[cfg(test)]
mod tests;
