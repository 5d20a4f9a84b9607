//! A member that has found corruption replaces its database with a peer's, and may crash while it does.
use std::sync::Arc;

use parking_lot::Mutex;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_server::stepped::Member;
use varve_vfs::{CrashRule, Fault};

use super::{Event, REPAIRS, World, at, failure};
use crate::check::{Checked, Violation};
use crate::cluster::TICK;
use crate::cluster::carry::receive;
use crate::rng::Rng;

type Exported = Arc<Mutex<Option<(Snapshot, StateExport)>>>;

/// Attempts after which a repair that has changed nothing is abandoned.
const MAX_ATTEMPTS: u64 = 5;

#[derive(Default)]
pub(super) struct Repair {
    attempts: u64,
    /// The peer that was asked, and its response.
    request: Option<(u64, Exported)>,
    /// The database may have been moved away, so the member cannot start without a repair.
    is_interrupted: bool,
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
        if repair.attempts > MAX_ATTEMPTS && !repair.is_interrupted {
            self.repairs.remove(&id);
            return Ok(true);
        }
        let mut rng = Rng::new(crate::rng::draw(
            self.plan.seed,
            REPAIRS + id,
            self.queue.now(),
        ));
        let response = repair
            .request
            .as_ref()
            .and_then(|(donor, exported)| Some((*donor, exported.lock().take()?)));
        if let Some((donor, export)) = response {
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
            self.settle(donor)?;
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

    fn install(
        &mut self,
        id: u64,
        (snapshot, state): (Snapshot, StateExport),
    ) -> Result<bool, Violation> {
        let (slot, index) = (&self.slots[at(id)], snapshot.metadata.index);
        let fs = slot.fs.shared();
        if !receive(&fs, index, state) {
            return Ok(false);
        }
        let result = Member::repair_database(&fs, &self.settings_of(id), snapshot);
        self.trace.line(
            self.queue.now(),
            format_args!("{id} repairs its database at index {index}: {result:?}"),
        );
        if !slot.has_failed() {
            return result.map_err(|error| failure(id, format_args!("failed to repair: {error}")));
        }
        self.repairs.entry(id).or_default().is_interrupted = true;
        Ok(false)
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
