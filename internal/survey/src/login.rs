//! Logging in when the endpoint rejects the password.
use varve_client::Client;
use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};

use crate::survey::Survey;
use crate::urls::own_urls;

impl Survey<'_> {
    /// Finds a member that accepts the credentials, because passwords can differ between members.
    ///
    /// Returns a client for that member, and its member list.
    pub async fn log_in_anywhere(&self) -> Option<(Client, MemberListResponse)> {
        let roster = self.roster().await;
        let (members, mut urls) = (&roster.list.members, self.endpoints.clone());
        for member in members {
            let own = own_urls(member, members, self.transport.requires_tls());
            urls.extend(own.unwrap_or_default().into_iter().cloned());
        }
        urls.sort();
        urls.dedup();
        for url in urls {
            if let Ok(route) = self.admit(&url, &roster).await
                && let Ok(client) = route.client(&self.clients.user)
                && let Ok(()) = client.connect().await
                && let Ok(list) = client.member_list(MemberListRequest::default()).await
                && roster.check(list.header.unwrap_or_default()).is_ok()
            {
                return Some((client, list));
            }
        }
        None
    }
}
