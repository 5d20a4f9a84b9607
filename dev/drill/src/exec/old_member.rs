//! Restores a cluster with the same IDs and without one of its members, which returns later: check 12.

use std::time::Instant;

use anyhow::Result;
use memchr::memmem;

use super::operator::{KEEP_IDS, LATER_WRITES};
use super::{DEADLINE, World};
use crate::advice::Message;
use crate::files;
use crate::finding::Symptom;
use crate::member::Contents;
use crate::plan::{Absence, Name, Pace, Shutdown, Tool};

impl World {
    pub(super) fn restore_without(
        &mut self,
        old: Name,
        absence: Absence,
        tool: Tool,
    ) -> Result<()> {
        let cluster = self.cluster_of(old)?;
        let others = self.healthy_peers(old)?;
        self.save_snapshot(old).map_err(super::skip)?;
        let (path, extent) = self.snapshots[&self.members[&old].cluster].clone();
        // The old log must look newer than the restored one.
        for &next in others.iter().chain([&old]) {
            if let Some(&leader) = cluster.iter().find(|name| self.is_leader(**name)) {
                self.move_leader(leader, next);
            }
        }
        self.write_keys(old, LATER_WRITES);
        let old_id = self.cluster_id(old);
        // etcd has no defense, so a comparison with it only needs the same final state.
        let returns = !self.programs.server.is_etcd;
        if returns && absence == Absence::Frozen {
            self.freeze(old)?;
        } else {
            self.stop_all(&[old], Shutdown::Kill)?;
        }

        self.left_out = Some(old);
        let mut meet = || {
            self.rebuild(
                &others,
                Pace::AtOnce,
                false,
                Some((&path, &extent, (tool, KEEP_IDS))),
            )?;
            self.require_service(&others, DEADLINE, "a quorum was restored")?;
            // Members that were added or moved give a restore another cluster ID.
            if returns && old_id.is_some() && old_id == self.cluster_id(others[0]) {
                self.return_old_member(old, &others, absence)?;
            }
            self.stop_all(&[old], Shutdown::Kill)
        };
        let met = meet();
        self.left_out = None;
        met?;

        let history = self.members[&others[0]].history();
        let member = self.member(old);
        member.contents = Contents::empty(history, member.config.address);
        files::delete(&member.disk.root)?;
        self.copies = None;
        self.replace(old)
            .inspect_err(|_| self.member(old).is_retired = true)
    }

    fn return_old_member(&mut self, old: Name, restored: &[Name], absence: Absence) -> Result<()> {
        let record = files::read(&self.members[&old].disk.data.join("member/log-check"));
        // Without its lineage, an old member is recognized only by a restored quorum.
        if absence == Absence::BootsFirst && memmem::find(&record, b"is_restored").is_some() {
            self.stop_all(restored, Shutdown::Kill)?;
            self.launch(old)?;
            self.each(restored, Self::start)?;
        } else {
            self.launch(old)?;
        }
        let deadline = Instant::now() + DEADLINE;
        let serves = self.await_service(old, deadline)?;
        // etcd's initial corruption check runs first if it is enabled, and also stops the member.
        let is_advised = |message: Message| {
            message.advice.replace || message.text.contains("found data inconsistency")
        };
        if serves || self.members[&old].is_awake() || !self.message(old).is_some_and(is_advised) {
            let text = format!("{old} was left out of a restore, and does not exit with advice");
            let history = self.members[&restored[0]].history();
            self.report(12, Symptom::OldMemberRuns, history, text);
            return Ok(());
        }
        self.require_service(restored, DEADLINE, "an old member has returned")?;
        self.observe().map(drop)
    }
}
