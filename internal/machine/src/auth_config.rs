//! Authentication settings.
use std::path::PathBuf;
use std::time::Duration;

/// Authentication settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// The type of token issued at login (`--auth-token`).
    pub token: TokenKind,
    /// How long a simple token lives after its last use (`--auth-token-ttl`).
    pub simple_ttl: Duration,
    /// The bcrypt cost for password hashes (`--bcrypt-cost`).
    pub bcrypt_cost: u32,
}

/// The type of authentication token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenKind {
    /// A random token that members keep in memory.
    Simple,
    /// A signed, stateless JSON Web Token.
    Jwt(JwtConfig),
    /// No tokens: users authenticate only with client certificates.
    None,
}

/// The options of `--auth-token=jwt,...`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtConfig {
    /// Signing algorithm, such as `RS256` (`sign-method`).
    pub sign_method: String,
    /// PEM file with the verification key (`pub-key`).
    pub public_key: Option<PathBuf>,
    /// File with the PEM signing key, or the secret for an `HS` algorithm (`priv-key`).
    pub private_key: Option<PathBuf>,
    /// How long a token is valid (`ttl`).
    pub ttl: Duration,
}
