//! Watches the voters that only the database lists, below storage version 3.6.
//!
//! They are usually members from before a restore, whose hosts can still boot with the same IDs. If one proves that it
//! belongs to this cluster, this member's Raft configuration is wrong.
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use varve_machine::StartError;
use varve_machine::apply::conf_change::has_listed;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::evidence::Overlap;
use varve_state::refusal::{Evidence, decide};
use varve_vfs::DynFs;
use varve_wal::outline::FIRST_TERM;

use super::logs;
use crate::member::core::Core;
use crate::member::remote;
use crate::peers::client::PeerClient;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_mins(1);

#[derive(Clone, Debug)]
pub(crate) struct UnlistedVoters {
    voters: Vec<Member>,
    fs: DynFs,
    wal: PathBuf,
}

impl UnlistedVoters {
    pub(crate) fn new(voters: Vec<Member>, fs: &DynFs, wal: &Path) -> Self {
        Self {
            voters,
            fs: fs.clone(),
            wal: wal.to_owned(),
        }
    }

    /// Fails if one of the voters belongs to this cluster. `commit` is this member's commit index.
    pub(crate) async fn check(
        &self,
        client: &PeerClient,
        own: &Cluster,
        commit: u64,
    ) -> Result<(), StartError> {
        let missing = self
            .voters
            .iter()
            .filter(|voter| !has_listed(own, voter.id));
        let found = join_all(missing.map(|voter| self.probe(client, own, commit, voter))).await;
        found.into_iter().flatten().try_for_each(decide)
    }

    /// Returns `None` if `voter` is down, runs etcd, or does not list both itself and this member.
    async fn probe(
        &self,
        client: &PeerClient,
        own: &Cluster,
        commit: u64,
        voter: &Member,
    ) -> Option<Evidence<'static>> {
        let probes = voter
            .peer_urls
            .iter()
            .map(|url| remote::fetch_cluster(client, url, PROBE_TIMEOUT, false));
        let theirs = remote::first(probes.collect::<Vec<_>>()).await?;
        if theirs.cluster_id != own.cluster_id
            || [voter.id, own.local_id]
                .iter()
                .any(|id| theirs.member(*id).is_none())
        {
            return None;
        }
        let history = logs::history(client, own.cluster_id, voter, commit)
            .await
            .ok()??;
        // The entries of the first term follow from the flags. A quorum saves reading the WAL.
        let has_same_log = match history.anchor {
            Some(anchor) if anchor.term > FIRST_TERM && !history.is_current => {
                let scan = logs::scan(&self.fs, &self.wal).await.ok()?;
                matches!(scan.compare(anchor), Overlap::EqualTo(_))
            }
            _ => false,
        };
        Some(Evidence::UnlistedVoter {
            id: voter.id,
            has_quorum: history.is_current,
            has_same_log,
        })
    }

    /// Repeats [`check`](Self::check), for voters that start later.
    pub(crate) async fn watch(&self, core: &Core) -> StartError {
        if self.voters.is_empty() {
            return std::future::pending().await;
        }
        let mut pause = PROBE_TIMEOUT;
        loop {
            tokio::time::sleep(pause).await;
            let own = core.cluster().read().clone();
            if let Err(error) = self
                .check(core.peer_client(), &own, core.node().status().commit)
                .await
            {
                return error;
            }
            pause = (pause + pause / 4).min(MAX_PAUSE);
        }
    }
}
