//! Asks the members whether a recovery is needed, and whether this is the place for it.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use varve_raftnode::membership::Cluster;
use varve_state::recover::{Chosen, Provenance, Survey};
use varve_wal::outline::FIRST_TERM;

use super::voters::Voters;
use super::{Args, Failure};
use crate::config::Config;
use crate::peers::cluster_api::Grpc;
use crate::peers::routes::{Early, Origin};
use crate::start::enroll::roster::{Roster, Setback};
use crate::start::repair::survey::{Network as _, Reached, Response};
use crate::start::repair::{HttpNetwork, Repair};
use crate::start::{Storage, peer_access};

#[derive(Debug)]
pub(super) struct Peers {
    /// Whether something responds at this member's own URLs.
    own: State,
    pub(super) others: Vec<Peer>,
    join: Join,
}

/// What the URLs in `--join` lead to.
#[derive(Debug, PartialEq, Eq)]
enum Join {
    /// There are none, or no quorum responds.
    Silent,
    /// The quorum of this cluster.
    Quorum(u64),
    /// Servers respond, but reject the credentials or contradict each other.
    Unchecked(String),
}

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) name: String,
    urls: Vec<String>,
    pub(super) state: State,
}

#[derive(Debug)]
pub(super) enum State {
    /// It may be stopped, lost, or serving behind a partition.
    NotExamined(String),
    /// It has not examined its files yet.
    Starting,
    /// It waits for a cluster. It may still have the files that `--follow` has moved aside.
    Empty,
    /// It belongs to a restored cluster in which this member has never run.
    Recovered(Restored),
    /// It has an unserved result of the restore since which this member has served, so it has only their source's data.
    Outranked,
    /// It runs or is starting, and has data.
    Old(Old),
}

/// A cluster that began with a recovery or a restore.
#[derive(Clone, Copy, Debug)]
pub(super) struct Restored {
    pub(super) cluster_id: u64,
    revision: Option<i64>,
    has_served: bool,
    has_quorum: bool,
    pub(super) provenance: Option<Provenance>,
}

impl Restored {
    /// Its provenance, if it is a result of the restore that created this member.
    fn of_own_restore(&self, survey: &Survey<'_>) -> Option<Provenance> {
        let own = survey.own_restore_id()?;
        self.provenance.filter(|it| it.restore_id == Some(own))
    }
}

#[derive(Debug, Default)]
pub(super) struct Old {
    has_quorum: bool,
    restored: Option<Restored>,
    cluster_id: Option<u64>,
    /// The term and the index of its last entry, or 0 where it does not report them.
    end: (u64, u64),
    /// Whether its committed entries differ from the chosen data's.
    differs: bool,
}

pub(super) enum Rivalry {
    OtherHistory,
    Later,
}

/// Each peer is named as in [`Peer::name`].
pub(super) enum Verdict {
    Recover,
    /// This member is to join that peer's cluster, without any files that it has.
    Follow(String, Target),
    Stop(String),
}

/// The cluster that a member is to join.
pub(super) struct Target {
    pub(super) cluster_id: u64,
    pub(super) peer_urls: BTreeSet<String>,
    pub(super) provenance: Option<Provenance>,
}

const BESIDE_QUORUM: &str = "Do not start this member yet: it could form a second cluster, or lose its data. If that cluster was \
    recovered, add its client URLs as --join to this member's settings, and run `varve recover --follow`. If it is the original one, \
    see 'Replace a failed member' in the guide. If it lacks the data that you want, stop all its members, and run this command again";

