//! JSON Web Tokens: signed by one member, checked by any without remembering them.
//!
//! The claims are etcd's: `username`, `revision` (the auth revision at the log-in) and `exp`. Every signing
//! method of RFC 7518 and RFC 8037 that etcd takes works here.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::rules::Identity;
use super::token_owner::TokenOwner;
use crate::auth_config::JwtConfig;
use crate::error::StartError;
use key::Key;
use method::Method;

#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(
    not(feature = "fuzzing"),
    expect(unreachable_pub, reason = "shown to the fuzz target alone")
)]
pub mod fuzzing;
mod key;
mod method;

/// Longest token that is looked at, in bytes.
const MAX_BYTES: usize = 16 << 10;

/// Makes and checks tokens.
pub struct Jwt {
    method: Method,
    key: Key,
    ttl: Duration,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jwt")
            .field("method", &self.method)
            .finish_non_exhaustive()
    }
}

/// Alphabetical, as Go writes a map.
#[derive(Serialize)]
struct NewClaims<'a> {
    exp: u64,
    revision: u64,
    username: &'a str,
}

/// Numbers may come as Go's floats.
#[derive(Deserialize)]
struct Claims {
    username: String,
    revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

impl Jwt {
    /// Reads the keys.
    pub fn load(config: &JwtConfig) -> Result<Self, StartError> {
        let method = Method::parse(&config.sign_method).ok_or_else(|| {
            StartError::Other(format!(
                "auth: invalid auth signature method: --auth-token has sign-method {:?}",
                config.sign_method
            ))
        })?;
        Ok(Self {
            method,
            key: Key::load(method, config)?,
            ttl: config.ttl,
        })
    }

    /// A token for a user who has just logged in.
    ///
    /// # Errors
    /// etcd's text when there is only a public key.
    pub fn sign(&self, user: &Identity) -> Result<String, String> {
        let claims = NewClaims {
            exp: unix_seconds() + self.ttl.as_secs(),
            revision: user.revision,
            username: &String::from_utf8_lossy(&user.user),
        };
        let claims = serde_json::to_vec(&claims).map_err(|e| e.to_string())?;
        let header = format!(r#"{{"alg":"{}","typ":"JWT"}}"#, self.method.name());
        let mut token = URL_SAFE_NO_PAD.encode(header);
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(claims, &mut token);
        let signature = self.key.sign(token.as_bytes())?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Who a token was made for, for as long as it is valid; `None` when it is not valid now.
    pub fn holder(&self, token: &str) -> Option<TokenOwner> {
        let now = unix_seconds();
        let (who, end) = self.verify_at(token, now)?;
        let left = end.map_or(Duration::MAX, |end| {
            Duration::from_secs(end.saturating_sub(now))
        });
        Some(TokenOwner::signed(who.user, who.revision, left))
    }

    /// Whom a token names, and the Unix time at which it ends, if it does.
    fn verify_at(&self, token: &str, now: u64) -> Option<(Identity, Option<u64>)> {
        if token.len() > MAX_BYTES {
            return None;
        }
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header: Header = decode(header)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        if header.alg != self.method.name() || !self.key.verify(signed.as_bytes(), &signature) {
            return None;
        }
        let claims: Claims = decode(claims)?;
        #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 fit a float")]
        let now = now as f64;
        // To etcd, too, 0 is no limit.
        let end = claims.exp.filter(|exp| *exp != 0.0);
        let valid = end.is_none_or(|end| now < end) && claims.nbf.is_none_or(|nbf| nbf <= now);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "as saturates, and what is signed was given by a member"
        )]
        let (revision, end) = (claims.revision as u64, end.map(|end| end as u64));
        let user = claims.username.into();
        valid.then_some((Identity { user, revision }, end))
    }
}

/// Reads a JSON object. An array would fill the fields by their order, which no other reader of tokens does.
fn decode<T: for<'a> Deserialize<'a>>(part: &str) -> Option<T> {
    let json = URL_SAFE_NO_PAD.decode(part).ok()?;
    let is_object = json.trim_ascii_start().first() == Some(&b'{');
    is_object.then(|| serde_json::from_slice(&json).ok())?
}

fn unix_seconds() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests;
