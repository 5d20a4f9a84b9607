//! Tells a cluster from its twin: a separate cluster that has the same flags, and therefore the same IDs.
use futures_util::future::{join, join_all};
use varve_diagnosis::Metrics;
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::{leads_to, server_id};
use crate::roster::Roster;
use crate::survey::Survey;
use crate::urls::{advertises, is_in_process, is_local, own_urls};

const PROCESS_START: &str = "process_start_time_seconds";

/// Whether two responses from the same member ID come from one process, or `None` if they do not show that.
pub(crate) fn is_same_process(a: &Metrics, b: &Metrics) -> Option<bool> {
    let (first, second) = a.sum(PROCESS_START).zip(b.sum(PROCESS_START))?;
    (server_id(a)? == server_id(b)?).then(|| first.total_cmp(&second).is_eq())
}

pub(crate) fn twin() -> Failure {
    leads_to(
        Cause::OtherCluster,
        "a different cluster, which has the same IDs",
    )
}

impl Survey<'_> {
    /// Learns what the advertised URLs mean from here, by comparing each endpoint with the URL of its member.
    ///
    /// That only matters if some member has no endpoint. It sends no credentials.
    pub async fn compare_routes(&self, roster: &mut Roster) {
        let members = &roster.list.members;
        if members.iter().all(|it| roster.has_endpoint_of(it.id)) {
            return;
        }
        let routes = members.iter().filter_map(|member| {
            let endpoint = *roster.endpoints_of(member).first()?;
            let urls = own_urls(member, members, self.transport.requires_tls()).ok()?;
            let is_indirect = !advertises(member, endpoint) && !is_in_process(endpoint);
            is_indirect.then_some((endpoint, *urls.first()?))
        });
        let comparisons: Vec<_> = routes
            .map(|(endpoint, url)| self.compare(endpoint, url))
            .collect();
        for (is_same, is_local) in join_all(comparisons).await.into_iter().flatten() {
            roster.has_twin |= !is_same;
            roster.reaches_loopback |= is_same && is_local;
        }
    }

    /// Whether both lead to one process, and whether `url` is a loopback URL.
    async fn compare(&self, endpoint: &str, url: &str) -> Option<(bool, bool)> {
        let (ours, theirs) = join(self.public_metrics(endpoint), self.public_metrics(url)).await;
        Some((is_same_process(&ours.ok()?, &theirs.ok()?)?, is_local(url)))
    }
}
