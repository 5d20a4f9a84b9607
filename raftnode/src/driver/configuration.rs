//! The configuration that the log describes, kept beside the core's.
use std::sync::atomic::Ordering;

use varve_proto::raftpb::{ConfChangeType, ConfChangeV2, ConfState, SnapshotMetadata};
use varve_raft::NONE;

use super::Driver;

/// Carries out a change that needs no joint configuration: all that etcd makes are such.
pub(super) fn change_simply(conf_state: &mut ConfState, change: &ConfChangeV2) {
    for single in change.changes.iter().filter(|c| c.node_id != NONE) {
        let kind = ConfChangeType::try_from(single.r#type);
        if kind == Ok(ConfChangeType::ConfChangeUpdateNode) || kind.is_err() {
            continue;
        }
        conf_state.voters.retain(|id| *id != single.node_id);
        conf_state.learners.retain(|id| *id != single.node_id);
        let ids = match kind {
            Ok(ConfChangeType::ConfChangeAddNode) => &mut conf_state.voters,
            Ok(ConfChangeType::ConfChangeAddLearnerNode) => &mut conf_state.learners,
            _ => continue,
        };
        ids.push(single.node_id);
        ids.sort_unstable();
    }
}

impl Driver {
    /// Makes a conf change of the log take effect; `None` when it cannot be carried out, which is fatal.
    pub(crate) fn apply_conf_change(
        &mut self,
        index: u64,
        change: &ConfChangeV2,
    ) -> Option<ConfState> {
        self.pass_snapshots_before(index);
        match self.raw.apply_conf_change_at(index, change) {
            Ok(conf_state) if self.raw.is_superseded(index) => {
                self.configuration_changed(&conf_state);
                // The core is past this entry; the state machine is not, and a snapshot it takes now must
                // say what the log says here.
                change_simply(&mut self.log_configuration, change);
                Some(self.log_configuration.clone())
            }
            Ok(conf_state) => {
                self.configuration_changed(&conf_state);
                self.log_configuration.clone_from(&conf_state);
                Some(conf_state)
            }
            Err(error) => {
                self.fatal.get_or_insert(error);
                None
            }
        }
    }

    pub(super) fn configuration_received(&mut self, snapshot: &SnapshotMetadata) {
        self.pass_snapshots_before(self.published.applied.get());
        self.received_configurations
            .push((snapshot.index, snapshot.conf_state.clone()));
        self.configuration_changed(&snapshot.conf_state);
    }

    /// Continues the log's configuration from the last received snapshot before `index`.
    fn pass_snapshots_before(&mut self, index: u64) {
        for (_, state) in self
            .received_configurations
            .extract_if(.., |(at, _)| *at < index)
        {
            self.log_configuration = state;
        }
    }

    /// Records the configuration that raft now runs with.
    pub(super) fn configuration_changed(&mut self, conf_state: &ConfState) {
        self.configuration.clone_from(conf_state);
        let sole = conf_state.voters == [self.id] && conf_state.voters_outgoing.is_empty();
        self.published.is_sole_voter.store(sole, Ordering::SeqCst);
        let learner = conf_state.learners.contains(&self.id);
        self.published.is_learner.store(learner, Ordering::Relaxed);
        let is_member = [
            &conf_state.voters,
            &conf_state.voters_outgoing,
            &conf_state.learners,
            &conf_state.learners_next,
        ]
        .iter()
        .any(|ids| ids.contains(&self.id));
        if self.is_member && !is_member && self.ends_at.is_none() {
            tracing::warn!(node = self.id, "this member was removed from the cluster");
            self.ends_at = Some(self.ticks + self.limits.removal_ticks);
            self.observer.removed();
        }
        self.is_member = is_member;
        self.placement.reconfigured = self.ticks;
        self.probe_lag();
        self.campaign_early();
    }
}

#[cfg(test)]
mod tests;
