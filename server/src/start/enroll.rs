//! `--join`: a member without data adds itself to a cluster as a learner (`docs/adr/0025-join.md`).
//!
//! This precedes each round of the [recovery](super::repair), and supplies what `member add` would have printed. The
//! learner's [promotion](crate::duties::promotion) follows once it has caught up.
pub(crate) mod roster;
mod step;

use std::borrow::Cow;
use std::time::Duration;

use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_proto::rpc::RpcError;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartAdvice as _;

use self::roster::{Roster, Setback, with_peers};
use self::step::{Step, Traces, next_step};
use super::join::{FirstStart, is_compatible};
use super::repair::survey::Network as _;
use super::repair::{HttpNetwork, REJOIN_WAIT, Recovered, Repair, Startup};
use crate::config::Config;
use crate::member::join_record::JoinRecord;
use crate::member::remote;
use crate::peers::client::PeerClient;
use crate::peers::cluster_api::{CallError, ClusterApi};
use crate::peers::routes::Early;
use crate::seeded::RecoveryBug;

const LOG_INTERVAL: Duration = Duration::from_secs(10);
const WITHOUT_QUORUM: &str = "If this member has lost its data, it needs --auto-rejoin and the members' peer URLs in \
    --initial-cluster. One of two voters needs those URLs and --initial-cluster-state=existing, even for its first start";
const ONE_OF_TWO: &str = "this member is one of two voters, and its data directory is empty. If a volume is not mounted, \
    mount it. If its data is lost and the other voter has the right data, restart it with --initial-cluster-state=existing";

/// One start of a process.
#[derive(Debug, Default)]
pub(crate) struct Enrollment {
    pub(crate) startup: Startup,
    /// The other members, once the record or the cluster has named them.
    peers: Option<String>,
    rounds: usize,
    next_log: Duration,
}

