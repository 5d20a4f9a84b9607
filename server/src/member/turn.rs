//! Lets members take turns with writes that block the state machine.
//!
//! Each member admits one such write at a time. If they all proposed theirs at once, every other write would wait for
//! one per member. Members share no queue state, so each listens to the log before such a write and pauses after it.
use std::time::Duration;

use super::core::Core;
use crate::admission::gate::Permit;

/// The time that one member's entry is given to commit before the next member listens.
const SLOT: Duration = Duration::from_millis(15);
/// The longest wait before a write, and the longest pause after it.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// This member's place among the members.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    rank: u32,
    others: u32,
}

impl Turn {
    /// Returns `None` for the only member of a cluster.
    pub(super) fn of(core: &Core) -> Option<Self> {
        let (own, mut turn) = (core.member_id(), Self { rank: 0, others: 0 });
        for member in core.cluster().read().members() {
            turn.rank += u32::from(member.id < own);
            turn.others += u32::from(member.id != own);
        }
        (turn.others > 0).then_some(turn)
    }

    /// Waits until no other member's expensive write is running, or each has had its turn.
    pub(super) async fn wait(self, core: &Core) {
        // The proposal reports the error if the cluster is down.
        self.listen(|| async { drop(core.linearizable_read().await) })
            .await;
    }

    /// `catch_up` returns when all committed entries have been applied.
    async fn listen<F: Future<Output = ()>>(self, catch_up: impl Fn() -> F) {
        let rounds = async {
            for _ in 0..self.others {
                tokio::time::sleep(SLOT * self.rank).await;
                let began = tokio::time::Instant::now();
                catch_up().await;
                if began.elapsed() < SLOT {
                    return;
                }
            }
        };
        drop(tokio::time::timeout(MAX_WAIT, rounds).await);
    }

    /// Keeps `permit` while each other member runs for `each`.
    pub(super) fn pause(self, each: Duration, permit: Permit) {
        let pause = (each * self.others).min(MAX_WAIT);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests;
