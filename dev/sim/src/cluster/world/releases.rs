//! Which etcd release each server emulates, and what the cluster makes of it.

use varve_server::advanced::CompatVersion;
use varve_server::stepped::Member;

use super::{World, failure};
use crate::check::{Checked, Violation};

impl World<'_> {
    /// Gives a member that was added the flags that its cluster needs now. During a downgrade, the log still holds what
    /// the older release rejects.
    pub(super) fn prepare_joiner(&mut self, id: u64) -> Checked {
        let Some((_, leader)) = self.reign(id) else {
            return Ok(());
        };
        let is_old = |member: &Member| {
            Ok(member.cluster().version() == Some("3.5.0") && member.downgrade_target()?.is_none())
        };
        let is_old = self.plan.has_v2_clients() || self.ask_store(leader, is_old)? == Some(true);
        let members = self
            .members_of(leader)
            .into_iter()
            .map(|member| match member.slot {
                Some(slot) => format!("m{slot}={}", member.url),
                None => format!("x{}={}", member.id, member.url),
            });
        let slot = self.slot_mut(id);
        (
            slot.flags.initial_cluster,
            slot.flags.initial_cluster_is_new,
        ) = (members.collect::<Vec<_>>().join(","), false);
        slot.release = if is_old {
            CompatVersion::V35
        } else {
            CompatVersion::V36
        };
        Ok(())
    }

    /// An operator exchanges a server for one of the other release: for the older one while a downgrade is
    /// under way to it and the member's storage has gone back, for the newer one while there is none. A downgrade that was
    /// asked for while the cluster was being raised may lead to a release before both.
    pub(super) fn exchange(&mut self, id: u64, down: u64) -> Checked {
        let release = self.slot(id).release;
        let other = self.ask_store(id, |member| {
            Ok(match (release, member.downgrade_target()?) {
                (CompatVersion::V35, None) => Some(CompatVersion::V36),
                (CompatVersion::V36, Some((3, 5))) if member.is_ready_to_downgrade()? => {
                    Some(CompatVersion::V35)
                }
                _ => None,
            })
        })?;
        let Some(other) = other.flatten() else {
            return Ok(());
        };
        let is_behind = self
            .member(id)
            .is_some_and(|member| member.node().status().applied < self.ledger(id).last());
        let slot = self.slot_mut(id);
        (slot.release, slot.was_exchanged_early) =
            (other, is_behind && other == CompatVersion::V35);
        self.stats.exchanges += 1;
        self.log(format_args!("{id} switches to version {other}"));
        self.shut_down(id, Some(down))
    }

    /// Reads from a member's database. Returns `None` if there is no member, or its disk is faulty.
    fn ask_store<T>(
        &self,
        id: u64,
        read: impl FnOnce(&Member) -> Result<T, varve_server::StartError>,
    ) -> Result<Option<T>, Violation> {
        let member = self.member(id).filter(|_| self.slot(id).misread.is_none());
        match member.map(read).transpose() {
            Err(_) if self.slot(id).may_be_unreadable() => Ok(None),
            result => result.map_err(|error| failure(id, error)),
        }
    }
}
