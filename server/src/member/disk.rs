//! The member's own reads, and those of watch streams. They run on the event loop only if their pages are cached.
//!
//! The reads of requests also pass admission (`api::blocking`).
use std::sync::Arc;

use tokio::sync::Semaphore;
use varve_backend::cached;
use varve_mvcc::store::Store;
use varve_proto::rpc::Status;
use varve_vfs::IoBudget;

use crate::runtime::spawn_blocking;

/// The most threads that wait for such reads. More would only lengthen the disk's queue, in which WAL syncs wait too.
const THREADS: usize = 16;

/// Runs reads of a store.
pub(crate) struct DiskReads {
    store: Store,
    threads: Arc<Semaphore>,
}

impl DiskReads {
    pub(crate) fn new(store: Store) -> Self {
        Self {
            store,
            threads: Arc::new(Semaphore::new(THREADS)),
        }
    }

    /// Runs a short `read` here, or else again on another thread. It must have no side effects.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&Store) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if let Some(result) = cached::attempt(|| read(&self.store)) {
            return result;
        }
        let store = self.store.clone();
        // Boxed, so that the future of a cached read stays small.
        Box::pin(self.offload(move || read(&store))).await?
    }

    /// Runs `read` on another thread. A caller that gives up while it is queued causes no I/O.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let thread = Arc::clone(&self.threads).acquire_owned().await;
        let done = spawn_blocking(move || {
            let _thread = thread;
            IoBudget::shared().note_request();
            read()
        });
        done.await
            .map_err(|error| Status::internal(format!("a worker thread failed: {error}")))
    }
}
