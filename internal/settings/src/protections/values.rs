//! Compares the value that a request asks for with the one in effect.

use std::path::Path;
use std::time::Duration;

use varve_syntax::parse_duration;

use crate::flags::{Flags, declaration};
use crate::request::{Request, Source, Subject};
use crate::syntax::items;

/// Whether the setting `name` has the requested value, or a stricter one.
pub(super) fn satisfies(flags: &Flags, name: &str, request: &Request) -> bool {
    let Some(setting) = declaration(name) else {
        return false;
    };
    let asked = request.value.as_str();
    let applied = flags
        .applied
        .get(name)
        .or(setting.default)
        .unwrap_or_default();
    if matches!(setting.value_name, "FILE" | "DIR" | "PATH" | "URL") {
        return flags.is_on(name) && is_same_location(asked, applied);
    }
    let mut wanted = Flags::default();
    let is_valid = wanted.set(name, asked).is_ok();
    match name {
        // Any member's URL keeps this one from creating a cluster.
        "join" | "serve-as-learner" => flags.is_on(name),
        // A repeated key adds to the list.
        "prefix-quota" | "user-rate-limit"
            if matches!(
                (&request.source, request.subject),
                (Source::Key(_), Subject::Setting(_))
            ) && !request.is_misnamed =>
        {
            flags.is_on(name)
        }
        "auth-token-ttl" => lifetime(asked).is_some_and(|asked| token_lifetime(flags) <= asked),
        _ if !is_valid => false,
        "archive-keep" => flags.archive_keep() == wanted.archive_keep(),
        "archive-lag" => flags.archive_lag() == wanted.archive_lag(),
        "archive-max-bytes" => flags.archive_max_bytes() == wanted.archive_max_bytes(),
        "auth-token" => is_subset(asked, applied) && is_subset(applied, asked),
        "bcrypt-cost" => flags.bcrypt_cost() >= wanted.bcrypt_cost(),
        "prefix-quota" => has_all(
            flags.prefix_quota.as_deref(),
            wanted.prefix_quota.as_deref(),
        ),
        "user-rate-limit" => has_all(
            flags.user_rate_limit.as_deref(),
            wanted.user_rate_limit.as_deref(),
        ),
        // The rest are lists of what is allowed.
        _ => flags.is_on(name) && is_subset(applied, asked),
    }
}

/// Reads seconds as `--auth-token-ttl` does, or a duration as in a JWT's options.
fn lifetime(text: &str) -> Option<Duration> {
    let mut flags = Flags::default();
    match flags.set("auth-token-ttl", text) {
        Ok(()) => Some(Duration::from_secs(flags.auth_token_ttl())),
        Err(_) => parse_duration(text).ok(),
    }
}

/// The shorter of the lifetimes that are set for simple tokens and for JWTs.
fn token_lifetime(flags: &Flags) -> Duration {
    let options = flags.auth_token();
    let of_jwt = items(&options).filter_map(|option| lifetime(option.strip_prefix("ttl=")?));
    of_jwt.fold(Duration::from_secs(flags.auth_token_ttl()), Ord::min)
}

/// Whether a setting names the file at `path`, or a TLS file in that directory.
pub(super) fn is_used(flags: &Flags, path: &str) -> bool {
    flags.applied.iter().any(|(name, value)| {
        let is_tls_file = name.ends_with("cert-file") || name.ends_with("ca-file");
        let mut paths = value.split([',', '=']);
        is_tls_file && is_or_contains(path, value) || paths.any(|used| is_same_location(used, path))
    })
}

/// Whether `path` is the file `used`, or its directory.
pub(super) fn is_or_contains(path: &str, used: &str) -> bool {
    let dir = Path::new(used).parent().and_then(Path::to_str);
    !used.is_empty()
        && (is_same_location(used, path) || dir.is_some_and(|dir| is_same_location(dir, path)))
}

pub(super) fn is_same_location(a: &str, b: &str) -> bool {
    let resolve = |path: &str| {
        Path::new(path)
            .canonicalize()
            .unwrap_or_else(|_| path.into())
    };
    resolve(a) == resolve(b)
}

fn is_subset(part: &str, whole: &str) -> bool {
    items(part).all(|item| items(whole).any(|other| other == item))
}

fn has_all<T: PartialEq>(applied: Option<&[T]>, asked: Option<&[T]>) -> bool {
    let mut asked = asked.into_iter().flatten();
    asked.all(|limit| applied.unwrap_or_default().contains(limit))
}
