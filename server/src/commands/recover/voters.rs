//! Chooses the voters of the new cluster.
//!
//! Only a first start reads `--initial-cluster`, so it is often stale. The old cluster's membership decides, unless the
//! operator overrides it, or nothing connects that cluster with this member's settings.
use varve_raftnode::membership::{Cluster, Member};

use super::{Args, Failure};
use crate::config::{Config, InitialCluster};
use crate::peers::urls::listed_at_listener;
use crate::start::repair::listed_as;

/// Whose list the operator has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Data,
    Settings,
    Alone,
}

#[derive(Debug)]
pub(super) struct Voters {
    pub(super) list: InitialCluster,
    /// This member's peer URLs in the list.
    pub(super) own_urls: Vec<String>,
    /// How the list differs from the data's or the settings', and what it needs to serve.
    pub(super) notes: Vec<String>,
    /// Set if the old cluster could serve beside the new one.
    pub(super) fork_warning: Option<String>,
    /// Whether there are members that have to be added again.
    pub(super) drops_members: bool,
}

impl Voters {
    /// `old` is the latest membership, if the sources show it.
    pub(super) fn choose(
        args: &Args,
        config: &Config,
        old: Option<&Cluster>,
    ) -> Result<Self, Failure> {
        let choice = match (args.alone, args.configured_voters) {
            (true, _) => Choice::Alone,
            (_, true) => Choice::Settings,
            _ => Choice::Data,
        };
        let members: Vec<_> = old
            .into_iter()
            .flat_map(Cluster::members)
            .cloned()
            .collect();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let own = runtime.block_on(async {
            let namesakes = members.iter().filter(|it| it.name == config.name);
            match listed_at_listener(namesakes.collect(), &config.listen_peer_urls).await {
                None => listed_as(&members, &config.peer_urls()).await,
                own => own,
            }
        });
        Ok(Self::decide(choice, config, &members, own.as_ref())?)
    }

    /// `own` is the one of the `old` members that is reached at this member's address.
    fn decide(
        choice: Choice,
        config: &Config,
        old: &[Member],
        own: Option<&Member>,
    ) -> Result<Self, String> {
        let (name, settings) = (&config.name, configured(config, old));
        let alone = |urls| InitialCluster::from_iter([(name.clone(), urls)]);
        let own_urls = own.map_or_else(|| config.peer_urls(), |it| it.peer_urls.clone());
        let is_related = (settings.as_ref())
            .is_none_or(|settings| old.iter().any(|it| lists(settings, &it.peer_urls)));
        // A member that is not at its old address has moved without a quorum to record that.
        let own_voter = own.or_else(|| {
            let mut voters = old.iter().filter(|it| is_related && !it.is_learner);
            voters.find(|it| it.name == *name)
        });
        let stored = stored(config, old, None);
        let mut notes = Vec::new();
        let list = match (choice, own_voter, &settings) {
            (Choice::Alone, ..) => alone(own_urls),
            // A standby recovers alone.
            (Choice::Data, Some(own), _) if own.is_learner => alone(own_urls),
            (Choice::Data, Some(own), _) => {
                let renamed = Member {
                    name: name.clone(),
                    peer_urls: own_urls,
                    ..own.clone()
                };
                let list = self::stored(config, old, Some(&renamed));
                let unstarted = old.iter().filter(|it| it.id != own.id && !it.is_learner);
                notes.extend(
                    unstarted
                        .filter(|it| !lists(&list, &it.peer_urls))
                        .map(|it| {
                            format!(
                                "Leave out {}, which was added but has never started.",
                                it.peer_urls.join(", ")
                            )
                        }),
                );
                if renamed.peer_urls != own.peer_urls {
                    notes.push(format!(
                        "The data lists this member at {}, where it does not listen, so it gets the peer URL in its settings.",
                        own.peer_urls.join(", ")
                    ));
                }
                let differing = settings.as_ref().filter(|it| !has_same_urls(it, &list));
                notes.extend(differing.map(|settings| format!(
                    "The settings disagree with the data: --initial-cluster lists {settings}. If those are the hosts to use, add \
                     --configured-voters, and print a new plan."
                )));
                list
            }
            (Choice::Data, None, Some(settings)) if is_related => {
                return Err(format!(
                    "the data does not list this member, which was removed or added later. Its voters are {stored}, but \
                     --initial-cluster lists {settings}. Run this command on one of the data's voters, or add --configured-voters \
                     to use the settings' list, or --alone"
                ));
            }
            (_, _, settings) => {
                let list = settings
                    .clone()
                    .unwrap_or_else(|| alone(config.peer_urls()));
                (list.verify(name, &config.initial_advertise_peer_urls))
                    .map_err(|error| format!("{error}. Correct the settings, or add --alone"))?;
                if !stored.is_empty() && !has_same_urls(&list, &stored) {
                    notes.push(format!(
                        "These voters come from the settings, which disagree with the data. It has the voters {stored}."
                    ));
                }
                list
            }
        };
        if list.len() > 1 {
            notes.push(format!(
                "The new cluster serves only once {} of its {} voters run. If too few of them can return, add --alone, and print a new plan.",
                quorum(list.len()),
                list.len()
            ));
        }
        let had_others = config.join.is_some() || config.initial_cluster.len() > 1;
        Ok(Self {
            own_urls: list.urls(name).unwrap_or_default().to_vec(),
            fork_warning: fork_warning(old, own, &list),
            drops_members: list.len() == 1 && had_others
                || old.iter().any(|it| !lists(&list, &it.peer_urls)),
            list,
            notes,
        })
    }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

fn name_at<'a>(list: &'a InitialCluster, urls: &[String]) -> Option<&'a String> {
    let mut entries = list.iter();
    let found = entries.find(|(_, listed)| listed.iter().any(|url| urls.contains(url)));
    found.map(|(name, _)| name)
}

