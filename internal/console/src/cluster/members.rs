//! What each member says of itself, asked all at once.
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::{Member, MemberListRequest, StatusResponse};
use varve_client::{Client, Error};
use varve_diagnosis::failure::Failure;
use varve_diagnosis::{Metrics, Probed, name_of};

use crate::probe::{self, query_member, verify_identity};

/// How long a member may take before its page is shown without it.
const PATIENCE: Duration = Duration::from_secs(2);

/// A member as it shows itself.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) member: Member,
    /// Whether it is the one that this console asks for everything else.
    pub(crate) is_here: bool,
    pub(crate) status: Result<StatusResponse, Failure>,
    /// How long it took to answer.
    pub(crate) took: Duration,
}

impl Seen {
    pub(crate) fn name(&self) -> String {
        name_of(&self.member)
    }

    pub(crate) fn probed<'a>(&'a self, metrics: Option<&'a Metrics>) -> Probed<'a> {
        Probed::new(&self.member, &self.status, metrics)
    }

    pub(crate) fn role(&self) -> &'static str {
        match &self.status {
            Err(_) if self.member.client_urls.is_empty() => "never started",
            Err(failure) if !failure.cause.is_down() => "unknown",
            Err(_) => "unreachable",
            Ok(status) if status.leader == self.member.id => "leader",
            Ok(status) if status.is_learner => "learner",
            Ok(_) => "follower",
        }
    }
}

/// Looks at every member, and sorts them by name.
pub(crate) async fn look(client: &Client, requires_tls: bool) -> Result<Vec<Seen>, Error> {
    let request = MemberListRequest {
        linearizable: false,
    };
    let asked = futures_util::future::join(client.member_list(request), status(client));
    let (members, (here, took)) = Box::pin(asked).await;
    let here_id = here.as_ref().ok().and_then(|status| status.header.as_ref());
    let here_id = here_id.map_or(0, |header| header.member_id);
    let list = members?;
    let cluster_id = list.header.map_or(0, |header| header.cluster_id);
    let members = &list.members;
    let looks = members.iter().map(|member| {
        let here = (member.id == here_id).then(|| here.clone());
        let verify = move |(status, took): (Result<_, _>, _)| {
            (
                status.and_then(|status| verify_identity(member, cluster_id, status)),
                took,
            )
        };
        let query = move |url: String| async move {
            match client.at(&url) {
                Ok(client) => verify(status(&client).await),
                Err(error) => (Err(probe::request_failure(&error)), Duration::ZERO),
            }
        };
        async move {
            let is_here = here.is_some();
            let (status, took) = match here {
                Some(status) => verify((status, took)),
                None => query_member(member, members, requires_tls, query, |it| {
                    it.0.as_ref().err()
                })
                .await
                .unwrap_or_else(|why| (Err(why), Duration::ZERO)),
            };
            Seen {
                member: member.clone(),
                is_here,
                status,
                took,
            }
        }
    });
    let mut seen = join_all(looks).await;
    seen.sort_by_cached_key(Seen::name);
    let probed: Vec<_> = seen.iter().map(|it| it.probed(None)).collect();
    if Probed::is_quorum_loss_unproven(&probed) {
        let statuses = seen.iter_mut().map(|it| (&it.member, &mut it.status));
        probe::confirm_quorum_loss(client, statuses.collect()).await;
    }
    Ok(seen)
}

async fn status(client: &Client) -> (Result<StatusResponse, Failure>, Duration) {
    let began = Instant::now();
    let status = probe::status(client, PATIENCE, PATIENCE).await;
    (status, began.elapsed())
}
