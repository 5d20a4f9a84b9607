//! A member tells the cluster its name after its start.
use std::sync::Arc;

use tokio::sync::oneshot;
use varve_rpc::Status;
use varve_state::apply::Applied;

use super::Shared;
use crate::config::Config;
use crate::duties::publish::attributes_entry;

/// Calls after which a proposal counts as lost.
const PATIENCE: u32 = 4;

/// How far it has come.
pub(super) struct Publishing {
    config: Config,
    /// The proposal's outcome, and how often it was looked for.
    under_way: Option<(oneshot::Receiver<Result<Applied, Status>>, u32)>,
    done: bool,
}

impl Publishing {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            under_way: None,
            done: false,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.done
    }

    /// Looks for the outcome, and proposes if there is none to wait for.
    pub(super) fn go_on(&mut self, shared: &Arc<Shared>) {
        if let Some((outcome, looks)) = &mut self.under_way {
            *looks += 1;
            match outcome.try_recv() {
                Ok(Ok(_)) => self.done = true,
                Err(oneshot::error::TryRecvError::Empty) if *looks < PATIENCE => return,
                _ => {}
            }
            self.under_way = None;
        }
        if !self.done && shared.node.status().leader != 0 {
            let id = shared.request_ids.next_id();
            let proposal = attributes_entry(id, shared.id, &self.config, &shared.context());
            let outcome = shared.waiters.register(id);
            // Refused, it comes up again with the next call.
            if proposal.is_ok_and(|proposal| proposal.submit(&shared.node, None).is_ok()) {
                self.under_way = Some((outcome, 0));
            }
        }
    }
}
