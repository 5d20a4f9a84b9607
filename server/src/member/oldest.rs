//! Determines the oldest release that may have to apply a new entry.
use std::time::Duration;

use futures_util::future::join_all;
use varve_machine::apply::compat::release;
use varve_proto::rpc::Status;
use varve_raftnode::membership::Member;

use super::core::Core;
use super::remote::{fetch_versions, runs_varve};
use crate::config::CompatVersion;

pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

impl Core {
    /// The release with which this member counts when a leader decides the cluster version.
    ///
    /// A guessed release must not change that version. Such a member counts with the cluster's own, and returns `None`
    /// until it has applied its own addition, because it sees earlier versions until then.
    pub(crate) fn reported_release(&self) -> Option<CompatVersion> {
        let own = self.config().compat;
        if !self.config().is_compat_guessed {
            return Some(own);
        }
        let cluster = self.cluster().read();
        cluster.member(cluster.local_id)?;
        Some(cluster.version().and_then(release).unwrap_or(own).min(own))
    }

    /// The release of the downgrade target or the cluster version. Until that is decided, queries the members.
    pub(crate) async fn oldest_release(&self) -> Result<CompatVersion, Status> {
        let own = self.config().compat;
        let target = self.downgrade().await?.target().and_then(release);
        if let Some(agreed) = target.or_else(|| release(&self.cluster_version()?)) {
            return Ok(agreed.min(own));
        }
        // etcd supports a difference of one minor version between members.
        let previous = CompatVersion::ALL.into_iter().rfind(|older| *older < own);
        let members = self.other_members();
        let releases = join_all(members.iter().map(|member| self.release_of(member))).await;
        Ok(releases
            .into_iter()
            .filter_map(|found| found.or(previous))
            .fold(own, Ord::min))
    }

    /// Like [`oldest_release`](Self::oldest_release), for the entry that starts or ends a downgrade. etcd 3.4 does not
    /// know that entry, so a downgrade to 3.4 can end only while every member is known to run something else.
    pub(crate) async fn oldest_release_for_downgrade(&self) -> Result<CompatVersion, Status> {
        if self.oldest_release().await? == CompatVersion::V34 {
            for member in self.other_members() {
                if self.release_of(&member).await <= Some(CompatVersion::V34)
                    && !runs_varve(self.peer_client(), &member, PROBE_TIMEOUT).await
                {
                    return Ok(CompatVersion::V34);
                }
            }
        }
        Ok(CompatVersion::V35)
    }

    async fn release_of(&self, member: &Member) -> Option<CompatVersion> {
        let versions = fetch_versions(self.peer_client(), member, PROBE_TIMEOUT).await?;
        Some(release(&versions.server).unwrap_or(CompatVersion::V34))
    }
}
