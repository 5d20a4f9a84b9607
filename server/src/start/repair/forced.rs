//! Keeps a forgotten `--force-new-cluster` from removing members that may have writes that this one lacks.
//!
//! A forced start is refused while those members have a [`quorum`], once one has removed this member, or while one is starting.
//! It waits for a member that accepts connections without responding. Each member listens before it asks, so of two that
//! are forced together, at least one notices the other.
//!
//! For a start that reaches none of them, the file
//! `member/forced` lists the other members at the first start with the setting, and is durable before that start changes the WAL.
//! Later starts may remove only those, so one that crashed can be repeated. A refusal empties the list, so it lasts. A start without the setting deletes the file.
mod quorum;

use std::collections::BTreeSet;
use std::time::Duration;

use varve_machine::StartError;
use varve_raftnode::membership::Member;
use varve_state::StartAdvice as _;
use varve_state::evidence::{Examination, Objection, StoredState};
use varve_state::layout::unusable;
use varve_state::recover::Provenance;
use varve_state::side_file::SideFile;

pub(crate) use self::quorum::Asker;
use self::quorum::{Origin, Responses};
use super::Repair;
use super::survey::{Network, Response};
use crate::seeded::RecoveryBug;
use crate::start::advice;

/// How long a member that was just forced may serve its peers before it has applied their removal.
const REMOVAL_TIME: Duration = Duration::from_secs(1);