impl Peers {
    /// Asks the members in the settings, in the member's own files, and in `source`, the chosen data's membership, if that
    /// lists this member or another of the new `voters`. Any other source may be from another cluster.
    pub(super) fn ask(
        (args, config): (&Args, &Config),
        survey: &Survey<'_>,
        chosen: Option<&Chosen<'_>>,
        (source, voters): (Option<&Cluster>, Option<&Voters>),
    ) -> Result<Self, Failure> {
        let mut seen: BTreeSet<_> = config.peer_urls().into_iter().collect();
        seen.extend(voters.iter().flat_map(|it| it.own_urls.clone()));
        let mut members = vec![(config.name.clone(), Vec::from_iter(seen.clone()))];
        let new_urls = voters.iter().flat_map(|it| it.list.iter());
        let new_urls: Vec<_> = new_urls.flat_map(|(_, urls)| urls).collect();
        let configured = config
            .initial_cluster
            .iter()
            .map(|(name, urls)| (name.clone(), urls.clone()));
        let lists_it = |it: &&Cluster| {
            let mut urls = it.members().flat_map(|member| &member.peer_urls);
            urls.any(|url| seen.contains(url) || new_urls.contains(&url))
        };
        let old = [survey.own_members(), source.filter(lists_it)];
        let stored = old.into_iter().flatten().flat_map(Cluster::members);
        for (name, mut urls) in
            configured.chain(stored.map(|it| (it.name.clone(), it.peer_urls.clone())))
        {
            urls.retain(|url| seen.insert(url.clone()));
            members.extend((!urls.is_empty()).then_some((name, urls)));
        }
        let named = args
            .follow
            .iter()
            .filter(|url| !url.is_empty() && !seen.contains(*url));
        members.extend(named.map(|url| (String::new(), vec![url.clone()])));

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let (idle, (_, _, client)) = (
            |_| Box::pin(std::future::pending()) as _,
            peer_access(config)?,
        );
        let network = HttpNetwork::new(
            &Repair::new(config, &Storage::default()),
            client,
            runtime.handle(),
            &idle,
        );
        let urls: Vec<_> = members.iter().map(|(_, urls)| urls.clone()).collect();
        // With a commit index of 0, a peer reads only the beginning of its WAL.
        let responses = network.ask(&urls, chosen.map_or(0, |it| it.committed().index).max(1));
        let running = responses
            .iter()
            .filter(|it| matches!(it, Response::Running(_)))
            .count();
        let peers = members
            .iter()
            .zip(responses)
            .map(|((name, urls), response)| Peer {
                name: format!("{name} ({})", urls.join(", "))
                    .trim_start()
                    .to_owned(),
                urls: urls.clone(),
                state: State::of(response, running, chosen).ranked(survey),
            });
        let mut others: Vec<_> = peers.collect();
        let own = others.remove(0).state;
        let mut join_urls = config.join.iter().flat_map(|join| &join.urls);
        let roster = join_urls
            .any(|url| !config.advertise_client_urls.contains(url))
            .then(|| network.block_on(Roster::fetch(config, &Grpc(config))));
        let join = match roster {
            Some(Ok(roster)) => Join::Quorum(roster.cluster.cluster_id),
            Some(Err(Setback::Stop(error))) => Join::Unchecked(format!(
                "the servers in --join respond, but could not be checked ({error}). Correct --join or its credentials, such as \
                 --join-password-file, or stop those servers"
            )),
            Some(Err(Setback::Disagreement(error))) => Join::Unchecked(format!(
                "the servers in --join have a quorum, but {error}. Run this command again, or stop those servers"
            )),
            // A member without files knows its peers only from there.
            Some(Err(Setback::Wait(error))) if others.is_empty() => {
                let (name, state) = (
                    "the members in --join".to_owned(),
                    State::NotExamined(error),
                );
                others.push(Peer {
                    name,
                    urls: Vec::new(),
                    state,
                });
                Join::Silent
            }
            Some(Err(Setback::Wait(_))) | None => Join::Silent,
        };
        Ok(Self { own, others, join })
    }

