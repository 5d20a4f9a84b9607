//! Lets the engine return or erase its free space while the backend keeps a snapshot open.
use std::time::Duration;

use super::Backend;
use crate::{Engine, Erasure, Reclaimed, Result};

/// How long `reclaim` waits for a view that pins freed space.
const RECLAIM_READER_WAIT: Duration = Duration::from_secs(2);

/// [`Engine::reclaim_with`] or [`Engine::erase`].
type Method<T> = fn(&dyn Engine, Duration, &mut dyn FnMut() -> Result<()>) -> Result<T>;

impl Backend {
    /// Runs [`Engine::reclaim`], and refreshes the backend's snapshot between steps so that it does
    /// not pin free space. Reads and writes continue meanwhile. Open views still pin the data that
    /// they can read.
    ///
    /// A [shortage](crate::Error::is_shortage) or a missing permission fails only this call, not the backend.
    pub fn reclaim(&self) -> Result<Reclaimed> {
        self.reclaim_by(Engine::reclaim_with)
    }

    /// Like [`reclaim`](Self::reclaim), with [`Engine::erase`].
    pub fn erase_deleted(&self) -> Result<Erasure> {
        self.reclaim_by(Engine::erase)
    }

    fn reclaim_by<T>(&self, method: Method<T>) -> Result<T> {
        let reclaimed = match self.reclaim_in_steps(method) {
            Err(error) if self.shared().relieve(&error, None) => self.reclaim_in_steps(method),
            reclaimed => reclaimed,
        };
        match reclaimed {
            // If the engine could not undo the step, it rejects the next commit.
            Err(error) if error.is_shortage() || error.is_permission_denied() => {
                // Earlier steps may have freed space that the backend's snapshot still pins.
                self.owner().heard(self.shared().refresh_snapshot())?;
                Err(error)
            }
            reclaimed => self.owner().heard(reclaimed),
        }
    }

    fn reclaim_in_steps<T>(&self, method: Method<T>) -> Result<T> {
        let shared = self.shared();
        #[cfg(feature = "failpoints")]
        fail::fail_point!("defragBeforeCopy");
        // A manual backend has no other thread that could end a read.
        let max_wait = if shared.options.manual {
            Duration::ZERO
        } else {
            RECLAIM_READER_WAIT
        };
        let refresh = &mut || shared.refresh_snapshot();
        let done = method(&*self.engine(), max_wait, refresh)?;
        shared.refresh_snapshot()?;
        Ok(done)
    }
}
