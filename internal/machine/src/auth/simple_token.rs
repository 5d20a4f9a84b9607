//! Tokens that are known by being remembered: `<16 letters>.<raft index>`.
//!
//! The letters are drawn by the member that took the log-in and travel through the log, so every member
//! knows the token once it has applied the entry. The number tells a member that lags how long to wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::token_owner::TokenOwner;

/// Letters in a token.
const LETTERS: usize = 16;

/// How often tokens that ran out are thrown away, at most.
const SWEEP: Duration = Duration::from_secs(1);

/// The letters of a new token.
pub fn token_prefix() -> Result<String, String> {
    const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let mut prefix = String::with_capacity(LETTERS);
    while prefix.len() < LETTERS {
        let mut random = [0; 32];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| {
            "failed to generate a token: the system random number generator is unavailable"
                .to_owned()
        })?;
        // Numbers from 208 on would make the first letters likelier than others.
        let letters = random.iter().filter(|byte| **byte < 208);
        let letters = letters.map(|byte| char::from(ALPHABET[usize::from(byte % 52)]));
        prefix.extend(letters.take(LETTERS - prefix.len()));
    }
    Ok(prefix)
}

/// Splits a token into its letters and its raft index.
pub fn parse(token: &str) -> Option<(&str, u64)> {
    let (prefix, index) = token.split_once('.')?;
    Some((prefix, varve_syntax::parse_digits(index, 10)?))
}

/// The tokens of a member.
#[derive(Debug)]
pub struct SimpleTokens {
    ttl: Duration,
    live: Mutex<Live>,
}

struct Live {
    by_prefix: HashMap<String, Arc<TokenOwner>>,
    swept: Instant,
}

/// The prefixes are secrets.
impl std::fmt::Debug for Live {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} tokens", self.by_prefix.len())
    }
}

impl SimpleTokens {
    /// `ttl`: how long a token lives after its last use.
    pub fn new(ttl: Duration) -> Self {
        let live = Live {
            by_prefix: HashMap::new(),
            swept: Instant::now(),
        };
        Self {
            ttl,
            live: Mutex::new(live),
        }
    }

    /// Remembers a token's letters for a user.
    pub(super) fn assign(&self, prefix: &str, user: &str) {
        let now = Instant::now();
        let mut live = self.live.lock();
        if now.duration_since(live.swept) >= SWEEP {
            live.by_prefix.retain(|_, holder| holder.is_live());
            live.swept = now;
        }
        let holder = Arc::new(TokenOwner::new(user.to_owned().into(), self.ttl));
        live.by_prefix.insert(prefix.to_owned(), holder);
    }

    /// Whose token has these letters, even if it ended since.
    pub fn holder(&self, prefix: &str) -> Option<Arc<TokenOwner>> {
        self.live.lock().by_prefix.get(prefix).cloned()
    }

    pub(super) fn forget_user(&self, user: &str) {
        self.forget(|holder| holder.belongs_to(user));
    }

    pub(super) fn forget_all(&self) {
        self.forget(|_| true);
    }

    fn forget(&self, is_over: impl Fn(&TokenOwner) -> bool) {
        self.live.lock().by_prefix.retain(|_, holder| {
            let is_over = is_over(holder);
            if is_over {
                holder.revoke();
            }
            !is_over
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_known_until_its_user_changes() {
        let tokens = SimpleTokens::new(Duration::from_mins(5));
        tokens.assign("one", "alice");
        tokens.assign("two", "bob");
        let alice = tokens.holder("one").unwrap();
        assert_eq!(alice.user(Instant::now()), Some(&"alice".into()));
        tokens.forget_user("alice");
        assert!(tokens.holder("one").is_none());
        assert_eq!(
            alice.user(Instant::now()),
            None,
            "a request still remembers it"
        );
        assert_eq!(
            tokens.holder("two").unwrap().user(Instant::now()),
            Some(&"bob".into())
        );
        tokens.forget_all();
        assert!(tokens.holder("two").is_none());
    }

    #[test]
    fn a_token_ends_with_its_time() {
        let tokens = SimpleTokens::new(Duration::ZERO);
        tokens.assign("one", "alice");
        assert_eq!(tokens.holder("one").unwrap().user(Instant::now()), None);
    }

    #[test]
    fn tokens_are_letters_and_an_index() {
        let prefix = token_prefix().unwrap();
        assert_eq!(prefix.len(), 16);
        assert!(prefix.bytes().all(|b| b.is_ascii_alphabetic()));
        assert_ne!(prefix, token_prefix().unwrap());
        assert_eq!(parse("abc.17"), Some(("abc", 17)));
        for bad in ["abc", "abc.", "abc.x", "abc.1.2", ""] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