    /// Beside a live cluster, it lets a member follow only that cluster, and give up its files only if that cluster
    /// was restored. Neither a quorum nor an equal ID proves that a cluster has the right data.
    pub(super) fn verdict(
        &self,
        survey: &Survey<'_>,
        chosen: Option<&Chosen<'_>>,
        is_deliberate: bool,
        follows: bool,
    ) -> Verdict {
        let own = &survey.sources[0];
        if own.is_in_use || !matches!(self.own, State::NotExamined(_)) {
            return Verdict::Stop(match self.own {
                State::Old(Old { has_quorum: true, .. }) => {
                    "this member is running, and a quorum serves. To discard the cluster's data on purpose, stop all members first"
                }
                _ => "this member is running; stop it first",
            }.to_owned());
        }
        let clusters = self.live_clusters();
        if clusters.len() > 1 {
            let list = clusters
                .iter()
                .map(|(id, name)| format!("{name} in cluster {id:x}"));
            return Verdict::Stop(format!(
                "different clusters are running: {}. Stop the members of all but the one whose data you want",
                list.collect::<Vec<_>>().join(", ")
            ));
        }
        let recovered = self.others.iter().find_map(|peer| match peer.state {
            State::Recovered(restored) => Some((&peer.name, restored)),
            _ => None,
        });
        if let Some((name, restored)) = recovered {
            let lacks_quorum = restored.has_served && !restored.has_quorum;
            if let Some(theirs) = restored.of_own_restore(survey)
                && lacks_quorum
                && !survey.has_own_served()
                && own.cluster_id != Some(restored.cluster_id)
            {
                // An empty member could not give it a quorum.
                return Verdict::Stop(format!(
                    "{name} has served since a restore of the same data, but has no quorum now. To join it, restore this member \
                     again with --bump-revision={} added, and start it. To go without its writes, stop it first",
                    theirs.revision - theirs.source_revision
                ));
            }
            return if follows {
                self.follow(survey, name, restored.cluster_id, Some(restored))
            } else {
                Verdict::Stop(format!(
                    "{name} has already been recovered. To make this member join it, run `varve recover --follow`. To recover again, stop it first"
                ))
            };
        }
        if let Join::Unchecked(problem) = &self.join {
            return Verdict::Stop(problem.clone());
        }
        if let Some((&id, &name)) = clusters.first_key_value() {
            let restored = self
                .old()
                .find_map(|(_, old)| old.restored.filter(|it| it.cluster_id == id));
            let may_follow = if own.cluster_id == Some(id) {
                // With data, it is told why it cannot.
                restored.is_some() || !own.is_empty()
            } else {
                self.join == Join::Quorum(id) && (own.is_empty() || restored.is_some())
            };
            return if follows && may_follow {
                self.follow(survey, name, id, restored)
            } else {
                Verdict::Stop(format!(
                    "{name} serves with a quorum, as cluster {id:x}. {BESIDE_QUORUM}"
                ))
            };
        }
        // It may be the recovered member.
        if let Some(peer) = self
            .others
            .iter()
            .find(|peer| matches!(peer.state, State::Starting))
        {
            return Verdict::Stop(format!(
                "{} is starting. Run this command again in a moment, or stop that member",
                peer.name
            ));
        }
        let outranked = self
            .others
            .iter()
            .find(|peer| matches!(peer.state, State::Outranked));
        if let Some(peer) = outranked.filter(|_| follows) {
            return Verdict::Stop(format!(
                "{} was restored from the same data as this member, but has never served, so joining it would lose this \
                 member's writes. Start this member as usual, or run `varve recover` without --follow. To discard the writes, \
                 restore this member again",
                peer.name
            ));
        }
        if follows {
            return Verdict::Stop(
                "no recovered member responds that this one can join yet. Start it and the others that its plan lists, check their \
                 logs, and run this command again. If it is not listed above, pass its peer URL as --follow=URL. If its plan does not \
                 list this member or enough others that exist, recover it again with --alone. Do not start this member before".to_owned(),
            );
        }
        match self.rivals(chosen).next().filter(|_| !is_deliberate) {
            Some((name, Rivalry::OtherHistory)) => Verdict::Stop(format!(
                "{name} belongs to another history. Stop it and run `varve recover` there too, and then choose with --use SOURCE"
            )),
            Some((name, Rivalry::Later)) => Verdict::Stop(format!(
                "{name} may have later writes. Stop it, and run `varve recover` there. To go without its data, pass --use SOURCE"
            )),
            None => Verdict::Recover,
        }
    }