impl Repair<'_> {
    /// Returns the URL of a peer that has to respond or stop before this start may continue.
    ///
    /// # Errors
    /// This member is a learner, or this start would remove members that have a quorum or that have joined since the setting was first used.
    pub(crate) fn check_force(
        &self,
        network: &dyn Network,
        asker: Asker,
    ) -> Result<Option<String>, StartError> {
        self.refuse_repeated_force()?;
        if !self.is_force_checked()? || !self.has_wal()? {
            return Ok(None);
        }
        let found = self.examine_members()?;
        let (Some(id), Some(cluster_id)) = (found.member_id(), found.cluster_id()) else {
            return Ok(None);
        };
        let members = found.latest_members();
        // It would tell the voters that they were removed, although they never needed it for a quorum.
        if members.member(id).is_some_and(|own| own.is_learner) {
            let what = "force-new-cluster is set, but this member is a learner".to_owned();
            return Err(StartError::unrecovered(None, what, advice::FORCED_LEARNER));
        }
        let others = members.members().filter(|member| member.id != id);
        let others: Vec<_> = others.map(|member| member.peer_urls.clone()).collect();
        if others.is_empty() {
            return Ok(None);
        }
        let peers = others
            .iter()
            .cloned()
            .chain(self.peers_of(&found))
            .collect::<Vec<_>>();
        let provenance = Provenance::read(&self.fs, &self.dir, cluster_id);
        let own = Origin {
            cluster_id,
            restore_id: provenance.and_then(|it| it.restore_id),
            has_provenance: provenance.is_some(),
            is_restore: Provenance::is_restore(&self.fs, &self.dir, cluster_id),
        };
        let mut responses = Responses::collect(network, own, peers.clone());
        let is_undecided = responses.quorum_without(id, asker).is_none()
            && responses.starting(network, &others).is_none();
        if asker == Asker::Member && is_undecided && responses.has_running() {
            network.pause(REMOVAL_TIME);
            responses = Responses::collect(network, own, peers);
        }
        // A member that knows of its removal has left in order, so forcing it is deliberate.
        let is_exempt = members.is_removed(id) || RecoveryBug::ForceBesideRemover.is_enabled();
        let remover = responses.remover_of(id).filter(|_| !is_exempt);
        let what = if let Some(url) = responses.quorum_without(id, asker) {
            format!(
                "force-new-cluster is set, but the members that it would remove are running with a quorum, among them {url}"
            )
        } else if let Some(url) = remover {
            format!(
                "force-new-cluster is set, but {url} has removed this member, and continues the cluster without it"
            )
        } else if let Some(url) = responses.starting(network, &others) {
            format!(
                "force-new-cluster is set, but {url} is starting too, and may have the same setting"
            )
        } else {
            let is_copy = || {
                members
                    .member(id)
                    .is_some_and(|own| self.is_elsewhere(own, network))
            };
            return Ok(responses.silent().filter(|_| !is_copy()).cloned());
        };
        // A supervisor retries, and must not succeed as soon as one of those members restarts.
        if asker == Asker::Member {
            SideFile::FORCED.write(&self.fs, &self.dir, &BTreeSet::<u64>::new())?;
        }
        Err(StartError::unrecovered(
            None,
            what,
            advice::FORCED_BESIDE_QUORUM,
        ))
    }

    /// Whether the URLs of `own`, this member's entry in its member list, lead to another process or to none.
    fn is_elsewhere(&self, own: &Member, network: &dyn Network) -> bool {
        // The advertised URLs can be out of date, in which case this member answers its own request.
        let answers = || {
            let responses = network.ask(std::slice::from_ref(&own.peer_urls), 0);
            matches!(responses[..], [Response::Early(_)])
        };
        !self
            .own_urls()
            .iter()
            .any(|url| own.peer_urls.contains(url))
            && !answers()
    }

    fn is_force_checked(&self) -> Result<bool, StartError> {
        let bugs = [RecoveryBug::ForceRepeated, RecoveryBug::ForceNotRecorded];
        Ok(self.forces_new_cluster()? && !bugs.into_iter().any(RecoveryBug::is_enabled))
    }

    fn refuse_repeated_force(&self) -> Result<(), StartError> {
        if !self.is_force_checked()? {
            return Ok(());
        }
        let record = SideFile::FORCED.read::<BTreeSet<u64>>(&self.fs, &self.dir)?;
        let Some(removable) = record.found() else {
            return Ok(());
        };
        let members = self.other_members()?;
        let joined = members.difference(&removable).map(|id| format!("{id:x}"));
        let joined = joined.collect::<Vec<_>>().join(", ");
        if joined.is_empty() {
            return Ok(());
        }
        let what = format!(
            "force-new-cluster has been set since an earlier start, as {} records, and would now remove members that have \
             joined or had a quorum since then ({joined})",
            self.dir.forced().display()
        );
        Err(StartError::unrecovered(None, what, advice::FORCED_AGAIN))
    }

    /// Call this before the WAL is opened.
    ///
    /// # Errors
    /// A repair has revealed members that joined since the setting was first used, or the file cannot be written.
    pub(crate) fn record_force(&self) -> Result<(), StartError> {
        if !self.config.force_new_cluster {
            return Ok(());
        }
        if Objection::find(&self.fs, &self.dir)? == Some(Objection::Outvoted) {
            tracing::warn!(
                "a quorum has outvoted this member's data; force-new-cluster overrides that, and the new cluster serves it"
            );
        }
        let path = self.dir.forced();
        if self.fs.exists(&path).map_err(unusable(&path))? {
            return self.refuse_repeated_force();
        }
        // The setting has no effect on an empty directory, but would at the next start.
        let removable = if self.forces_new_cluster()? {
            self.other_members()?
        } else {
            BTreeSet::new()
        };
        SideFile::FORCED.write(&self.fs, &self.dir, &removable)
    }

    pub(super) fn forget_force(&self) -> Result<(), StartError> {
        if self.config.force_new_cluster || !self.fs.exists(&self.dir.forced()).unwrap_or(false) {
            return Ok(());
        }
        SideFile::FORCED.remove(&self.fs, &self.dir)
    }

    /// The members that a forced start would remove.
    fn other_members(&self) -> Result<BTreeSet<u64>, StartError> {
        if !self.has_wal()? {
            return Ok(BTreeSet::new());
        }
        let found = self.examine_members()?;
        let members = found.latest_members();
        let ids = members.members().map(|member| member.id);
        Ok(ids.filter(|id| Some(*id) != found.member_id()).collect())
    }

    fn examine_members(&self) -> Result<Examination, StartError> {
        let database = self.database()?;
        let stored = StoredState::read(&database, false)?;
        self.files.examine(database, stored, self.journal()?)
    }
}
