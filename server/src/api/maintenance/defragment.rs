//! Defragment returns the database's unused space, or an error.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::Instant;
use varve_backend::{Backend, Reclaimed};
use varve_proto::etcdserverpb::DefragmentResponse;
use varve_proto::rpc::Status;
use varve_rpc::EncodedMessage;

use crate::api::blocking::blocking;
use crate::config::Gate;
use crate::member::core::Core;

/// How long to wait for clients and peers that pin space. etcd waits without a limit, and serves nothing meanwhile.
const READER_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// On a busy member, some read always pins a few pages. This part of the database, or this size, is not worth an error.
const NEGLIGIBLE_SHARE: u64 = 50;
const NEGLIGIBLE_BYTES: u64 = 64 << 10;

/// While this lives, the health service says that the member does not serve, if the operator wants that of a
/// defragmentation. Requests are answered all the same.
struct Pause<'c>(Option<&'c Core>);

impl<'c> Pause<'c> {
    fn begin(core: &'c Core) -> Self {
        let wanted = core.config().is_on(Gate::StopGrpcServiceOnDefrag);
        let core = wanted.then_some(core);
        if let Some(core) = core {
            core.pauses().send_modify(|pauses| *pauses += 1);
        }
        Self(core)
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        if let Some(core) = self.0 {
            core.pauses().send_modify(|pauses| *pauses -= 1);
        }
    }
}

/// etcd's response has no header.
pub(in crate::api) async fn defragment(core: &Arc<Core>) -> Result<EncodedMessage, Status> {
    let core = Arc::clone(core);
    blocking(move || {
        let (_pause, _exclusion) = (Pause::begin(&core), core.readers().exclude());
        let (began, mut blocked_at) = (Instant::now(), None);
        core.metrics().defrag_started();
        let reclaimed = reclaim(core.store().backend(), || {
            std::thread::sleep(RETRY_AFTER);
            blocked_at
                .get_or_insert_with(std::time::Instant::now)
                .elapsed()
                < READER_TIMEOUT
                && core.shutdown_signal().now_or_never().is_none()
        });
        core.metrics().defrag_ended(began.elapsed());
        let reclaimed = reclaimed.inspect_err(|status| {
            tracing::warn!(error = status.message(), "failed to defragment");
        })?;
        tracing::info!(
            bytes_before = reclaimed.bytes_before,
            bytes_after = reclaimed.bytes_after,
            took = ?began.elapsed(),
            "finished defragmenting"
        );
        Ok(EncodedMessage::encode(&DefragmentResponse { header: None }))
    })
    .await
}

/// While readers pin space, calls `wait`, which returns whether to try again.
fn reclaim(backend: &Backend, mut wait: impl FnMut() -> bool) -> Result<Reclaimed, Status> {
    let run = || {
        if !backend.commit_or_defer()? {
            // This can make room for the deferred writes.
            backend.reclaim()?;
            backend.force_commit()?;
        }
        backend.reclaim()
    };
    let attempt = || {
        run().map_err(|error| match backend.failure() {
            Some(_) => error.into(),
            None => Status::unknown(format!("failed to defragment the database: {error}")),
        })
    };
    let mut reclaimed = attempt()?;
    loop {
        let pinned = backend.engine().space_estimates().pinned_bytes;
        if pinned <= NEGLIGIBLE_BYTES.max(reclaimed.bytes_after / NEGLIGIBLE_SHARE) {
            return Ok(reclaimed);
        }
        if !wait() {
            return Err(Status::unknown(format!(
                "failed to defragment the database: a snapshot transfer or a long read still holds {}; retry when it has ended",
                varve_syntax::human_bytes(pinned)
            )));
        }
        reclaimed.bytes_after = attempt()?.bytes_after;
    }
}

#[cfg(test)]
mod tests;