    /// The running members that may have writes that the chosen data lacks.
    pub(super) fn rivals(
        &self,
        chosen: Option<&Chosen<'_>>,
    ) -> impl Iterator<Item = (&str, Rivalry)> {
        self.old().filter_map(move |(name, old)| {
            let end = chosen.map_or(Some((0, 0)), |it| it.end_in(old.cluster_id));
            let Some((term, index)) = end.filter(|_| !old.differs) else {
                return Some((name, Rivalry::OtherHistory));
            };
            let is_later = old.end > (term, index) || old.end.0 == 0 && old.end.1 > index;
            is_later.then_some((name, Rivalry::Later))
        })
    }

    fn follow(
        &self,
        survey: &Survey<'_>,
        name: &str,
        cluster_id: u64,
        restored: Option<Restored>,
    ) -> Verdict {
        // A restore or a forced start can keep the ID, and emptying a member of the cluster would lose its entries.
        if survey.sources[0].cluster_id == Some(cluster_id) && !survey.sources[0].is_empty() {
            return Verdict::Stop(format!(
                "this member already has the cluster ID of {name}. If it has joined that cluster, start it as usual. If a restore or \
                 a forced start has left it out, move its files aside, and run this command again"
            ));
        }
        let own = survey.own_end().revisions.0;
        if let Some(theirs) = restored
            .and_then(|it| it.revision)
            .filter(|theirs| *theirs < own)
        {
            return Verdict::Stop(format!(
                "this member is at revision {own}, and {name} only at {theirs}, so joining it would repeat revisions. Each may have \
                 writes that the other lacks. Stop all members, run `varve recover` on the one whose data you want, which raises \
                 the revision above both, and then run --follow on the others"
            ));
        }
        let states = || {
            self.others
                .iter()
                .filter_map(|peer| Some((peer, peer.state.restored()?)))
        };
        let mut members = states().filter(|(_, it)| it.cluster_id == cluster_id);
        let target = Target {
            cluster_id,
            peer_urls: members
                .clone()
                .flat_map(|(peer, _)| peer.urls.clone())
                .collect(),
            provenance: members.find_map(|(_, it)| it.provenance),
        };
        Verdict::Follow(name.to_owned(), target)
    }

    /// Fails if this member runs, or before a recovery, any member that has data.
    pub(super) fn check_stopped(&self, is_recovery: bool) -> Result<(), Failure> {
        let has_data = |peer: &&Peer| is_recovery && peer.state.has_data();
        match self.others.iter().find(has_data) {
            _ if !matches!(self.own, State::NotExamined(_)) => {
                Err("this member is running; stop it first".into())
            }
            Some(peer) => Err(format!("{} is running; stop it first", peer.name).into()),
            None if is_recovery && self.join != Join::Silent => {
                Err("the members in --join are running; stop them first".into())
            }
            None => Ok(()),
        }
    }

    /// The clusters that serve or have been recovered, by ID, each with a member.
    fn live_clusters(&self) -> BTreeMap<u64, &str> {
        let of_peers = self.others.iter().filter_map(|peer| match peer.state {
            State::Recovered(Restored { cluster_id, .. })
            | State::Old(Old {
                has_quorum: true,
                cluster_id: Some(cluster_id),
                ..
            }) => Some((cluster_id, &*peer.name)),
            _ => None,
        });
        let joinable = match self.join {
            Join::Quorum(id) => Some((id, "a member in --join")),
            _ => None,
        };
        // The last name of a cluster counts.
        joinable.into_iter().chain(of_peers.rev()).collect()
    }

    fn old(&self) -> impl Iterator<Item = (&str, &Old)> {
        self.others.iter().filter_map(|peer| match &peer.state {
            State::Old(old) => Some((&*peer.name, old)),
            _ => None,
        })
    }
}

