//! A member that has found corruption rebuilds its database from a peer or its WAL, and may crash while it does.
use std::sync::Arc;

use parking_lot::Mutex;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_server::stepped::{Member, RepairProgress};
use varve_vfs::{CrashRule, Fault};

use super::{Event, REPAIRS, World, at, failure};
use crate::check::{Checked, Violation};
use crate::cluster::TICK;
use crate::cluster::carry::receive;
use crate::rng::Rng;

type Exported = Arc<Mutex<Option<(Snapshot, StateExport)>>>;

/// Attempts after which the member stops waiting for a peer and tries its WAL. After twice as many, a repair is abandoned
/// if it has changed nothing and the WAL lacks the history.
const PEER_ATTEMPTS: u64 = 5;
/// The same while a peer responds but is too far behind, which can last if the cluster has no quorum.
const STALE_PEER_ATTEMPTS: u64 = 25;

#[derive(Default)]
pub(super) struct Repair {
    attempts: u64,
    /// The peer that was asked, and its response.
    request: Option<(u64, Exported)>,
    progress: RepairProgress,
}

impl World<'_> {
    /// An export keeps its member's files open, so it must end with that process.
    pub(super) fn drop_exports_of(&mut self, id: u64) {
        for repair in self.repairs.values_mut() {
            repair.request.take_if(|(donor, _)| *donor == id);
        }
    }

    /// Advances the repair of `id`, if it has one. Returns whether the member may start now.
    pub(super) fn repair(&mut self, id: u64) -> Result<bool, Violation> {
        let Some(repair) = self.repairs.get_mut(&id) else {
            return Ok(true);
        };
        repair.attempts += 1;
        let request = repair.request.as_ref();
        let response =
            request.and_then(|(donor, exported)| Some((*donor, exported.lock().take()?)));
        let progress = &repair.progress;
        let (peer_attempts, max_attempts) = match response {
            Some(_) => (STALE_PEER_ATTEMPTS, 2 * STALE_PEER_ATTEMPTS),
            None => (PEER_ATTEMPTS, 2 * PEER_ATTEMPTS),
        };
        let is_local = progress.is_installing()
            || repair.attempts > peer_attempts && !progress.lacks_history();
        let (donor, export) = response.filter(|_| !is_local).unzip();
        if !is_local && repair.attempts > max_attempts {
            // The server exits here. Simulated corruption ends with the process, so `--auto-repair=false` can start it.
            self.repairs.remove(&id);
            return Ok(true);
        }
        let mut rng = Rng::new(crate::rng::draw(
            self.plan.seed,
            REPAIRS + id,
            self.queue.now(),
        ));
        if export.is_some() || is_local {
            if self.healing.is_none() && rng.chance(400) {
                self.arm(
                    id,
                    rng.between(1, 60),
                    Fault::Crash,
                    rng.pick(&CrashRule::ALL),
                    TICK,
                );
            }
            let installed = self.install(id, export);
            if let Some(donor) = donor {
                self.settle(donor)?;
            }
            if installed? {
                self.repairs.remove(&id);
                self.stats.repairs += 1;
                return Ok(true);
            }
        }
        if self.slots[at(id)].has_failed() {
            self.crash_again(id);
        } else {
            self.request_export(id, &mut rng)?;
            self.queue.after(3 * TICK, Event::Start(id));
        }
        Ok(false)
    }

    /// Repairs from a peer's export, or else from the member's own disk.
    fn install(
        &mut self,
        id: u64,
        export: Option<(Snapshot, StateExport)>,
    ) -> Result<bool, Violation> {
        let (slot, settings) = (&self.slots[at(id)], self.settings_of(id));
        let fs = slot.fs.shared();
        let (snapshot, state) = export.unzip();
        let index = snapshot.as_ref().map(|snapshot| snapshot.metadata.index);
        if index
            .zip(state)
            .is_some_and(|(index, state)| !receive(&fs, index, state))
        {
            return Ok(false);
        }
        let progress = &mut self.repairs.entry(id).or_default().progress;
        let result = Member::repair_database(&fs, &settings, progress, snapshot);
        let source = index.map_or_else(
            || "its own disk".to_owned(),
            |index| format!("a peer at index {index}"),
        );
        self.trace.line(
            self.queue.now(),
            format_args!("{id} repairs its database from {source}: {result:?}"),
        );
        if slot.has_failed() {
            return Ok(false);
        }
        result.map_err(|error| failure(id, format_args!("failed to repair: {error}")))
    }

    fn request_export(&mut self, id: u64, rng: &mut Rng) -> Checked {
        let now = self.queue.now();
        let awake = self
            .slots
            .iter()
            .filter(|slot| slot.paused_until <= now)
            .map(|slot| slot.id);
        let donors: Vec<u64> = awake
            .filter(|peer| self.members_of(*peer).any(|(member, _)| member == id))
            .collect();
        if donors.is_empty() {
            return Ok(());
        }
        let donor = rng.pick(&donors);
        if self.wake(donor, self.slots[at(donor)].start)
            && let Some(running) = &self.slots[at(donor)].running
        {
            let exported = Exported::default();
            self.repairs.entry(id).or_default().request = Some((donor, Arc::clone(&exported)));
            // If the peer refuses, the next attempt asks again.
            let _refused = running
                .member
                .node()
                .export(Box::new(move |export| *exported.lock() = export.ok()));
        }
        self.settle(donor)
    }
}
