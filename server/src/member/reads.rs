//! Waiting for raft: for the index that a read must see, and for that index to be applied.
//!
//! Futures without timers, so that whoever polls them decides about time.
use tokio::sync::oneshot;
use varve_machine::apply::request::request_error;
use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::{Node, RequestError};

/// An index that covers everything committed before this call, as the leader names it.
pub(crate) async fn read_index(node: &Node) -> Result<u64, Status> {
    loop {
        let (done, answer) = oneshot::channel();
        node.read_index(Box::new(move |index| {
            // The reader may have given up.
            let _gone = done.send(index);
        }))
        .map_err(request_error)?;
        match answer.await.map_err(|_| RpcError::Stopped)? {
            // A read has no effect, so it can be repeated with the next leader.
            Err(RequestError::LeaderChanged) => {}
            result => return Ok(result.map_err(request_error)?),
        }
    }
}

/// Returns when the entry at `index` is applied here.
pub(crate) async fn wait_applied(node: &Node, index: u64) -> Result<(), Status> {
    let (reached, applied) = oneshot::channel();
    node.published().applied().when(
        index,
        Box::new(move || {
            // The reader may have given up.
            let _gone = reached.send(());
        }),
    );
    applied.await.map_err(|_| RpcError::Stopped.into())
}
