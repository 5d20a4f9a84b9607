//! Caches the user that an auth token belongs to until the token expires or is revoked.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// The user behind a token. The heads of requests that bring the token remember him, so that most requests find him
/// without a look at the token; so does, for tokens that are nothing but a name, the member's list of them.
#[derive(Debug)]
pub struct TokenOwner {
    user: Bytes,
    /// The auth revision that the token itself states.
    revision: Option<u64>,
    /// How many milliseconds the token lives after its last use; `None`: its end is fixed.
    ttl_ms: Option<u64>,
    began: Instant,
    /// When the token ends, in milliseconds after `began`.
    ends_ms: AtomicU64,
    is_revoked: AtomicBool,
}

impl TokenOwner {
    /// Of a token that lives for `ttl` after its last use.
    pub fn new(user: Bytes, ttl: Duration) -> Self {
        Self {
            user,
            revision: None,
            ttl_ms: Some(millis(ttl)),
            began: Instant::now(),
            ends_ms: AtomicU64::new(millis(ttl)),
            is_revoked: AtomicBool::new(false),
        }
    }

    /// Of a signed token that is good for as long as `left`, whoever uses it.
    pub(crate) fn signed(user: Bytes, revision: u64, left: Duration) -> Self {
        Self {
            revision: Some(revision),
            ttl_ms: None,
            ..Self::new(user, left)
        }
    }

    /// The user, if the token is good at this moment. Each use makes it live on.
    pub fn user(&self, now: Instant) -> Option<&Bytes> {
        let age_ms = millis(now.saturating_duration_since(self.began));
        if !self.is_live_at(age_ms) {
            return None;
        }
        self.extend(age_ms);
        Some(&self.user)
    }

    /// The auth revision at which the token was made, if it says.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Whether the token is good. That alone does not make it live on.
    pub(crate) fn is_live(&self) -> bool {
        self.is_live_at(millis(self.began.elapsed()))
    }

    /// Whether it is this user's.
    pub(crate) fn belongs_to(&self, user: &str) -> bool {
        self.user == user
    }

    /// Ends the token, wherever it is remembered.
    pub fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Release);
    }

    fn is_live_at(&self, age_ms: u64) -> bool {
        !self.is_revoked.load(Ordering::Acquire) && age_ms < self.ends_ms.load(Ordering::Relaxed)
    }

    fn extend(&self, age_ms: u64) {
        let Some(ttl_ms) = self.ttl_ms else {
            return;
        };
        let ends = age_ms.saturating_add(ttl_ms);
        // Most requests come within the millisecond of another.
        if self.ends_ms.load(Ordering::Relaxed) != ends {
            self.ends_ms.store(ends, Ordering::Relaxed);
        }
    }
}

/// In 64 bits throughout: every request asks, and `as_millis` divides numbers of 128.
fn millis(duration: Duration) -> u64 {
    let seconds = duration.as_secs().saturating_mul(1000);
    seconds.saturating_add(u64::from(duration.subsec_millis()))
}
