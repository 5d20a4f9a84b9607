//! Watches the voters that only the database lists, below storage version 3.6.
//!
//! They are usually members from before a restore, whose hosts can still boot with the same IDs. If one proves that it
//! belongs to this cluster, this member's Raft configuration is wrong.
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::StartError;
use varve_state::apply::conf_change::has_listed;
use varve_state::directory::evidence::{FIRST_TERM, Overlap};
use varve_vfs::DynFs;

use super::logs;
use crate::member::core::Core;
use crate::member::remote;
use crate::peers::client::PeerClient;

const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_mins(1);

const ADVICE: &str = "run `varveutl repair-members --data-dir DATA_DIR`, which shows both lists, and repeat it with \
    --keep database. Use --keep raft only if that voter is left over from before a restore";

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
        let proven = join_all(missing.map(async |voter| {
            self.belongs(client, own, commit, voter)
                .await?
                .then_some(voter.id)
        }));
        let Some(id) = proven.await.into_iter().flatten().next() else {
            return Ok(());
        };
        let reason = format!(
            "the Raft configuration lacks the voter {id:x}, which is running and which the database lists"
        );
        Err(StartError::unrecovered(None, reason, ADVICE))
    }

    /// Whether `voter` lists both itself and this member, and either has a quorum or has this member's log. A restore
    /// can reproduce the IDs, so they prove nothing. Returns `None` if it is down or runs etcd.
    async fn belongs(
        &self,
        client: &PeerClient,
        own: &Cluster,
        commit: u64,
        voter: &Member,
    ) -> Option<bool> {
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
            return Some(false);
        }
        let history = logs::history(client, own.cluster_id, voter, commit)
            .await
            .ok()??;
        if history.is_current {
            return Some(true);
        }
        // The entries of the first term follow from the flags.
        let anchor = history.anchor.filter(|anchor| anchor.term > FIRST_TERM)?;
        let scan = logs::scan(&self.fs, &self.wal).await.ok()?;
        Some(matches!(scan.compare(anchor), Overlap::EqualTo(_)))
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
