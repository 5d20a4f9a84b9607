//! What a connection is told from outside, beside its bytes.

use std::pin::Pin;
use std::sync::Arc;

use crate::memory::Account;

/// What comes from outside.
#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    Stop,
    /// Some time has passed since the stop.
    Late,
    Cut,
}

pub(super) type Signals = Pin<Box<dyn Future<Output = Signal> + Send>>;

/// The next signal: the account's, or the one that `other` ends with.
pub(super) fn signals(
    account: &Arc<Account>,
    other: impl Future<Output = Signal> + Send + 'static,
) -> Signals {
    let account = Arc::clone(account);
    Box::pin(async move {
        tokio::select! {
            () = account.is_cut() => Signal::Cut,
            signal = other => signal,
        }
    })
}
