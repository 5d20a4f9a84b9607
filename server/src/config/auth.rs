//! `--auth-token` and its neighbours: how users are told apart once authentication is on.

use std::path::PathBuf;
use std::time::Duration;

use varve_machine::{AuthConfig, JwtConfig, TokenKind};
use varve_settings::flags::Flags;
use varve_settings::{ConfigError, Warning};
use varve_syntax::parse_duration;

/// Costs that bcrypt knows.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const DEFAULT_JWT_TTL: Duration = Duration::from_mins(5);

pub(super) fn read(flags: &Flags, warnings: &mut Vec<Warning>) -> Result<AuthConfig, ConfigError> {
    let cost = flags.bcrypt_cost();
    let bcrypt_cost = if BCRYPT_COSTS.contains(&cost) {
        cost
    } else {
        let default = Flags::default().bcrypt_cost();
        warnings.push(Warning::Unwise(format!(
            "--bcrypt-cost {cost} is not between 4 and 31; using {default}"
        )));
        default
    };
    let spec = &flags.auth_token();
    let token = parse(spec).map_err(|what| {
        ConfigError::Invalid(format!(
            "auth: invalid auth options: --auth-token={spec}: {what}"
        ))
    })?;
    let ttl = flags.auth_token_ttl.filter(|seconds| *seconds > 0);
    Ok(AuthConfig {
        token,
        simple_ttl: Duration::from_secs(ttl.unwrap_or_else(|| Flags::default().auth_token_ttl())),
        bcrypt_cost,
    })
}

fn parse(spec: &str) -> Result<TokenKind, String> {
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
        let path = || (!value.is_empty()).then_some(PathBuf::from(value));
        match key {
            "sign-method" => value.clone_into(&mut jwt.sign_method),
            "pub-key" => jwt.public_key = path(),
            "priv-key" => jwt.private_key = path(),
            "ttl" if value.is_empty() => {}
            "ttl" => jwt.ttl = parse_duration(value)?,
            unknown => {
                return Err(format!(
                    "unknown option {unknown:?}; use sign-method, pub-key, priv-key or ttl, or remove it"
                ));
            }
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
            "jwt,tll=1m",
            "jwt,ttl=1m,ttl=2m",
            "jwt,ttl=soon",
            "jwt,pub-key=a=b",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
