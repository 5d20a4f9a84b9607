//! Work that may take long, off the threads that serve everybody.

use std::sync::Arc;

use futures_util::FutureExt as _;
use varve_backend::cached;
use varve_proto::rpc::Status;
use varve_rpc::Account;
use varve_vfs::IoBudget;

use crate::member::core::Core;
use crate::member::work::Work;
use crate::runtime::spawn_blocking;

/// Runs what may take long, or read from disk, off the runtime's own threads.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    spawn_blocking(work)
        .await
        .unwrap_or_else(|e| Err(Status::internal(format!("a worker thread failed: {e}"))))
}

/// A request's read of the store. It first uses only cached pages. If it needs the disk, it gives up its permit, waits for
/// its turn at the disk, and runs again on another thread.
pub(super) struct Read<'a, P> {
    pub(super) account: &'a Arc<Account>,
    pub(super) permit: P,
    /// Whether it is fast enough for the event loop, if it is cached.
    pub(super) is_short: bool,
    /// The memory to charge while it runs on another thread.
    pub(super) bytes: usize,
}

impl<'a, P: Send + 'static> Read<'a, P> {
    pub(super) fn new(account: &'a Arc<Account>, permit: P, is_short: bool) -> Self {
        Self {
            account,
            permit,
            is_short,
            bytes: 0,
        }
    }

    /// `read` must have no side effects.
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: &Work,
        read: impl Fn(&Core) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if self.is_short
            && let Some(result) = cached::attempt(|| read(&work.core))
        {
            return result;
        }
        // Boxed, so that the future of a cached read stays small.
        Box::pin(self.offload(work, read)).await
    }

    async fn offload<T: Send + 'static>(
        self,
        work: &Work,
        read: impl Fn(&Core) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let (core, permit) = (Arc::clone(&work.core), self.permit);
        let mut read = move || read(&core);
        if self.is_short {
            drop(permit);
        } else {
            let _charge = self.account.charge(self.bytes);
            let result;
            (result, read) = blocking(move || {
                let _permit = permit;
                Ok((cached::attempt(&read), read))
            })
            .await?;
            if let Some(result) = result {
                return result;
            }
        }
        let permit = loop {
            self.account.room().await;
            let permit = work.admit_disk_read().await?;
            // Earlier responses may have used up the memory meanwhile. A slow client must not keep the permit.
            if self.account.room().now_or_never().is_some() {
                break permit;
            }
        };
        let _charge = self.account.charge(self.bytes);
        IoBudget::shared().note_request();
        blocking(move || {
            let _permit = permit;
            read()
        })
        .await
    }
}
