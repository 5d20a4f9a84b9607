//! `--auth-token` and its neighbours: how users are told apart once authentication is on.

use std::path::PathBuf;
use std::time::Duration;

use varve_state::{AuthConfig, JwtConfig, TokenKind};
use varve_syntax::parse_duration;

use super::error::ConfigError;
use super::flags::Flags;
use super::warning::Warning;

/// Costs that bcrypt knows, and the one that is used when none, or an impossible one, is given.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const DEFAULT_BCRYPT_COST: u32 = 10;
const DEFAULT_SIMPLE_TTL: Duration = Duration::from_mins(5);
const DEFAULT_JWT_TTL: Duration = Duration::from_mins(5);

pub(super) fn read(flags: &Flags, warnings: &mut Vec<Warning>) -> Result<AuthConfig, ConfigError> {
    let cost = flags.bcrypt_cost.unwrap_or(DEFAULT_BCRYPT_COST);
    let bcrypt_cost = if BCRYPT_COSTS.contains(&cost) {
        cost
    } else {
        warnings.push(Warning::Unwise(format!(
            "--bcrypt-cost {cost} is not between 4 and 31; using {DEFAULT_BCRYPT_COST}"
        )));
        DEFAULT_BCRYPT_COST
    };
    let spec = flags.auth_token.as_deref().unwrap_or("simple");
    let token = parse(spec, warnings).map_err(|what| {
        ConfigError::Invalid(format!(
            "auth: invalid auth options: --auth-token={spec}: {what}"
        ))
    })?;
    let ttl = flags.auth_token_ttl.map(Duration::from_secs);
    Ok(AuthConfig {
        token,
        simple_ttl: ttl
            .filter(|ttl| !ttl.is_zero())
            .unwrap_or(DEFAULT_SIMPLE_TTL),
        bcrypt_cost,
    })
}

fn parse(spec: &str, warnings: &mut Vec<Warning>) -> Result<TokenKind, String> {
    let mut parts = spec.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut jwt = JwtConfig {
        sign_method: String::new(),
        public_key: None,
        private_key: None,
        ttl: DEFAULT_JWT_TTL,
    };
    let mut seen = Vec::new();
    for option in parts {
        let (key, value) = option
            .split_once('=')
            .filter(|(_, value)| !value.contains('='))
            .ok_or_else(|| format!("expected key=value, found {option:?}"))?;
        if seen.contains(&key) {
            return Err(format!("duplicate option {key}"));
        }
        seen.push(key);
        let path = || Some(PathBuf::from(value)).filter(|_| !value.is_empty());
        match key {
            "sign-method" => value.clone_into(&mut jwt.sign_method),
            "pub-key" => jwt.public_key = path(),
            "priv-key" => jwt.private_key = path(),
            "ttl" if value.is_empty() => {}
            "ttl" => jwt.ttl = parse_duration(value)?,
            unknown => warnings.push(Warning::Unwise(format!(
                "ignoring unknown --auth-token option {unknown:?}"
            ))),
        }
    }
    match kind {
        "simple" => Ok(TokenKind::Simple),
        "jwt" => Ok(TokenKind::Jwt(jwt)),
        "" => Ok(TokenKind::None),
        other => Err(format!("expected simple or jwt, found {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_told_apart_by_their_first_word() {
        let parse = |spec| parse(spec, &mut Vec::new());
        assert_eq!(parse("simple"), Ok(TokenKind::Simple));
        assert_eq!(parse(""), Ok(TokenKind::None));
        let jwt = parse("jwt,pub-key=a.pem,priv-key=b.pem,sign-method=RS256,ttl=10m").unwrap();
        let expected = JwtConfig {
            sign_method: "RS256".to_owned(),
            public_key: Some("a.pem".into()),
            private_key: Some("b.pem".into()),
            ttl: Duration::from_mins(10),
        };
        assert_eq!(jwt, TokenKind::Jwt(expected));
        for bad in [
            "basic",
            "jwt,ttl",
            "jwt,ttl=1m,ttl=2m",
            "jwt,ttl=soon",
            "jwt,pub-key=a=b",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
