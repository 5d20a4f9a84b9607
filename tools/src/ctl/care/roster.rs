//! Merges the member lists of several servers. One list may be stale, or describe another cluster.
use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse, ResponseHeader};
use varve_client::{Client, Code, Error};

/// The members that any list has, in the cluster of the first response that named one.
#[derive(Debug, Default)]
pub(super) struct Roster(pub(super) MemberListResponse);

impl Roster {
    /// Rejects a response from another cluster. The cluster ID 0 is unknown.
    pub(super) fn check(&mut self, header: ResponseHeader) -> Result<(), String> {
        let id = header.cluster_id;
        if id != 0 && self.0.header.get_or_insert(header).cluster_id != id {
            return Err("it is not in the other endpoints' cluster; run varvectl doctor".into());
        }
        Ok(())
    }

    pub(super) fn add(&mut self, list: MemberListResponse) -> Result<(), String> {
        self.check(list.header.unwrap_or_default())?;
        for member in list.members {
            match self.0.members.iter_mut().find(|it| it.id == member.id) {
                Some(known) if known.client_urls.is_empty() => *known = member,
                Some(_) => {}
                None => self.0.members.push(member),
            }
        }
        Ok(())
    }

    /// Adds the list of each endpoint that has one. Returns the endpoints that were rejected, and why.
    pub(super) async fn add_endpoints(
        &mut self,
        clients: &[Client; 2],
        endpoints: &[String],
    ) -> Vec<(String, String)> {
        let lists = join_all(endpoints.iter().map(|endpoint| list_at(clients, endpoint))).await;
        let rejected = endpoints
            .iter()
            .zip(lists)
            .filter_map(|(endpoint, list)| Some((endpoint.clone(), self.add(list?).err()?)));
        rejected.collect()
    }
}

/// Tries without credentials first, because logging in needs quorum.
pub(super) async fn list_members(
    [anonymous, client]: &[Client; 2],
) -> Result<MemberListResponse, Error> {
    let request = || MemberListRequest {
        linearizable: false,
    };
    match anonymous.member_list(request()).await {
        Err(error) if error.code() != Some(Code::DeadlineExceeded) => {
            client.member_list(request()).await
        }
        outcome => outcome,
    }
}

/// `None` for a URL that is down, serves only HTTP or leads to a learner.
pub(super) async fn list_at(
    [anonymous, client]: &[Client; 2],
    url: &str,
) -> Option<MemberListResponse> {
    let clients = [anonymous.at(url).ok()?, client.at(url).ok()?];
    clients[0].connect().await.ok()?;
    list_members(&clients).await.ok()
}
