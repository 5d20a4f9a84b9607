//! Collects the peers' evidence, and compares it with this member's.
use std::time::Duration;

use varve_proto::raftpb::Snapshot;
use varve_raftnode::membership::{Member, cluster_id};
use varve_state::DEFAULT_TOKEN;
use varve_state::directory::decision::{Evidence, Listing, Match, Peer, Progress, Running, Seen};
use varve_state::directory::repair::Failure;
use varve_state::evidence::{Db, Finding, Log, Overlap, Restore};
use varve_wal::outline::FIRST_TERM;

use super::Repair;
use super::case::Case;
use crate::member::replace::{is_replacement, placeholder};
use crate::peers::callers::{Callee, Heard};
use crate::peers::routes::{Early, History, Origin, RejoinRequest, RejoinResponse, Standing};
use crate::seeded::RecoveryBug;

/// How a member that is not running reaches its peers: over HTTP, or through the simulator. All calls block.
pub(crate) trait Network {
    /// Sets what this member tells its peers during the following calls.
    fn announce(&self, _early: Early) {}

    /// The members that have addressed this one since the first call.
    fn listen(&self, _callee: Callee) -> Heard {
        Heard::default()
    }

    /// Whether `urls` lead to this process.
    fn is_own(&self, _urls: &[String]) -> bool {
        false
    }

    /// Waits, and responds to the peers meanwhile.
    fn pause(&self, _duration: Duration) {}

    /// Asks each peer, at the first of its URLs that responds, for its history up to `commit`.
    fn ask(&self, peers: &[Vec<String>], commit: u64) -> Vec<Response>;

    /// Like [`ask`](Self::ask), but returns `None` for a peer that accepts connections and has not responded in time.
    fn poll(&self, peers: &[Vec<String>]) -> Vec<Option<Response>> {
        self.ask(peers, 0).into_iter().map(Some).collect()
    }

    /// Has the peer compare its database with those of the members other than `id`.
    fn confirm(&self, peer: &Reached, id: u64) -> Result<Standing, String>;

    /// Stores the peer's database as a received one. Returns the Raft snapshot that goes with it.
    fn download(&self, peer: &Reached, id: u64) -> Result<Snapshot, Failure>;

    fn rejoin(&self, peer: &Reached, request: &RejoinRequest) -> Result<RejoinResponse, String>;
}

/// Reaches no peer.
pub(crate) struct Offline;

const NOT_ASKED: &str = "not asked";

impl Network for Offline {
    fn ask(&self, peers: &[Vec<String>], _: u64) -> Vec<Response> {
        let unasked = |_| Response::Failed(NOT_ASKED.to_owned());
        peers.iter().map(unasked).collect()
    }

    fn confirm(&self, _: &Reached, _: u64) -> Result<Standing, String> {
        Err(NOT_ASKED.to_owned())
    }

    fn download(&self, _: &Reached, _: u64) -> Result<Snapshot, Failure> {
        Err(NOT_ASKED.into())
    }

    fn rejoin(&self, _: &Reached, _: &RejoinRequest) -> Result<RejoinResponse, String> {
        Err(NOT_ASKED.to_owned())
    }
}

#[derive(Debug)]
pub(crate) enum Response {
    Failed(String),
    Early(Early),
    Running(Box<Reached>),
}

#[derive(Clone, Debug)]
pub(crate) struct Reached {
    pub(crate) url: String,
    pub(crate) cluster_id: u64,
    pub(crate) members: Vec<Member>,
    /// The member that it lists at this member's URLs.
    pub(crate) listed: Option<Member>,
    /// `None` for etcd and older releases.
    pub(crate) history: Option<History>,
}

impl Reached {
    /// Call this only for a peer that lists this member.
    pub(super) fn listed_id(&self) -> u64 {
        self.listed.as_ref().expect("the peer lists this member").id
    }
}

/// One round of responses, in the order of [`Evidence::peers`].
#[derive(Debug)]
pub(crate) struct Survey {
    pub(super) evidence: Evidence,
    pub(super) responses: Vec<Response>,
    pub(super) urls: Vec<String>,
    /// Why peers failed to confirm their databases.
    pub(super) failures: Vec<String>,
}