impl State {
    /// `running` is the number of members that run.
    fn of(response: Response, running: usize, chosen: Option<&Chosen<'_>>) -> Self {
        match response {
            Response::Failed(error) => Self::NotExamined(error),
            Response::Early(Early::NoData) => Self::Empty,
            Response::Early(Early::Unknown) => Self::Starting,
            Response::Early(Early::HasRun(_)) => Self::Old(Old::default()),
            Response::Early(Early::HasLog(starting))
                if starting.origin == Origin::Restored && starting.token.is_none() =>
            {
                Self::Recovered(Restored {
                    cluster_id: starting.cluster_id,
                    revision: starting.provenance.map(|it| it.revision),
                    has_served: false,
                    has_quorum: false,
                    provenance: starting.provenance,
                })
            }
            Response::Early(Early::HasLog(starting)) => Self::Old(Old {
                cluster_id: Some(starting.cluster_id),
                end: (0, starting.last_index),
                ..Old::default()
            }),
            Response::Running(reached) => Self::of_running(&reached, running, chosen),
        }
    }

    fn of_running(reached: &Reached, running: usize, chosen: Option<&Chosen<'_>>) -> Self {
        let cluster_id = reached.cluster_id;
        let is_awaited = reached
            .listed
            .as_ref()
            .is_some_and(|own| own.client_urls.is_empty());
        let voters = reached.members.iter().filter(|it| !it.is_learner).count();
        let history = reached.history.as_ref();
        let restored = history
            .filter(|it| it.origin == Origin::Restored)
            .map(|it| Restored {
                cluster_id,
                revision: Some(it.revision),
                has_served: it.last_term != FIRST_TERM,
                has_quorum: it.is_current,
                provenance: it.provenance,
            });
        match (history, restored) {
            (_, Some(restored)) if is_awaited => Self::Recovered(restored),
            (Some(history), _) => Self::Old(Old {
                has_quorum: history.is_current,
                restored,
                cluster_id: Some(cluster_id),
                end: (history.last_term, history.last_index),
                differs: history
                    .anchor
                    .zip(chosen)
                    .is_some_and(|(anchor, chosen)| chosen.contradicts(anchor)),
            }),
            // etcd does not report its quorum.
            (None, _) => Self::Old(Old {
                has_quorum: running > voters / 2,
                cluster_id: Some(cluster_id),
                ..Old::default()
            }),
        }
    }

    /// A result that has served outranks any unserved one of the same restore, whatever their revisions.
    fn ranked(self, survey: &Survey<'_>) -> Self {
        match self {
            Self::Recovered(it)
                if !it.has_served
                    && survey.has_own_served()
                    && it.of_own_restore(survey).is_some() =>
            {
                Self::Outranked
            }
            other => other,
        }
    }

    pub(super) fn has_data(&self) -> bool {
        matches!(
            self,
            Self::Starting | Self::Outranked | Self::Old(_) | Self::Recovered(_)
        )
    }

    /// Whether a plan there could find later data. Only the position of a running member's log rules that out.
    pub(super) fn is_uncompared(&self) -> bool {
        !matches!(self, Self::Outranked | Self::Old(Old { end: (_, 1..), .. }))
    }

    fn restored(&self) -> Option<Restored> {
        match self {
            Self::Recovered(restored) => Some(*restored),
            Self::Old(old) => old.restored,
            _ => None,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotExamined(error) => write!(f, "not examined: {error}"),
            Self::Starting => f.write_str("starting"),
            Self::Outranked => {
                f.write_str("running, restored from the same data, but has never served")
            }
            Self::Empty => f.write_str("running, waiting for a cluster"),
            Self::Recovered(Restored { cluster_id, .. }) => {
                write!(f, "running, recovered as cluster {cluster_id:x}")
            }
            Self::Old(Old {
                has_quorum: true, ..
            }) => f.write_str("running, with a quorum"),
            Self::Old(Old { end: (_, 0), .. }) => {
                f.write_str("running, but not examined: it does not report its log")
            }
            Self::Old(Old {
                end: (0, index), ..
            }) => write!(f, "running, at index {index}"),
            Self::Old(Old {
                end: (term, index), ..
            }) => write!(f, "running, at term {term}, index {index}"),
        }
    }
}