fn lists(list: &InitialCluster, urls: &[String]) -> bool {
    name_at(list, urls).is_some()
}

fn has_same_urls(a: &InitialCluster, b: &InitialCluster) -> bool {
    a.len() == b.len() && (a.iter()).all(|(_, urls)| b.iter().any(|(_, other)| urls == other))
}

/// `--initial-cluster` without the other members that were learners, unless the member finds its cluster in another way.
fn configured(config: &Config, old: &[Member]) -> Option<InitialCluster> {
    let listed = &config.initial_cluster;
    let only_joins = config.join.is_some() && listed.len() == 1;
    if config.discovery.is_some() || only_joins || listed.is_empty() {
        return None;
    }
    let learners = old.iter().filter(|it| it.is_learner);
    let learners: Vec<_> = learners
        .filter_map(|it| name_at(listed, &it.peer_urls))
        .collect();
    let voters =
        (listed.iter()).filter(|(name, _)| **name == config.name || !learners.contains(name));
    Some(
        voters
            .map(|(name, urls)| (name.clone(), urls.clone()))
            .collect(),
    )
}

/// The `old` voters, with `own` in the place of the one that has its ID.
///
/// A member that has never started has no name. Unless the settings list it, it may be the mistake that cost the quorum.
fn stored(config: &Config, old: &[Member], own: Option<&Member>) -> InitialCluster {
    let others = old
        .iter()
        .filter(|it| own.is_none_or(|own| own.id != it.id));
    let mut voters: Vec<(String, Vec<String>)> = Vec::new();
    for member in own.into_iter().chain(others).filter(|it| !it.is_learner) {
        let name = member.is_started().then_some(&member.name);
        let Some(name) = name.or_else(|| name_at(&config.initial_cluster, &member.peer_urls))
        else {
            continue;
        };
        // etcd allows equal names. Each member publishes its own again when it starts.
        let name = if voters.iter().any(|(taken, _)| taken == name) {
            format!("{name}-{:x}", member.id)
        } else {
            name.clone()
        };
        voters.push((name, member.peer_urls.clone()));
    }
    voters.into_iter().collect()
}

/// A warning if a quorum of the `old` voters needs neither this member nor any of a quorum of the `new` ones.
fn fork_warning(old: &[Member], own: Option<&Member>, new: &InitialCluster) -> Option<String> {
    let voters = || old.iter().filter(|it| !it.is_learner);
    let others: Vec<_> = voters().filter(|it| Some(*it) != own).collect();
    let outside = others.iter().filter(|it| !lists(new, &it.peer_urls));
    let needed = quorum(voters().count());
    let shared = needed.saturating_sub(outside.count());
    (others.len() >= needed && new.len() >= shared + quorum(new.len())).then(|| {
        let urls: Vec<_> = others.iter().map(|it| it.peer_urls.join(", ")).collect();
        format!(
            "Warning: the old cluster had other voters ({}). If they return, both clusters can serve.",
            urls.join("; ")
        )
    })
}

#[cfg(test)]
mod tests;
