//! What an error of the store means, and how whoever meets one tells the backend.
//!
//! | error | met by | what it means |
//! |---|---|---|
//! | [`Corrupt`](ErrorKind::Corrupt), [`Content`](ErrorKind::Content), [`Io`](ErrorKind::Io), [`Engine`](ErrorKind::Engine) | any read, scan, export, reclaim or commit, on any thread | the store **has failed**: nothing is committed any more, [`Backend::failure`](super::Backend::failure) keeps the first error, [`on_failure`](super::BackendOptions::on_failure) is called once |
//! | [`Invalid`](ErrorKind::Invalid), [`Unsupported`](ErrorKind::Unsupported), [`ReadOnly`](ErrorKind::ReadOnly), [`Locked`](ErrorKind::Locked), [`AboveCommitLimit`](ErrorKind::AboveCommitLimit) | who asked for it | the caller's own affair; the store goes on |
//! | [`Poisoned`](ErrorKind::Poisoned), [`Closed`](ErrorKind::Closed), [`Superseded`](ErrorKind::Superseded) | who comes later | follows from what was told before |
//!
//! The exception is a reclaim that lacks space, descriptors or a permission, which only returns its error.
//!
//! A page that cannot be read is no smaller matter than one that cannot be written: the next write may need
//! it, and an answer without it would be wrong. There is no second try either: under a memory map the
//! process would already have ended. `docs/adr/0023-recovery.md` says what a server makes of it.
//!
//! Views report by themselves, so that no caller can forget to. Those of an engine that was replaced
//! ([`Backend::swap_engine`](super::Backend::swap_engine)) have nobody to tell.
use std::sync::Weak;

use super::Shared;
use crate::{Error, ErrorKind, Export, Result};

impl Error {
    /// Whether this is a storage failure, rather than a caller's error or the result of an earlier
    /// failure.
    pub fn is_failure(&self) -> bool {
        matches!(
            self.kind(),
            ErrorKind::Io { .. }
                | ErrorKind::Corrupt { .. }
                | ErrorKind::Content { .. }
                | ErrorKind::Engine(_)
        )
    }
}

/// The backend that readers belong to, for as long as their engine is in its place.
#[derive(Clone)]
pub(super) struct Owner {
    shared: Weak<Shared>,
    /// [`Queue::swaps`](super::Queue::swaps) at that time.
    swaps: u64,
}

impl Owner {
    pub(super) fn new(shared: Weak<Shared>, swaps: u64) -> Self {
        Self { shared, swaps }
    }

    /// Tells the backend of an error that ends its service.
    #[cold]
    pub(super) fn tell(&self, error: &Error) {
        if error.is_failure()
            && crate::cached::check_not_missed().is_ok()
            && let Some(shared) = self.shared.upgrade()
            && !shared.tolerates(error)
            && shared.keep_failure(Some(self.swaps), error)
        {
            shared.report_failure(error);
        }
    }

    pub(super) fn report_damage(&self, what: impl std::fmt::Display) {
        let what = what.to_string();
        self.tell(&ErrorKind::Content { what }.into());
    }

    /// Passes on what the engine answered, and tells the backend if it failed.
    pub(super) fn heard<T>(&self, answer: Result<T>) -> Result<T> {
        if let Err(error) = &answer {
            self.tell(error);
        }
        answer
    }
}

impl Shared {
    /// Keeps the first failure and wakes everybody who waits for a commit. Returns whether it is the first
    /// one. `swaps` names the engine that failed; `None`: the one in place.
    pub(super) fn keep_failure(&self, swaps: Option<u64>, error: &Error) -> bool {
        let mut queue = self.queue.lock();
        if queue.failure.is_some() || swaps.is_some_and(|swaps| swaps != queue.swaps) {
            return false;
        }
        queue.failure = Some(error.clone());
        drop(queue);
        self.done.notify_all();
        true
    }

    pub(super) fn report_failure(&self, error: &Error) {
        if let Some(report) = &self.options.on_failure {
            report(error);
        }
    }
}

/// An image whose reader tells the backend what goes wrong.
pub(super) struct OwnedExport {
    pub(super) image: Box<dyn Export>,
    pub(super) owner: Owner,
}

impl Export for OwnedExport {
    fn len(&self) -> u64 {
        self.image.len()
    }

    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        let read = self.image.read(buf);
        self.owner.heard(read)
    }
}
