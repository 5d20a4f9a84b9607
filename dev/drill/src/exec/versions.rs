//! Upgrades a cluster's version as the guide describes: check 11.

use anyhow::Result;
use varve_testkit::try_wait_for;

use super::observe::PROBE;
use super::{DEADLINE, World, require, skip};
use crate::finding::Symptom;
use crate::plan::{NEWEST, Name};

impl World {
    pub(super) fn upgrade_version(&mut self, name: Name) -> Result<()> {
        let (names, member) = (self.cluster_of(name)?, &self.members[&name]);
        let (id, cluster) = (member.history(), member.cluster);
        let old = member.config.version;
        let old = old.ok_or_else(|| skip("the cluster has the newest version"))?;
        let voters = self.voters_of(id);
        let is_ready = self.settle(&voters)? == voters
            && self.is_sound(id)
            && self.history(id).members.len() == names.len()
            && names.iter().map(|name| &self.members[name]).all(|member| {
                let is_normal = !member.config.force && !member.disk.has_fault();
                is_normal && member.is_awake() && member.history() == id
            });
        require(is_ready, "the cluster is not healthy")?;

        self.await_version(&names, old);
        for &name in &names {
            if self.has_failed() {
                return Ok(());
            }
            self.stop(name)?;
            let member = self.member(name);
            (member.config.version, member.backup) = (Some(old + 1), None);
            self.start(name)?;
            self.require_service(&voters, DEADLINE, "a member was upgraded")?;
        }
        self.await_version(&names, old + 1);
        for &name in &names {
            // The directory records the version, so the operator can omit the flag.
            self.member(name).config.version.take_if(|it| *it == NEWEST);
        }
        // A member cannot skip a version, so the operator replaces the older backups.
        self.snapshots.remove(&cluster);
        self.save_snapshot(voters[0]).map_err(skip)
    }

    fn await_version(&self, names: &[Name], minor: u8) {
        // etcd has one version, so it only restarts.
        if self.programs.server.is_etcd {
            return;
        }
        let expected = format!("3.{minor}.0");
        let lags = |name: &&Name| {
            let version = self.endpoint(**name);
            let version = version.and_then(|endpoint| endpoint.api.cluster_version(PROBE));
            !version.is_ok_and(|version| version == expected)
        };
        let is_done = || self.has_failed() || !names.iter().any(|name| lags(&name));
        if try_wait_for(DEADLINE, || is_done().then_some(())).is_none()
            && let Some(name) = names.iter().find(lags)
        {
            let text = format!("{name} does not report the cluster version {expected}");
            let id = self.members[name].history();
            self.report(11, Symptom::UpgradeStalled, id, text);
        }
    }
}