impl Enrollment {
    /// The flags, with the other members in `--initial-cluster`.
    pub(crate) fn config<'a>(&self, config: &'a Config) -> Cow<'a, Config> {
        let completed = |peers| Cow::Owned(with_peers(config, peers));
        self.peers
            .as_deref()
            .map_or(Cow::Borrowed(config), completed)
    }

    /// Like [`Startup::recover`], which it is without `--join`.
    pub(crate) fn recover(
        &mut self,
        repair: &Repair<'_>,
        (network, api): (&HttpNetwork<'_>, &dyn ClusterApi),
        waited: Duration,
    ) -> Result<Option<Recovered>, StartError> {
        if repair.config.join.is_none() {
            return self.startup.recover(repair, network, waited);
        }
        let first = if repair.is_blank()? {
            network.announce(Early::NoData);
            match self.enroll(repair, network, api) {
                Ok(first) => first,
                Err(Setback::Stop(error)) => return Err(error),
                Err(Setback::Wait(reason) | Setback::Disagreement(reason)) => {
                    return match join_restored(repair, network, waited)? {
                        None => self.wait(&reason, waited).map(|()| None),
                        joined => Ok(joined),
                    };
                }
            }
        } else {
            // These URLs are only a fallback for a member that has not caught up, so they must not prevent a start.
            let record = JoinRecord::read(&repair.fs, &repair.dir).ok().flatten();
            self.peers = record.map(|record| record.peers);
            None
        };
        let config = self.config(repair.config);
        let repair = repair.with_config(&config);
        let Some(mut recovered) = self.startup.recover(&repair, network, waited)? else {
            return Ok(None);
        };
        recovered.first = recovered.first.or(first);
        Ok(Some(recovered))
    }

    fn wait(&mut self, reason: &str, waited: Duration) -> Result<(), StartError> {
        if waited >= REJOIN_WAIT {
            let what = format!("failed to join the cluster: {reason}");
            return Err(StartError::unrecovered(None, what, advice::JOIN_URLS));
        }
        if waited >= self.next_log {
            self.next_log = waited + LOG_INTERVAL;
            tracing::warn!(reason, "this member cannot join the cluster yet; retrying");
        }
        Ok(())
    }

    /// Returns this member's identity, or `None` if it has to rejoin.
    fn enroll(
        &mut self,
        repair: &Repair<'_>,
        network: &HttpNetwork<'_>,
        api: &dyn ClusterApi,
    ) -> Result<Option<FirstStart>, Setback> {
        let (config, own_urls) = (repair.config, repair.own_urls());
        if config.force_new_cluster {
            let what = "--force-new-cluster is set, but the data directory is empty";
            return Err(Setback::stop(what, advice::JOIN_FORCED));
        }
        let traces = Traces {
            record: JoinRecord::read(&repair.fs, &repair.dir)?,
            rejoined_cluster: repair.journal()?.cluster_id,
        };
        let (mut roster, unconfirmed) = match network.block_on(Roster::fetch(config, api)) {
            Ok(roster) => (roster, None),
            Err(setback) => {
                let setback = match setback {
                    Setback::Wait(cause) => Setback::Wait(format!("{cause}. {WITHOUT_QUORUM}")),
                    other => other,
                };
                let may_proceed = config.auto_rejoin || config.is_declared_existing();
                let recall = || network.block_on(Roster::recall(config, &network.client));
                match may_proceed.then(recall).flatten() {
                    Some(roster) => (roster, Some(setback)),
                    None => return Err(setback),
                }
            }
        };
        let cluster_id = roster.cluster.cluster_id;
        if let Some(other) = repair.journal()?.follows.filter(|id| *id != cluster_id) {
            let what = format!(
                "--join leads to cluster {cluster_id:x}, but member/repair names the recovered cluster {other:x}"
            );
            return Err(Setback::stop(&what, advice::FOLLOWING));
        }
        let members: Vec<_> = roster.cluster.members().cloned().collect();
        let listed = network.block_on(network.find_self(&members));
        let own_id = listed.as_ref().map(|own| own.id);
        let mut record = JoinRecord {
            cluster_id,
            member_id: None,
            promotes: !config.serve_as_learner,
            peers: roster.peers(own_id),
        };
        let step = next_step(config, &roster.cluster, listed.as_ref(), &traces);
        if step == Step::Rejoin && roster.is_one_of_two(own_id) && !config.is_declared_existing() {
            return Err(Setback::Wait(ONE_OF_TWO.to_owned()));
        }
        if let Some(setback) = unconfirmed.filter(|_| needs_confirmation(config, &step, &roster)) {
            return Err(setback);
        }
        let id = match step {
            Step::Stop(what, advice) => return Err(Setback::stop(&what, advice)),
            Step::Wait(reason) => return Err(Setback::Wait(reason)),
            Step::Rejoin => {
                self.peers = Some(record.peers);
                return Ok(None);
            }
            Step::Start { id, promotes } => {
                network.block_on(check_peers(config, &network.client, &roster.cluster, id))?;
                if let Some(url) = roster.urls.first() {
                    network.block_on(roster.check_quota(config, api, url))?;
                }
                record.promotes = promotes;
                id
            }
            Step::Add => {
                network.block_on(check_peers(config, &network.client, &roster.cluster, 0))?;
                // Each member checks its own connections before it accepts the change.
                self.rounds += 1;
                let url = roster.urls[self.rounds % roster.urls.len()].clone();
                network.block_on(roster.check_quota(config, api, &url))?;
                // After a crash, this tells the new learner from one that an operator has added.
                if !RecoveryBug::JoinRecordedLate.is_enabled() {
                    record.write(&repair.fs, &repair.dir)?;
                }
                match network.block_on(roster.add_learner(api, &url, own_urls.clone())) {
                    Ok(id) => id,
                    Err(error) => {
                        if network.block_on(is_not_added((config, api), &own_urls, &error, &traces))
                        {
                            JoinRecord::remove(&repair.fs, &repair.dir)?;
                        }
                        return Err(Setback::of_call(&url, &error));
                    }
                }
            }
        };
        (record.member_id, record.peers) = (Some(id), roster.peers(Some(id)));
        if traces.record.as_ref() != Some(&record) {
            record.write(&repair.fs, &repair.dir)?;
            tracing::info!(
                on_terminal = tracing::field::Empty,
                local_member_id = %format_args!("{id:x}"),
                promotes_itself = record.promotes,
                "the cluster has added this member"
            );
        }
        self.peers = Some(record.peers);
        let others = roster.cluster.members().filter(|member| member.id != id);
        Ok(Some(FirstStart {
            id,
            cluster_id: record.cluster_id,
            initial: Vec::new(),
            remotes: others.cloned().collect(),
        }))
    }
}

