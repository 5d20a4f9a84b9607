//! gRPC requests that should also work without quorum.
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use varve_client::{Client, Code, Error};

use crate::route::Route;

/// Two clients for the same endpoints.
#[derive(Clone, Debug)]
pub struct Clients {
    /// Never logs in.
    pub anonymous: Client,
    pub user: Client,
}

impl Clients {
    pub(crate) fn at(&self, route: &Route) -> Result<Self, Error> {
        Ok(Self {
            anonymous: route.client(&self.anonymous)?,
            user: route.client(&self.user)?,
        })
    }

    /// Tries without credentials first, because logging in needs quorum.
    pub async fn request<T, F: Future<Output = Result<T, Error>>>(
        &self,
        send: impl Fn(Client) -> F,
    ) -> Result<T, Error> {
        match Box::pin(send(self.anonymous.clone())).await {
            Err(error) if error.code() != Some(Code::DeadlineExceeded) => {
                Box::pin(send(self.user.clone())).await
            }
            outcome => outcome,
        }
    }

    /// One server's member list, which may be stale.
    pub async fn member_list(&self) -> Result<MemberListResponse, Error> {
        self.request(|client| async move { client.member_list(MemberListRequest::default()).await })
            .await
    }
}