impl Survey {
    pub(super) fn reached(&self, peer: usize) -> &Reached {
        match &self.responses[peer] {
            Response::Running(reached) => reached,
            other => unreachable!("a plan names only running peers, not {other:?}"),
        }
    }

    /// Whether the peers can commit a membership change without this member.
    pub(super) fn peers_have_quorum(&self) -> bool {
        let running = self.evidence.peers.iter().zip(&self.responses);
        let running: Vec<_> = running
            .filter_map(|pair| match pair {
                (Peer::Running(peer), Response::Running(reached)) => Some((peer, reached)),
                _ => None,
            })
            .collect();
        running.iter().any(|(peer, reached)| {
            let voters = reached.members.iter().filter(|m| !m.is_learner).count();
            peer.is_current || peer.log == Match::Unreported && running.len() > voters / 2
        })
    }

    /// Whether the peers have a quorum that has not committed `index`.
    pub(super) fn quorum_lacks(&self, index: u64) -> bool {
        let pairs = self.evidence.peers.iter().zip(&self.responses);
        let committed = pairs.filter_map(|pair| match pair {
            (Peer::Running(peer), Response::Running(reached)) if peer.is_current => {
                Some(reached.history.as_ref()?.committed)
            }
            _ => None,
        });
        committed.max().is_some_and(|committed| committed < index)
    }
}