/// A recovered cluster has no quorum until its voters have joined it, as they would without `--join`.
fn join_restored(
    repair: &Repair<'_>,
    network: &HttpNetwork<'_>,
    waited: Duration,
) -> Result<Option<Recovered>, StartError> {
    // `varve recover --follow` records the peers that the settings lack.
    if repair.config.initial_cluster.len() < 2 && repair.journal()?.follows.is_none() {
        return Ok(None);
    }
    let mut founder = repair.config.clone();
    (founder.join, founder.initial_cluster_is_new) = (None, true);
    repair.with_config(&founder).join_restored(network, waited)
}

/// Whether the step would be unsafe with an outdated member list. The others must not need a quorum, which they can restore.
fn needs_confirmation(config: &Config, step: &Step, roster: &Roster) -> bool {
    match step {
        // The recovery collects its own evidence.
        Step::Rejoin => false,
        // One of two voters cannot have run without the other, unless it was forced. Only the operator can rule that out.
        Step::Start { id, .. } => {
            !config.is_declared_existing() || !roster.is_one_of_two(Some(*id))
        }
        Step::Add | Step::Wait(_) | Step::Stop(..) => true,
    }
}

/// Whether a failed request proves that a learner at this member's URLs is not of its own making.
async fn is_not_added(
    (config, api): (&Config, &dyn ClusterApi),
    own_urls: &[String],
    error: &CallError,
    traces: &Traces,
) -> bool {
    let is = |refusal: RpcError| error.to_string() == refusal.text();
    match error {
        CallError::Denied(_) => true,
        // The outcome of an earlier request is unknown.
        CallError::Failed(_) if traces.record.is_some() => false,
        // After a leader change, these can also refer to the repetition of a proposal that has succeeded.
        CallError::Failed(_) if is(RpcError::Unhealthy) || is(RpcError::TooManyLearners) => {
            let is_own = |member: &Member| member.peer_urls.iter().any(|u| own_urls.contains(u));
            let roster = Roster::fetch(config, api).await;
            roster.is_ok_and(|roster| !roster.cluster.members().any(is_own))
        }
        CallError::Failed(_) => is(RpcError::PeerUrlExist),
    }
}

/// A learner that cannot run would keep its slot until an operator removes it.
async fn check_peers(
    config: &Config,
    client: &PeerClient,
    cluster: &Cluster,
    own: u64,
) -> Result<(), Setback> {
    let others = cluster.voters().filter(|member| member.id != own);
    let urls = others.flat_map(|member| &member.peer_urls);
    let is_reached = remote::first(urls.map(async |url| {
        let found = remote::fetch_cluster(client, url, config.request_timeout(), true).await?;
        (found.cluster_id == cluster.cluster_id).then_some(())
    }));
    let cause = if is_reached.await.is_none() {
        "no member responds at its peer URL; check the firewall and the peer certificates"
    } else if !is_compatible(config, client, cluster, own, config.request_timeout()).await {
        "the cluster's version is undecided, or this member does not support it; check --compat-version"
    } else {
        return Ok(());
    };
    Err(Setback::Wait(cause.to_owned()))
}
