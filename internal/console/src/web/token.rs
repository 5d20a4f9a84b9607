//! The secret that restricts a standalone console to the user who started it.
//!
//! The token is a path prefix rather than a cookie. Browsers send a host's cookies to all of its
//! ports, including those that other local users listen on.
use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Uri;

/// A random 192-bit secret for [`serve_with_token`](crate::serve_with_token).
#[derive(Clone)]
pub struct AccessToken(String);

impl AccessToken {
    /// Generates a token. Returns `None` if the system random number generator fails.
    pub fn generate() -> Option<Self> {
        let mut bytes = [0; 24];
        aws_lc_rs::rand::fill(&mut bytes).ok()?;
        Some(Self(URL_SAFE_NO_PAD.encode(bytes)))
    }

    /// The URL path to open in a browser: `/<token>/`.
    pub fn path(&self) -> String {
        format!("/{}/", self.0)
    }

    /// Removes the token from a request URI. Returns `None` if it is missing or wrong.
    pub(crate) fn strip(&self, uri: &Uri) -> Option<Uri> {
        let target = uri.path_and_query()?.as_str().strip_prefix('/')?;
        let (token, rest) = target.split_once('/').unwrap_or((target, ""));
        verify_slices_are_equal(token.as_bytes(), self.0.as_bytes()).ok()?;
        format!("/{rest}").parse().ok()
    }
}

impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessToken").finish_non_exhaustive()
    }
}
