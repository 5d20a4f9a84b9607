//! A sole voter with an empty or restored directory listens for its cluster before it starts.
//!
//! The first member of a cluster that has grown still has flags that name only itself. They reproduce its IDs, so it
//! would elect itself beside the real cluster. etcd campaigns after up to one election timeout, and stops if the leader
//! reaches it before that. Listening comes before the files are opened, so that a refusal leaves them as they are.
//!
//! A restore changes the cluster ID, on either side, so an empty or restored member also recognizes its cluster by the
//! member ID that it addresses, or by the one that it had in the restored data. `varve recover` has asked the old members
//! itself, and its result ignores them.
//!
//! The members that address an empty sole voter become its peers in the decision.
//!
//! While it runs, a sole voter stops at any message of another leader, before a comparison of histories can drop that
//! message. A forced member does so only where etcd would, because its removals may end that leader's quorum. Any
//! member stops once another history that addresses it has kept a leader for longer than one without a quorum could last.
use std::time::Duration;

use varve_raftnode::membership::{Member, cluster_id};
use varve_state::directory::decision::Match;
use varve_state::evidence::{Examination, Finding, Log, Restore};

use super::Repair;
use super::case::{Case, Listening};
use super::survey::{Network, Response};
use crate::peers::callers::{Callee, Founder, Heard};
use crate::seeded::RecoveryBug;

/// The election timeouts for which a restored member listens once it has heard from old members. They cover an election.
const ELECTION: u32 = 3;

impl Repair<'_> {
    /// Whether an empty member consults its archive. With the state `existing`, it gets its data from its peers, if it has any.
    pub(super) fn may_restore(&self) -> bool {
        let config = self.config;
        let is_alone = config.initial_cluster.len() == 1
            && config.join.is_none()
            && config.discovery.is_none();
        config.archive.is_some() && (config.initial_cluster_is_new || is_alone)
    }

    /// The ID of the cluster in which a start would make this member the only voter.
    pub(super) fn sole_voter_of(&self, found: &Examination) -> Option<u64> {
        if !found.local.has_no_data() {
            let is_sole = (found.members().voters()).all(|it| Some(it.id) == found.member_id());
            return found.cluster_id().filter(|_| is_sole);
        }
        self.founder_id().map(|id| cluster_id([id]))
    }

    /// The ID with which the flags would start an empty member as the only voter.
    fn founder_id(&self) -> Option<u64> {
        let config = self.config;
        let members = config
            .initial_cluster
            .members(&config.initial_cluster_token);
        let may_start = config.initial_cluster_is_new || self.may_restore();
        match &members.ok()?[..] {
            [own] if may_start && config.discovery.is_none() => Some(own.id),
            _ => None,
        }
    }

    /// Returns `None` if the member need not listen.
    pub(super) fn listening(
        &self,
        found: &Examination,
        sole_voter_of: Option<u64>,
        is_forced: bool,
    ) -> Option<Listening> {
        let local = found.local;
        let is_new =
            local.has_no_data() || (local.log, local.restore) == (Log::Intact, Restore::Fresh);
        // A supervisor restarts a member that another leader has stopped. It must not serve for a moment each time.
        let was_stopped =
            local.finding == Finding::LostEntries && found.journal.other_leader.is_some();
        let cluster_id = if was_stopped {
            found.cluster_id()?
        } else {
            sole_voter_of.filter(|_| is_new && !is_forced)?
        };
        let is_exempt = self.config.is_temporary || RecoveryBug::SoleVoterStartsAtOnce.is_enabled();
        let founder = if local.has_no_data() {
            self.founder_id().map(|id| Founder {
                id,
                former_ids: Vec::new(),
            })
        } else {
            (found.member_id())
                .and_then(|id| Founder::restored(&self.fs, &self.dir, cluster_id, id))
        };
        (!is_exempt).then_some(Listening {
            callee: Callee {
                cluster_id,
                founder,
            },
            has_begun: false,
            since: None,
        })
    }

    /// Returns whether the member has to keep listening. Otherwise, `case` has what it has heard.
    pub(super) fn listens(&self, case: &mut Case, network: &dyn Network, waited: Duration) -> bool {
        let Some(listening) = &mut case.listening else {
            return false;
        };
        let mut heard = network.listen(listening.callee.clone());
        if !std::mem::replace(&mut listening.has_begun, true) {
            return true;
        }
        let is_empty = case.found.local.has_no_data();
        let (members, known) = (case.found.members(), case.found.journal.other_leader);
        heard
            .leaders
            .retain(|id, _| known == Some(*id) || members.member(*id).is_none());
        let mut has_leader = !heard.leaders.is_empty();
        let may_elect = !is_empty && !has_leader && !heard.peer_urls.is_empty();
        let timeout = self.config.election_timeout * if may_elect { ELECTION } else { 1 };
        if waited.saturating_sub(*listening.since.get_or_insert(waited)) < timeout {
            return true;
        }
        if let Some(founder) = &listening.callee.founder {
            recognize_strangers(&mut heard, founder, network);
            has_leader = !heard.leaders.is_empty();
        }
        case.listening = None;
        // Its own cluster can have a leader that was added or restored since.
        if has_leader && members.voters().count() > 1 {
            let is_shared = |it: &Member| {
                Some(it.id) != case.found.member_id() && members.member(it.id).is_some()
            };
            let is_own = |response: &Response| {
                let Response::Running(leader) = response else {
                    return false;
                };
                match leader.history.as_ref().map(|it| case.compare(it)) {
                    _ if Some(leader.cluster_id) != case.found.cluster_id() => false,
                    Some(Match::Same | Match::Behind) => true,
                    Some(Match::Different) => false,
                    // A leader that began with a snapshot has no entry to compare. The running member checks its lineage.
                    _ => leader.members.iter().any(is_shared),
                }
            };
            let urls: Vec<_> = heard.leaders.into_values().collect();
            has_leader = !network.ask(&urls, case.found.commit).iter().all(is_own);
        }
        // A restore is deliberate, so old members that cannot serve do not prevent it.
        if has_leader || is_empty && !heard.peer_urls.is_empty() {
            case.progress.is_contested = true;
            case.found.journal.peer_urls.extend(heard.peer_urls);
            if is_empty {
                self.remember_peers(case);
            }
        }
        false
    }

    /// Without this record, the next start would found a cluster if the peers were unreachable for a moment.
    fn remember_peers(&self, case: &mut Case) {
        case.peers = self.peers_of(&case.found);
        case.found.journal.token = Some(self.token_hash());
        if let Err(error) = self.save(&case.found.journal) {
            tracing::warn!(%error, "failed to record the members that have addressed this one");
        }
    }
}

/// Adds the callers whose cluster has given `founder` another ID at the same URLs.
fn recognize_strangers(heard: &mut Heard, founder: &Founder, network: &dyn Network) {
    let strangers = std::mem::take(&mut heard.strangers);
    let urls: Vec<_> = strangers.keys().cloned().collect();
    for ((urls, leader), response) in strangers.into_iter().zip(network.ask(&urls, 0)) {
        if let Response::Running(peer) = response
            && peer.listed.is_some()
            && peer
                .history
                .is_some_and(|it| it.removed.iter().any(|id| founder.has_id(*id)))
        {
            heard.add(urls, leader);
        }
    }
}
