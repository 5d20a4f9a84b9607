//! Authentication settings.
use std::path::PathBuf;
use std::time::Duration;

/// How users are told apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// What a user gets for name and password (`--auth-token`).
    pub token: TokenKind,
    /// How long a simple token lives after its last use (`--auth-token-ttl`).
    pub simple_ttl: Duration,
    /// How much work a password's hash is: 2 to this power rounds (`--bcrypt-cost`).
    pub bcrypt_cost: u32,
}

/// The kinds of token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenKind {
    /// Random letters that the members remember.
    Simple,
    /// A signed JSON Web Token, which members check without remembering it.
    Jwt(JwtConfig),
    /// None: users are told apart by their certificates alone.
    None,
}

/// The options behind `jwt,`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtConfig {
    /// Such as `RS256` (`sign-method`).
    pub sign_method: String,
    /// PEM file that tokens are checked with (`pub-key`).
    pub public_key: Option<PathBuf>,
    /// PEM file, or secret of an `HS` method, that tokens are signed with (`priv-key`).
    pub private_key: Option<PathBuf>,
    /// How long a token is valid (`ttl`).
    pub ttl: Duration,
}
