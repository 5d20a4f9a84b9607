//! Requests of the v2 API: answered here, or proposed and waited for.
use std::sync::Arc;

use varve_machine::apply::Applied;
use varve_machine::propose::Proposal;
use varve_proto::rpc::Status;
use varve_v2store::{Code, Error, Event, Request};

use super::core::Core;
use super::work::Work;
use crate::admission::cost::{Demand, READ_SLOT};
use crate::runtime::system_time;

impl Core {
    /// Carries out a request of the v2 API: reads on this member's store, all others through the log.
    ///
    /// A quorum read asks the leader how far the log is committed, as one of the v3 API does; in etcd it is an entry of
    /// the log, which each member writes to its disk.
    ///
    /// # Errors
    /// The store's, and [`Code::RaftInternal`] when the request was not applied, or not in time.
    pub(crate) async fn v2_request(
        &self,
        work: &mut Work,
        mut request: Request,
    ) -> Result<Arc<Event>, Error> {
        let is_quorum_read = request.method == "QGET";
        if is_quorum_read {
            let read = work.linearizable_read().await;
            read.map_err(|status| refused(&status))?;
        }
        if is_quorum_read || matches!(request.method.as_bytes(), b"GET" | b"HEAD") {
            // The size of a v2 directory is not known in advance.
            let demand = Demand::read(1, if request.recursive { READ_SLOT } else { 0 });
            let _permit = work
                .admit_read(demand)
                .await
                .map_err(|status| refused(&status))?;
            let now = system_time().into();
            let event = self.v2().read().get(&request.path, request.recursive, now);
            return event.map(Arc::new);
        }
        request.id = self.next_request_id();
        let applied = async {
            let proposal = Proposal::v2(&request, self.cluster_version().as_deref())?;
            work.admit_write(Demand::write(proposal.size())).await?;
            work.apply(self.propose_v2(proposal)?).await
        };
        let applied = applied.await;
        work.finish(applied.as_ref().err());
        match applied {
            Ok(Applied::V2(outcome)) => {
                outcome?.ok_or_else(|| internal("the v2 request produced no event"))
            }
            Ok(other) => Err(internal(&format!("unexpected outcome: {other:?}"))),
            Err(status) => Err(refused(&status)),
        }
    }
}

/// What a client of the v2 API is told when raft or the member refuses its request.
fn refused(status: &Status) -> Error {
    tracing::warn!(error = status.message(), "v2 response error");
    internal(status.message())
}

fn internal(cause: &str) -> Error {
    Error::new(Code::RaftInternal, cause, 0)
}