impl Repair<'_> {
    pub(super) fn survey(&self, case: &Case, network: &dyn Network, waited: Duration) -> Survey {
        let local = case.found.local;
        let is_irrelevant = case.flags.force_new_cluster
            || case.progress.is_stuck
            || matches!(
                local.log,
                Log::BeforeRestore | Log::Misplaced | Log::Foreign
            )
            || local.database.is_unpaired()
            || local.has_no_data()
                && !case.flags.auto_rejoin
                && !case.flags.founds_cluster
                && !case.progress.is_following;
        let network = if is_irrelevant { &Offline } else { network };
        let responses = network.ask(&case.peers, case.found.commit);
        let classify = |response| match self.classify(case, response) {
            Peer::Running(_) if local.has_no_data() && is_outranked(response, &responses) => {
                Peer::Starting {
                    is_restored: true,
                    has_lost_entries: false,
                }
            }
            peer => peer,
        };
        let mut peers: Vec<Peer> = responses.iter().map(classify).collect();

        // A confirmation makes the peers read their whole databases.
        let may_copy = case.flags.auto_repair
            && local.log == Log::Intact
            && (matches!(local.database, Db::Corrupt | Db::Edited)
                || matches!(local.finding, Finding::StartFails | Finding::Outvoted));
        let mut failures = Vec::new();
        for pair in peers.iter_mut().zip(&responses).filter(|_| may_copy) {
            if let ((Peer::Running(peer), Response::Running(reached)), Some(id)) =
                (pair, case.found.member_id())
                && matches!(peer.log, Match::Same | Match::Behind)
            {
                match network.confirm(reached, id) {
                    Ok(standing) => peer.standing = Some(standing),
                    Err(error) => failures.push(format!("{}: {error}", reached.url)),
                }
                peer.has_failed = peer.standing.is_none();
                if (peer.log, peer.standing) == (Match::Same, Some(Standing::Confirmed)) {
                    break;
                }
            }
        }
        let seen = peers.iter().zip(&responses).map(|pair| match pair {
            (Peer::Running(peer), _) if peer.listing.has_run() => Seen::OwnRun,
            (_, Response::Early(early)) if early.has_run_with(self.token_hash()) => Seen::PeerData,
            _ => Seen::Nothing,
        });
        let seen = seen.fold(case.progress.seen, Seen::max);
        let evidence = Evidence {
            flags: case.flags,
            local,
            peers,
            progress: Progress {
                seen,
                ..case.progress
            },
            waited,
        };
        Survey {
            evidence,
            responses,
            failures,
            urls: case.peers.iter().map(|urls| urls.join(",")).collect(),
        }
    }

    fn classify(&self, case: &Case, response: &Response) -> Peer {
        let lost_index = case
            .found
            .journal
            .lost_index
            .max(case.found.scan.last_index() + 1);
        let reached = match response {
            Response::Failed(_) | Response::Early(Early::Unknown | Early::HasRun(_)) => {
                return Peer::Silent;
            }
            Response::Early(Early::NoData) => return Peer::Empty,
            Response::Early(Early::HasLog(starting)) => {
                return match case.found.cluster_id() {
                    Some(id) if id != starting.cluster_id => Peer::Foreign,
                    _ => Peer::Starting {
                        is_restored: starting.origin == Origin::Restored,
                        has_lost_entries: starting.last_index >= lost_index,
                    },
                };
            }
            Response::Running(reached) => reached,
        };
        if !self.is_own_cluster(case, reached) {
            return if self.listing(case, reached).has_run() && case.found.cluster_id().is_none() {
                Peer::OtherToken
            } else {
                Peer::Foreign
            };
        }
        let history = reached.history.as_ref();
        Peer::Running(Running {
            log: history.map_or(Match::Unreported, |history| case.compare(history)),
            listing: self.listing(case, reached),
            is_restored: history.is_some_and(|history| history.origin == Origin::Restored),
            is_current: history.is_some_and(|history| history.is_current),
            has_lost_entries: history.is_some_and(|history| match case.found.local.log {
                Log::Intact => history.last_index >= lost_index,
                _ => history.reaches(case.found.target.0, case.found.stored.term),
            }),
            is_partner: case.is_partner(reached),
            standing: None,
            has_failed: false,
        })
    }

    /// Without a WAL, the token has to show it. The peer runs with the same one, or has an ID that is derived from it.
    fn is_own_cluster(&self, case: &Case, peer: &Reached) -> bool {
        if let Some(id) = case.found.cluster_id() {
            return id == peer.cluster_id;
        }
        let config = self.config;
        let is_listed = self.listing(case, peer) != Listing::Absent;
        // `member add` does not print the token, so members that were added usually run without one.
        if !config.initial_cluster_is_new && config.initial_cluster_token == DEFAULT_TOKEN {
            return is_listed
                || case.may_have_left(peer)
                || RecoveryBug::PromotedPeerIsOwn.is_enabled();
        }
        // A restore or a change of all URLs leaves no ID that the flags reproduce. The default token proves nothing.
        let has_token = |history: &History| history.token == self.token_hash();
        if config.initial_cluster_token != DEFAULT_TOKEN
            && peer.history.as_ref().is_some_and(has_token)
            && is_listed
        {
            return true;
        }
        let described = config
            .initial_cluster
            .members(&config.initial_cluster_token);
        let ids: Vec<u64> = described.iter().flatten().map(|member| member.id).collect();
        let removed = peer.history.iter().flat_map(|history| &history.removed);
        // An unrelated cluster at a peer's URL can have that peer's ID.
        let members = peer.members.iter().filter(|_| is_listed);
        let mut known = members.map(|member| &member.id).chain(removed);
        known.any(|id| ids.contains(id)) || cluster_id(ids) == peer.cluster_id
    }

    fn listing(&self, case: &Case, peer: &Reached) -> Listing {
        let own_id = case.found.member_id();
        let under_own_id = peer.members.iter().find(|m| Some(m.id) == own_id);
        let placeholder = placeholder(&self.own_urls());
        let is_staged = |member: &Member| member.peer_urls.contains(&placeholder);
        // etcdctl 3.4 keeps the old client URLs in a restore, and a restored etcd member lists them.
        let own_row = own_id.and_then(|id| case.found.target.1.member(id));
        let may_be_inherited = peer.history.is_none()
            && case.found.local.restore == Restore::Fresh
            && own_row.is_some_and(|own| !own.client_urls.is_empty());
        match under_own_id.or(peer.listed.as_ref()) {
            None if peer.members.iter().any(is_staged) => Listing::Replacement,
            None => Listing::Absent,
            Some(member) if Some(member.id) != own_id && is_replacement(member.id) => {
                Listing::Replacement
            }
            Some(member) if own_id.is_some_and(|id| id != member.id) => Listing::Other,
            Some(member) if member.client_urls.is_empty() || may_be_inherited => Listing::Unstarted,
            Some(_) => Listing::Started,
        }
    }
}

