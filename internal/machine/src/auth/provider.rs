//! The kind of token that `--auth-token` asks for.

use super::jwt::Jwt;
use crate::auth_config::AuthConfig;
use crate::auth_config::TokenKind;
use crate::error::StartError;

/// What users get for name and password.
#[derive(Debug)]
pub enum TokenProvider {
    /// Letters that every member remembers; see `simple_token`.
    Simple,
    /// A signed token.
    Jwt(Box<Jwt>),
    /// Nothing: users are told apart by certificates alone.
    None,
}

impl TokenProvider {
    /// Reads the keys, where there are any.
    pub fn load(config: &AuthConfig) -> Result<Self, StartError> {
        Ok(match &config.token {
            TokenKind::Simple => Self::Simple,
            TokenKind::Jwt(jwt) => Self::Jwt(Box::new(Jwt::load(jwt)?)),
            TokenKind::None => Self::None,
        })
    }
}
