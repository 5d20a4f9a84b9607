//! Finds out whether the members that a forced start would remove have a quorum without it.
use std::collections::BTreeSet;

use varve_raftnode::membership::Member;
use varve_state::recover::Provenance;

use crate::peers::routes::Early;
use crate::start::repair::survey::{Network, Reached, Response};

/// Who runs the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// The member itself. Whatever serves under its ID is another process.
    Member,
    /// `varve preflight`, beside which the member may still be running.
    Preflight,
}

/// What identifies the forced member's cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) cluster_id: u64,
    pub(super) restore_id: Option<u64>,
    pub(super) is_restore: bool,
    /// Whether a restore or a recovery created the member's directory.
    pub(super) has_provenance: bool,
}

/// The responses of a cluster's members, each with the URLs that were asked.
pub(super) struct Responses {
    own: Origin,
    /// `None` for a peer that accepts connections, but has not responded.
    all: Vec<(Vec<String>, Option<Response>)>,
}

impl Responses {
    /// Asks `peers`, and then the other members that those list.
    pub(super) fn collect(network: &dyn Network, own: Origin, peers: Vec<Vec<String>>) -> Self {
        let mut responses = Self {
            own,
            all: Vec::new(),
        };
        responses.ask(network, peers);
        let listed = responses.running().flat_map(|peer| &peer.members);
        let listed = listed.map(|member| member.peer_urls.clone()).collect();
        responses.ask(network, listed);
        responses
    }

    /// The URL of a member whose cluster commits without the member `id`, and sends its messages to this process.
    pub(super) fn quorum_without(&self, id: u64, asker: Asker) -> Option<&str> {
        let peer = self.running().find(|peer| {
            let own = peer.members.iter().find(|member| member.id == id);
            let own = own.or(peer.listed.as_ref());
            let at_own_urls = own.and_then(|own| self.at(&own.peer_urls));
            let is_served = at_own_urls.is_some_and(|it| self.as_running(it).is_some());
            // The advertised URLs can be out of date, in which case this member has answered its own request.
            let is_addressed =
                peer.listed.is_some() || matches!(at_own_urls, Some(Response::Early(_)));
            let is_copy = !is_addressed || is_served && asker == Asker::Member;

            // A majority counts even without a leader, because stopping this member may have begun an election.
            let voters = || peer.members.iter().filter(|member| !member.is_learner);
            let others = voters().filter(|voter| own.is_none_or(|own| own.id != voter.id));
            let has_majority = others.filter(|it| self.has_log(it)).count() > voters().count() / 2;
            let is_current = !is_served && peer.history.as_ref().is_some_and(|it| it.is_current);
            !is_copy && (has_majority || is_current)
        })?;
        Some(&peer.url)
    }

    /// The URL of a member that has removed the member `id`, as another forced start does. A removal in another cluster
    /// can be older than this member's restore, so it counts only if that member was restored and this one was not.
    pub(super) fn remover_of(&self, id: u64) -> Option<&str> {
        let has_removed = |peer: &&Reached| {
            peer.history.as_ref().is_some_and(|it| {
                let is_later = it.provenance.is_some() && !self.own.has_provenance;
                it.removed.contains(&id)
                    && (is_later || self.is_own_cluster(peer.cluster_id, it.provenance))
            })
        };
        let mut peers = self.all.iter().filter_map(|(_, response)| match response {
            Some(Response::Running(peer)) => Some(&**peer),
            _ => None,
        });
        Some(&peers.find(has_removed)?.url)
    }

    /// The URL of one of `members` that is starting, and is forced too or cannot tell yet.
    pub(super) fn starting<'a>(
        &self,
        network: &dyn Network,
        members: &'a [Vec<String>],
    ) -> Option<&'a String> {
        let is_starting = |urls: &&Vec<String>| match self.at(urls) {
            Some(Response::Early(Early::Unknown)) => true,
            Some(Response::Early(Early::HasLog(starting))) => starting.is_forced,
            _ => false,
        };
        // This member may listen at the URL of one that it would remove.
        let mut starting = members.iter().filter(is_starting);
        starting.find(|urls| !network.is_own(urls))?.first()
    }

    /// The URL of a peer that accepts connections, but has not responded. A member does that while it opens its files.
    pub(super) fn silent(&self) -> Option<&String> {
        let (urls, _) = self.all.iter().find(|(_, response)| response.is_none())?;
        urls.first()
    }

    pub(super) fn has_running(&self) -> bool {
        self.running().next().is_some()
    }

    fn ask(&mut self, network: &dyn Network, mut peers: Vec<Vec<String>>) {
        let mut asked: BTreeSet<_> = self.all.iter().map(|(urls, _)| urls.clone()).collect();
        peers.retain(|urls| !urls.is_empty() && asked.insert(urls.clone()));
        if !peers.is_empty() {
            let responses = network.poll(&peers);
            self.all.extend(peers.into_iter().zip(responses));
        }
    }

    fn at(&self, urls: &[String]) -> Option<&Response> {
        let (_, response) = self.all.iter().find(|(asked, _)| asked == urls)?;
        response.as_ref()
    }

    /// Members that were restored separately are one cluster, even before they have agreed on its ID.
    fn is_own_cluster(&self, cluster_id: u64, provenance: Option<Provenance>) -> bool {
        let restore_id = provenance.and_then(|it| it.restore_id);
        cluster_id == self.own.cluster_id
            || restore_id.is_some() && restore_id == self.own.restore_id
    }

    fn as_running<'a>(&self, response: &'a Response) -> Option<&'a Reached> {
        let Response::Running(peer) = response else {
            return None;
        };
        let provenance = peer.history.as_ref().and_then(|it| it.provenance);
        // The cluster from before a restore has another ID, but would serve beside the forced member too.
        let is_former = self.own.is_restore && peer.listed.is_some();
        (is_former || self.is_own_cluster(peer.cluster_id, provenance)).then_some(peer)
    }

    fn running(&self) -> impl Iterator<Item = &Reached> {
        self.all
            .iter()
            .filter_map(|(_, it)| self.as_running(it.as_ref()?))
    }

    /// Whether the member is running or starting with a log of this cluster.
    fn has_log(&self, member: &Member) -> bool {
        self.at(&member.peer_urls)
            .is_some_and(|response| match response {
                Response::Early(Early::HasLog(starting)) => {
                    self.is_own_cluster(starting.cluster_id, starting.provenance)
                        || self
                            .running()
                            .any(|it| it.cluster_id == starting.cluster_id)
                }
                other => self.as_running(other).is_some(),
            })
    }
}
