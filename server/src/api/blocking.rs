//! Work that may take long, off the threads that serve everybody.

use varve_rpc::Status;

use crate::runtime::spawn_blocking;

/// Runs what may take long, or read from disk, off the runtime's own threads.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    spawn_blocking(work)
        .await
        .unwrap_or_else(|e| Err(Status::internal(format!("a worker thread failed: {e}"))))
}
