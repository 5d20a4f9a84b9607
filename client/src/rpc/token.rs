//! The token that servers give for a name and a password.
use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use http::HeaderValue;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use crate::rpc::status::Status;
use crate::rpc::wire::Failure;
use crate::secret::Secret;

/// What servers say of a token that they do not take.
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
/// The user's rights may have changed since the token was given.
const OLD_REVISION: &str = "etcdserver: revision of auth store is old";
/// The request had no token.
const NO_USER: &str = "etcdserver: user name is empty";
/// The maintenance service of etcd 3.5 returns the auth store's own texts for those three errors.
const RAW_INVALID_TOKEN: &str = "auth: invalid auth token";
const RAW_OLD_REVISION: &str = "auth: revision in header is old";
const RAW_NO_USER: &str = "auth: user name is empty";
/// How long a login keeps other callers from starting their own. Its member may be frozen.
const HEAD_START: Duration = Duration::from_secs(1);

/// Keeps the newest token.
#[derive(Debug)]
pub(crate) struct Tokens {
    user: Secret<Option<(String, String)>>,
    known: watch::Sender<Known>,
    turns: Turns,
}

/// Spaces out logins. A turn expires by itself, because a caller that stops polling would never release an async mutex.
#[derive(Debug, Default)]
struct Turns {
    /// When the current turn expires.
    deadline: Mutex<Option<Instant>>,
    released: Notify,
}

/// Lasts until it is dropped, or for [`HEAD_START`].
struct Turn<'a> {
    turns: &'a Turns,
    deadline: Instant,
}

impl Turns {
    fn lock(&self) -> MutexGuard<'_, Option<Instant>> {
        self.deadline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn take(&self) -> Turn<'_> {
        let mut is_next = false;
        loop {
            let deadline = {
                let (mut current, now) = (self.lock(), Instant::now());
                match *current {
                    Some(deadline) if now < deadline && !is_next => deadline,
                    _ => {
                        // Discards the notification of a release that had no waiter.
                        let _stale = self.released.notified().now_or_never();
                        return Turn {
                            turns: self,
                            deadline: *current.insert(now + HEAD_START),
                        };
                    }
                }
            };
            // A notified waiter proceeds even if a new caller was faster, so that it cannot starve.
            is_next = timeout_at(deadline, self.released.notified()).await.is_ok();
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let own = self
            .turns
            .lock()
            .take_if(|current| *current == self.deadline);
        if own.is_some() {
            self.turns.released.notify_one();
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Known {
    Nothing,
    Token(HeaderValue),
    /// The cluster does not ask who its clients are.
    NotNeeded,
}

impl Tokens {
    pub(crate) fn new(user: Option<(String, String)>) -> Self {
        Self {
            user: user.into(),
            known: watch::Sender::new(Known::Nothing),
            turns: Turns::default(),
        }
    }

    /// Returns the token to send. If none is known, one caller logs in with `ask` while the others wait. If that is slow,
    /// the next caller starts too, and all use the first result.
    pub(crate) async fn get<F>(
        &self,
        ask: impl FnOnce((String, String)) -> F,
    ) -> Result<Option<HeaderValue>, Failure>
    where
        F: Future<Output = Result<Option<HeaderValue>, Failure>>,
    {
        let Some(user) = &*self.user else {
            return Ok(None);
        };
        let log_in = async {
            let _turn = self.turns.take().await;
            let mut token = ask(user.clone()).await?;
            if let Some(token) = &mut token {
                token.set_sensitive(true);
            }
            let known = token.clone().map_or(Known::NotNeeded, Known::Token);
            self.known.send_replace(known);
            Ok(token)
        };
        tokio::select! {
            biased;
            token = self.learned() => Ok(token),
            token = log_in => token,
        }
    }

    pub(crate) fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// Discards the token. Returns whether there are credentials to get another.
    pub(crate) fn discard(&self) -> bool {
        self.known.send_replace(Known::Nothing);
        self.user.is_some()
    }

    /// Waits until any login has succeeded.
    async fn learned(&self) -> Option<HeaderValue> {
        let mut known = self.known.subscribe();
        loop {
            match &*known.borrow_and_update() {
                Known::Token(token) => return Some(token.clone()),
                Known::NotNeeded => return None,
                Known::Nothing => {}
            }
            // The sender lives as long as `self`.
            drop(known.changed().await);
        }
    }

    /// Whether a call that was refused like this goes through with a new token. Forgets the one that was refused, unless
    /// somebody has replaced it already.
    pub(crate) fn renews(&self, refusal: &Status, refused: Option<&HeaderValue>) -> bool {
        let helps = match &*refusal.message {
            // Without a user of ours the server knows us by our certificate: it only has to look again.
            OLD_REVISION | RAW_OLD_REVISION => true,
            INVALID_TOKEN | NO_USER | RAW_INVALID_TOKEN | RAW_NO_USER => self.user.is_some(),
            _ => false,
        };
        if helps {
            let sent = refused.map_or(Known::NotNeeded, |token| Known::Token(token.clone()));
            self.known.send_modify(|known| {
                if *known == sent {
                    *known = Known::Nothing;
                }
            });
        }
        helps
    }
}

#[cfg(test)]
mod tests;
