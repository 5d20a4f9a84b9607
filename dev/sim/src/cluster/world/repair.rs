//! Runs the server's recovery before each start, and carries its requests to the other members.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_server::stepped::{Member, Peers, Recovery};
use varve_vfs::{CrashRule, Fault};

use super::start::peer;
use super::{Event, REPAIRS, World, at, failure};
use crate::check::{Checked, Violation};
use crate::cluster::TICK;
use crate::cluster::slot::Slot;
use crate::rng::{Rng, draw};

type Exported = Arc<Mutex<Option<(Snapshot, StateExport)>>>;

/// What one round counts as, so that the server's limit for waiting is reached in ten.
const ROUND: Duration = Duration::from_secs(3);

/// A member that has stopped because of corrupt data.
#[derive(Default)]
pub(super) struct Repair {
    rounds: u32,
    /// A peer's export takes time, so each is requested a round ahead.
    exports: BTreeMap<u64, Exported>,
}

struct Reachable<'a> {
    slots: Vec<&'a Slot>,
    exports: BTreeMap<u64, Exported>,
}

impl Reachable<'_> {
    fn slot(&self, url: &str) -> Option<&Slot> {
        let has_url = |slot: &&Slot| peer(slot.id).peer_urls == [url];
        self.slots.iter().copied().find(has_url)
    }
}

impl Peers for Reachable<'_> {
    fn member(&self, url: &str) -> Option<&Member> {
        Some(&self.slot(url)?.running.as_ref()?.member)
    }

    fn export(&mut self, url: &str) -> Option<(Snapshot, StateExport)> {
        self.exports.get(&self.slot(url)?.id)?.lock().take()
    }
}

impl World<'_> {
    /// An export keeps its member's files open, so it must end with that process.
    pub(super) fn drop_exports_of(&mut self, id: u64) {
        for repair in self.repairs.values_mut() {
            repair.exports.remove(&id);
        }
    }

    /// Stops a member that has read corrupt data. One time in four, the next read returns the right bytes.
    pub(super) fn stop_for_repair(&mut self, id: u64, cause: &str) -> Checked {
        let is_transient = self.repair_rng(id).chance(250);
        self.slots[at(id)].spoiled = is_transient;
        self.stop(id);
        self.stats.met_bad_pages += 1;
        self.repairs.entry(id).or_default();
        self.queue.after(TICK, Event::Start(id));
        let slot = &self.slots[at(id)];
        match Member::record_corruption(&slot.fs.shared(), &self.settings_of(id), cause) {
            Err(error) if !slot.has_failed() => Err(failure(id, error)),
            _ => Ok(()),
        }
    }

    fn repair_rng(&self, id: u64) -> Rng {
        Rng::new(draw(self.plan.seed, REPAIRS + id, self.queue.now()))
    }

    /// One round of the recovery of `id`. Returns whether the member may start now.
    pub(super) fn recover(&mut self, id: u64) -> Result<bool, Violation> {
        let (now, mut rng) = (self.queue.now(), self.repair_rng(id));
        let rounds = self.repairs.get_mut(&id).map(|repair| {
            repair.rounds += 1;
            repair.rounds
        });
        if rounds == Some(1) && rng.chance(750) {
            return self.wait_for_peers(id);
        }
        if rounds.is_some() && self.healing.is_none() && rng.chance(400) {
            let rule = rng.pick(&CrashRule::ALL);
            self.arm(id, rng.between(1, 120), Fault::Crash, rule, TICK);
        }
        let exports = self
            .repairs
            .get_mut(&id)
            .map(|repair| std::mem::take(&mut repair.exports));
        let mut reachable = Reachable {
            slots: self
                .slots
                .iter()
                .filter(|slot| slot.paused_until <= now)
                .collect(),
            exports: exports.unwrap_or_default(),
        };
        let (fs, settings) = (self.slots[at(id)].fs.shared(), self.settings_of(id));
        let result = Member::recover(&fs, &settings, &mut reachable, ROUND * rounds.unwrap_or(0));
        drop(reachable);
        if rounds.is_some() {
            self.trace
                .line(now, format_args!("{id} recovers: {result:?}"));
            // Their disks were read, and may have failed.
            for peer in self.awake_peers() {
                self.settle(peer)?;
            }
        }
        if self.slots[at(id)].has_failed()
            && (result.is_err() || self.slots[at(id)].fs.is_crashed())
        {
            self.crash_again(id);
            return Ok(false);
        }
        match result {
            Ok(Recovery::Waiting) => return self.wait_for_peers(id),
            Ok(recovery) => self.stats.repairs += u64::from(recovery == Recovery::Repaired),
            // The server exits. The operator fixes the disk, and the files must be as they were.
            Err(error) if rounds.is_some() && error.advice().is_some() => {
                self.repairs.remove(&id);
                self.slots[at(id)].fs.repair();
                self.queue.after(TICK, Event::Start(id));
                return Ok(false);
            }
            Err(error) => return Err(failure(id, format_args!("failed to recover: {error}"))),
        }
        self.repairs.remove(&id);
        self.slots[at(id)].fs.repair();
        Ok(true)
    }

    fn awake_peers(&mut self) -> Vec<u64> {
        let now = self.queue.now();
        let awake = self.slots.iter().filter(|slot| slot.paused_until <= now);
        let starts: Vec<_> = awake.map(|slot| (slot.id, slot.start)).collect();
        let running = starts
            .into_iter()
            .filter(|(id, start)| self.wake(*id, *start));
        running.map(|(id, _)| id).collect()
    }

    fn wait_for_peers(&mut self, id: u64) -> Result<bool, Violation> {
        for donor in self.awake_peers() {
            if let Some(running) = &self.slots[at(donor)].running {
                let exported = Exported::default();
                let repair = self.repairs.entry(id).or_default();
                repair.exports.insert(donor, Arc::clone(&exported));
                let done = Box::new(move |export: Result<_, _>| *exported.lock() = export.ok());
                // If the peer refuses, the next round asks again.
                let _refused = running.member.node().export(done);
            }
            self.settle(donor)?;
        }
        self.queue.after(3 * TICK, Event::Start(id));
        Ok(false)
    }
}
