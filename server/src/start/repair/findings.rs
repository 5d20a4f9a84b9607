//! Records what a running member has found, and ends a recovery once the member serves again.
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;
use std::time::Duration;

use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_raftnode::Node;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartAdvice as _;
use varve_state::evidence::{Damage, Depth, Journal, Owner, Repaired, identify};

use super::Repair;
use super::case::MAX_ATTEMPTS;
use super::survey::{Network, Reached, Response};
use crate::member::events::Ending;
use crate::member::replace::{is_replacement, placeholder};
use crate::observe::metrics::{Action, Metrics};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What a member knew when it failed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ended {
    pub(crate) durable_index: u64,
    /// The commit index of the leader that found entries missing.
    pub(crate) lost_index: u64,
    pub(crate) is_outvoted: bool,
    pub(crate) is_replaced: bool,
    pub(crate) other_leader: Option<u64>,
}

impl Ended {
    pub(crate) fn new(node: &Node, ending: Option<&Ending>, is_outvoted: bool) -> Self {
        Self {
            durable_index: node.published().durable().get(),
            lost_index: match ending {
                Some(Ending::LogLost(_, index)) => *index,
                _ => 0,
            },
            is_outvoted,
            is_replaced: false,
            other_leader: match ending {
                Some(Ending::OtherLeader(id)) => Some(*id),
                _ => None,
            },
        }
    }
}

pub(super) fn action(source: Repaired) -> Action {
    match source {
        Repaired::Peer => Action::RepairFromPeer,
        Repaired::Wal => Action::RepairFromWal,
        Repaired::Archive => Action::RepairFromArchive,
    }
}

impl Repair<'_> {
    /// Called when a peer says that this member was removed from `cluster`, its last known membership.
    ///
    /// # Errors
    /// A rejoin has removed it, and not an operator. That happens if it ran before its volume was mounted.
    pub(crate) fn after_removal(
        &self,
        cluster: &Cluster,
        network: &dyn Network,
        ended: &mut Ended,
    ) -> Result<(), StartError> {
        if !self.config.auto_rejoin || cluster.is_removed(cluster.local_id) {
            return Ok(());
        }
        let others = cluster.members().filter(|m| m.id != cluster.local_id);
        let urls: Vec<_> = others.map(|member| member.peer_urls.clone()).collect();
        let placeholder = placeholder(&self.own_urls());
        let lists_replacement = |peer: &Reached| {
            let is_staged = |member: &Member| member.peer_urls.contains(&placeholder);
            peer.listed.as_ref().is_some_and(|m| is_replacement(m.id))
                || peer.members.iter().any(is_staged)
        };
        ended.is_replaced = network.ask(&urls, 0).iter().any(|response| {
            matches!(response, Response::Running(peer) if peer.cluster_id == cluster.cluster_id && lists_replacement(peer))
        });
        if ended.is_replaced {
            let cause = "the cluster has replaced this member with a new ID";
            return Err(StartError::LogLost(cause.to_owned()));
        }
        Ok(())
    }

    /// Records the failure of a member that has stopped. Returns whether it should restart to recover.
    pub(crate) fn record(&self, error: &StartError, ended: Ended) -> bool {
        let (damage, is_enabled) = match error {
            // A WAL that has lost entries opens normally, so the loss is recorded even if it cannot be repaired.
            StartError::LogLost(_) => (Damage::Log, self.config.auto_rejoin),
            // Both sides may have acknowledged writes, so only an operator can choose one.
            _ if ended.other_leader.is_some() => (Damage::Log, false),
            _ if error.is_database_damage() && self.config.auto_repair => (Damage::Database, true),
            _ => return false,
        };
        let record = || {
            let Some(owner) = Owner::of(&self.scan(Depth::Fingerprints)?) else {
                return Ok(false);
            };
            let earlier = self.journal()?;
            let may_restart = is_enabled && earlier.attempts < MAX_ATTEMPTS;
            self.save(&Journal {
                pending: Some(damage),
                cause: error.to_string(),
                owner: Some(owner),
                is_outvoted: ended.is_outvoted,
                is_replaced: ended.is_replaced,
                other_leader: ended.other_leader,
                is_approved: false,
                lost_index: ended.lost_index,
                durable_index: ended.durable_index,
                was_forced: earlier.was_forced
                    || self.config.force_new_cluster
                        && ended.durable_index > 0
                        && ended.other_leader.is_none(),
                attempts: if may_restart { earlier.attempts + 1 } else { 0 },
                ..earlier
            })?;
            Ok::<_, StartError>(may_restart)
        };
        record().unwrap_or_else(|error| {
            tracing::error!(%error, "failed to schedule a repair");
            false
        })
    }

    /// Called once the member's threads run.
    pub(crate) fn started(&self, metrics: &Metrics) -> Result<(), StartError> {
        // Varve 0.2 would trust its outdated record after a rollback.
        if self.fs.exists(&self.dir.inodes()).unwrap_or(false) {
            drop(self.fs.remove_file(&self.dir.inodes()));
        }
        self.forget_force()?;
        self.record_identity()?;
        let mut journal = self.journal()?;
        if let Some(source) = journal.completed {
            metrics.faults().count(action(source));
        }
        if std::mem::take(&mut journal.was_forced) {
            if self.config.force_new_cluster {
                tracing::warn!(
                    "ignored --force-new-cluster, which the run before this recovery had already applied"
                );
            }
            self.save(&journal)?;
        }
        Ok(())
    }

    /// Called when the member serves again.
    pub(crate) fn finish(&self) {
        let path = self.dir.repair_journal();
        let removed = self.fs.remove_file(&path);
        match removed.and_then(|()| self.fs.sync_dir(&self.dir.member())) {
            Err(error) if error.kind() != NotFound => {
                tracing::warn!(%error, path = %path.display(), "failed to remove the repair journal");
            }
            _ => {}
        }
    }

    /// Resolves when the WAL or the database directory was deleted, or hidden by a mount. Writes to its open files would
    /// still succeed, and be lost at the next start.
    pub(crate) fn directory_lost(&self) -> impl Future<Output = StartError> + use<> {
        let fs = self.fs.clone();
        let dirs: Vec<(PathBuf, _)> = [&self.dir.wal, &self.dir.snap]
            .into_iter()
            .filter_map(|dir| Some((dir.clone(), identify(&fs, dir).ok()??)))
            .collect();
        let wal = self.dir.wal.clone();
        let check = move || {
            let is_lost = |(dir, identity): &&(PathBuf, _)| match identify(&fs, dir) {
                Ok(found) => {
                    found != Some(*identity)
                        || *dir == wal && !varve_raftnode::has_wal(&fs, dir).unwrap_or(true)
                }
                Err(error) => error.kind() == NotFound,
            };
            dirs.iter().find(is_lost).map(|(dir, _)| dir.clone())
        };
        async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Ok(Some(dir)) = tokio::task::spawn_blocking(check.clone()).await {
                    let what = format!(
                        "{} was deleted or replaced while the member was running",
                        dir.display()
                    );
                    return StartError::unrecovered(None, what, advice::DIRECTORY_LOST);
                }
            }
        }
    }
}
