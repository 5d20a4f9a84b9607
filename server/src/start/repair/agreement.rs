//! Makes one cluster of members that were restored separately.
//!
//! Each restore takes its revision from the clock and derives its cluster ID from that, so Raft keeps the results apart.
//! Results with the same [`Provenance::restore_id`] differ in nothing else. Until a member has an entry from a leader, it
//! therefore asks its [`peers`] for their results, makes a [`choice`], and can [`rewrite`] its files into another one.
//!
//! No member waits for the agreement, because its peers may be empty, and need a running member to join. It asks before
//! it opens its files, and then keeps [asking](watch) while it runs. Only a start rewrites files.
mod choice;
mod peers;
mod rewrite;

use std::time::Duration;

use tokio::time::Instant;
use varve_machine::StartError;
use varve_raftnode::membership::{Cluster, Member};
use varve_state::evidence::{Db, Depth, Log, LogScan, Restore};
use varve_state::layout::DataDir;
use varve_state::recover::Provenance;
use varve_vfs::DynFs;
use varve_wal::outline::FIRST_TERM;

use self::choice::{Outcome, Peer, Stage, choose};
use self::peers::Own;
use super::Repair;
use super::case::Case;
use super::network::HttpNetwork;
use crate::config::Config;
use crate::member::core::Core;
use crate::peers::client::PeerClient;
use crate::runtime::spawn_blocking;

const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// A member that may still adopt another result of its restore.
struct Unserved {
    own: Own,
    others: Vec<Member>,
    has_voted: bool,
}

/// What only the operator can resolve.
struct Obstacle {
    reason: String,
    advice: String,
}

impl Unserved {
    fn new(
        (fs, dir): (&DynFs, &DataDir),
        config: &Config,
        scan: &LogScan,
        members: &Cluster,
    ) -> Option<Self> {
        let is_unserved = !scan.has_run && scan.restored_at == Some(scan.last_index());
        let wal = scan.metadata.as_ref().filter(|_| is_unserved)?;
        let provenance = Provenance::read(fs, dir, wal.cluster_id)?;
        let others = members.members().filter(|it| it.id != wal.node_id);
        Some(Self {
            own: Own::new(wal.node_id, provenance, members)?,
            others: others.cloned().collect(),
            // Without pre-vote, a member raises its term by campaigning alone.
            has_voted: config.pre_vote && scan.hard_state.term > FIRST_TERM,
        })
    }

    /// Returns the result to adopt, and what keeps this member from forming a cluster with its peers.
    async fn ask(&self, client: &PeerClient) -> (Option<Outcome>, Option<Obstacle>) {
        let (peers, refusals) = self.own.ask(client, &self.others).await;
        let obstacle = self.served_peer(&peers).or_else(|| self.refusal(&refusals));
        (choose(self.own.outcome(), self.has_voted, &peers), obstacle)
    }

    fn served_peer(&self, peers: &[Peer]) -> Option<Obstacle> {
        let (member, outcome) =
            self.others
                .iter()
                .zip(peers)
                .find_map(|(member, peer)| match peer {
                    Peer::Other(outcome, Stage::Served | Stage::Leaderless) => {
                        Some((member, *outcome))
                    }
                    _ => None,
                })?;
        Some(Obstacle {
            reason: format!(
                "{}: it has served since a restore of the same data, so it may have later writes, but it has no quorum now",
                member.peer_urls.join(",")
            ),
            advice: format!(
                "to keep those writes, start the members that served with that peer, or join it: stop each member that has \
                 never served with it, and restore that member again with --bump-revision={} added. To discard them, stop that \
                 peer, and restore it again too",
                self.own.bump(outcome)
            ),
        })
    }

    fn refusal(&self, refusals: &[String]) -> Option<Obstacle> {
        let advice = format!(
            "if the other members have a quorum, keep their writes by replacing this member: stop its service, move its files \
             aside, remove it (varvectl member remove), and start it with --join. To discard their writes and finish the restore, \
             stop any member that was not restored. Restore all members with varveutl, from the same data and with the same \
             --initial-cluster and --initial-cluster-token. If one of them will run etcd, pass --bump-revision={} to every \
             restore. To join members that etcdutl restored without a bump, restore this one with --bump-revision=0",
            self.own.bump(self.own.outcome())
        );
        let reason = refusals.join("; ");
        (!refusals.is_empty()).then_some(Obstacle { reason, advice })
    }
}

impl Repair<'_> {
    /// Adopts another result of this member's restore, if it should. Returns whether the files have changed.
    pub(super) fn agree(
        &self,
        case: &mut Case,
        network: &HttpNetwork<'_>,
    ) -> Result<bool, StartError> {
        let local = case.found.local;
        if (local.restore, local.log, local.database) != (Restore::Fresh, Log::Intact, Db::Intact) {
            return Ok(false);
        }
        if let Some(adoption) = case.found.journal.adopting {
            return self.adopt(&mut case.found, adoption);
        }
        let (files, members) = ((&self.fs, &self.dir), case.found.members());
        let member = Unserved::new(files, self.config, &case.found.scan, &members);
        let Some(member) = member.filter(|_| !case.flags.force_new_cluster) else {
            return Ok(false);
        };
        network.early.set(case.early(self.token_hash()));
        match network.block_on(member.ask(&network.client)).0 {
            Some(outcome) => self.adopt(&mut case.found, outcome.replacing(member.own.outcome())),
            None => Ok(false),
        }
    }
}

/// Resolves if the running member has to start again, to adopt another result of its restore.
pub(crate) async fn watch(core: &Core) {
    let (fs, dir) = core.files();
    let provenance = Provenance::read(fs, &dir, core.header().cluster_id);
    // A start would not rewrite a database that the record does not describe.
    let is_restored =
        |it: Provenance| it.restore_id.is_some() && it.revision == core.store().revision();
    let mut next_log = Instant::now();
    if provenance.is_some_and(is_restored) && !core.config().force_new_cluster {
        loop {
            tokio::time::sleep(core.config().election_timeout).await;
            let (scanned, wal) = (fs.clone(), dir.wal.clone());
            let scan = spawn_blocking(move || LogScan::read(&scanned, &wal, Depth::Beginning));
            let Ok(Ok(scan)) = scan.await else {
                continue;
            };
            let members = core.cluster().read().clone();
            let Some(member) = Unserved::new((fs, &dir), core.config(), &scan, &members) else {
                break;
            };
            let (outcome, obstacle) = member.ask(core.peer_client()).await;
            if outcome.is_some() {
                return;
            }
            if let Some(Obstacle { reason, advice }) =
                obstacle.filter(|_| Instant::now() >= next_log)
            {
                next_log = Instant::now() + LOG_INTERVAL;
                tracing::error!(
                    reason,
                    advice,
                    "this restored member cannot form a cluster with some of its peers"
                );
            }
        }
    }
    std::future::pending::<()>().await;
}
