//! Keeps credentials out of `Debug` output and out of messages.
use std::fmt;
use std::ops::Deref;

/// A password or a token. Dereference it to use the value.
#[doc(hidden)]
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Secret<T>(T);

impl<T> From<T> for Secret<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for Secret<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

/// Masks the credentials in a URL: everything between the first `:` or `://` and the last `@`.
///
/// The URL may be malformed, and a password may contain any character, so this does not parse it.
#[doc(hidden)]
#[must_use]
pub fn mask_credentials(url: &str) -> String {
    let masked = url.rsplit_once('@').and_then(|(start, host)| {
        let (scheme, rest) = start.split_once(':')?;
        let slashes = if rest.starts_with("//") { "//" } else { "" };
        let is_socket = matches!(scheme, "unix" | "unixs") && !rest.contains(':');
        (!is_socket).then(|| format!("{scheme}:{slashes}xxxxx@{host}"))
    });
    masked.unwrap_or_else(|| url.to_owned())
}