impl Case {
    /// Whether a peer that does not list this member can still belong to its cluster. A promoted standby runs at a
    /// peer's URL, but has none of the cluster's member IDs.
    fn may_have_left(&self, peer: &Reached) -> bool {
        let Some(history) = &peer.history else {
            return true;
        };
        let stored = &self.found.target.1;
        if stored.members().next().is_none() {
            return history.origin == Origin::Empty
                || !history.is_current
                || !history.removed.is_empty();
        }
        let mut ids = peer
            .members
            .iter()
            .map(|member| &member.id)
            .chain(&history.removed);
        ids.any(|id| stored.member(*id).is_some() || stored.is_removed(*id))
    }

    fn is_partner(&self, peer: &Reached) -> bool {
        let voters = || peer.members.iter().filter(|member| !member.is_learner);
        let is_one_of_two = match &peer.history {
            Some(history) => history.is_one_of_two,
            // etcd does not report a pending conf change. Beside it, a member starts only where etcd would.
            None => voters().count() == 2 && voters().any(|m| m.peer_urls.contains(&peer.url)),
        };
        let own_id = self
            .found
            .scan
            .metadata
            .as_ref()
            .map(|metadata| metadata.node_id);
        let is_own = |own: &Member| !own.is_learner && own_id.is_none_or(|id| id == own.id);
        // A rejoin in progress will add a third voter.
        let is_rejoining = |member: &Member| member.is_learner && is_replacement(member.id);
        // A database that is ahead of the WAL may come from a cluster that was forced in between.
        let is_ahead =
            self.found.local.database == Db::Intact && self.found.local.log != Log::Intact;
        (is_one_of_two || RecoveryBug::AnyPeerIsPartner.is_enabled())
            && peer.listed.as_ref().is_some_and(is_own)
            && !peer.members.iter().any(is_rejoining)
            && (!is_ahead || voters().all(|voter| self.found.target.1.member(voter.id).is_some()))
    }

    pub(super) fn compare(&self, history: &History) -> Match {
        // One log can be applied to different databases: a restored member accepts the old leader's entries.
        let origins = [self.found.scan.origin(), history.origin];
        if origins.contains(&Origin::Restored) && origins.contains(&Origin::Empty) {
            return Match::Different;
        }
        let has_everything = history.committed >= self.found.acknowledged();
        let overlap = history.anchor.map(|anchor| self.found.scan.compare(anchor));
        match overlap.unwrap_or(Overlap::None) {
            Overlap::Different => Match::Different,
            Overlap::EqualTo(index) if index >= self.found.commit && has_everything => Match::Same,
            Overlap::EqualTo(_) => Match::Behind,
            Overlap::None
                if has_everything
                    && (origins[0] != Origin::Restored || origins[1] == Origin::Restored) =>
            {
                Match::Purged
            }
            Overlap::None => Match::Unknown,
        }
    }
}

/// The member that has one of `urls`.
pub(crate) fn listed_at(members: &[Member], urls: &[String]) -> Option<Member> {
    let is_own = |member: &&Member| member.peer_urls.iter().any(|url| urls.contains(url));
    members.iter().find(is_own).cloned()
}

/// Whether a peer will adopt another result of its restore from one of `all`. An empty member must not join it before.
fn is_outranked(peer: &Response, all: &[Response]) -> bool {
    let rank = |response: &Response| {
        let (provenance, is_current) = match response {
            Response::Early(Early::HasLog(starting)) => (starting.provenance?, false),
            Response::Running(reached) => {
                let history = reached.history.as_ref()?;
                (history.provenance?, history.is_current)
            }
            _ => return None,
        };
        Some((provenance.restore_id?, is_current, provenance.revision))
    };
    let is_unserved = matches!(peer, Response::Running(reached)
        if reached.history.as_ref().is_some_and(|it| it.last_term == FIRST_TERM));
    rank(peer)
        .filter(|_| is_unserved)
        .is_some_and(|(restore_id, _, own)| {
            let related = all.iter().filter_map(rank).filter(|it| it.0 == restore_id);
            related.max().is_some_and(|(.., best)| best != own)
        })
}
