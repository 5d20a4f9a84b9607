//! The token that servers give for a name and a password.
use std::future::Future;
use std::sync::{Mutex, PoisonError};

use http::HeaderValue;

use crate::rpc::status::Status;
use crate::rpc::wire::Failure;
use crate::secret::Secret;

/// What servers say of a token that they do not take.
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
/// The user's rights may have changed since the token was given.
const OLD_REVISION: &str = "etcdserver: revision of auth store is old";
/// The request had no token.
const NO_USER: &str = "etcdserver: user name is empty";

/// Keeps the newest token.
#[derive(Debug)]
pub(crate) struct Tokens {
    user: Secret<Option<(String, String)>>,
    known: Mutex<Known>,
    /// Held by who asks for a token.
    asking: tokio::sync::Mutex<()>,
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
            known: Mutex::new(Known::Nothing),
            asking: tokio::sync::Mutex::new(()),
        }
    }

    fn known(&self) -> Known {
        self.known
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn learn(&self, known: Known) {
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = known;
    }

    /// The token to send. Where none is known one caller gets it by `ask`, and the others wait.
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
        let _asking = match self.known() {
            Known::Token(token) => return Ok(Some(token)),
            Known::NotNeeded => return Ok(None),
            Known::Nothing => self.asking.lock().await,
        };
        match self.known() {
            Known::Token(token) => return Ok(Some(token)),
            Known::NotNeeded => return Ok(None),
            Known::Nothing => {}
        }
        let mut token = ask(user.clone()).await?;
        if let Some(token) = &mut token {
            token.set_sensitive(true);
        }
        self.learn(token.clone().map_or(Known::NotNeeded, Known::Token));
        Ok(token)
    }

    /// Whether a call that was refused like this goes through with a new token. Forgets the one that was refused, unless
    /// somebody has replaced it already.
    pub(crate) fn renews(&self, refusal: &Status, refused: Option<&HeaderValue>) -> bool {
        let helps = match &*refusal.message {
            // Without a user of ours the server knows us by our certificate: it only has to look again.
            OLD_REVISION => true,
            INVALID_TOKEN | NO_USER => self.user.is_some(),
            _ => false,
        };
        if helps {
            let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
            let sent = refused.map_or(Known::NotNeeded, |token| Known::Token(token.clone()));
            if *known == sent {
                *known = Known::Nothing;
            }
        }
        helps
    }
}

#[cfg(test)]
mod tests;
