//! Processes start, exit and are started again, as by a supervisor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use varve_server::StartError;
use varve_server::advanced::CompatVersion;
use varve_server::stepped::{Exit, Numbers, Process, Simulation};
use varve_vfs::{CrashRule, Fault};

use super::{FAILOVERS, IMAGES, PHASES, REPAIRS, Turn, World, failure};
use crate::check::{Checked, Property, Violation};
use crate::cluster::carry::Port;
use crate::cluster::slot::{Misread, Running, Standing};
use crate::cluster::witness::{Objection, Witness};
use crate::cluster::{EPOCH_MS, SLOTS, TICK};
use crate::rng::{Rng, draw};

/// What a member says that knows of its own removal.
const REMOVED: &str = "permanently removed";
/// What a member says whose cluster is of a newer release.
const TOO_OLD: &str = "runs as etcd";
/// The pause between two rounds of a start that waits for its peers.
const ROUND: u64 = 3 * TICK;
/// Such a start counts its time this much faster, which keeps a run short.
const HASTE: u32 = 10;
/// What a member says that `--join` could not add, and for how long it must have tried.
const NOT_JOINED: &str = "failed to join the cluster";
const JOIN_WAIT: u64 = 600_000 / HASTE as u64;
/// The supervisor's pause after an exit.
const RESTART: u64 = 15 * TICK;

impl World<'_> {
    pub(super) fn start_after(&mut self, id: u64, delay: u64) {
        self.schedule(id, delay, Turn::Start);
    }

    /// Creates a process with the machine's flags unless there is one, and runs one round of its start.
    pub(super) fn start(&mut self, id: u64) -> Checked {
        let slot = self.slot(id);
        if matches!(slot.standing, Standing::Empty | Standing::Gone)
            || slot
                .running
                .as_ref()
                .is_some_and(|running| running.process.member().is_some())
        {
            return Ok(());
        }
        let mut running = match self.slot_mut(id).running.take() {
            Some(running) => running,
            None => self.create(id)?,
        };
        // Rounds that were scheduled earlier are void.
        self.slot_mut(id).start += 1;
        let mut rng = Rng::new(draw(self.plan.seed, REPAIRS + id, self.now()));
        if self.slot(id).misread.is_some() && self.healing.is_none() && rng.chance(400) {
            self.arm(
                id,
                rng.between(1, 120),
                Fault::Crash,
                rng.pick(&CrashRule::ALL),
                TICK,
            );
        }
        let (fs, waited) = (
            self.slot(id).fs.shared(),
            Duration::from_millis(self.now() - running.began),
        );
        let result = self.with_peers(id, |peers| {
            running.process.start(&fs, peers, waited * HASTE)
        })?;
        let (listed_id, own_id) = (
            running.listed_id,
            running.process.member().map(|member| member.ids().1),
        );
        running.clock = self.now();
        if let Some(damage) = running.process.damage()
            && !self.slot(id).may_be_unreadable()
            && !self.slot(id).has_latent_damage
        {
            let what = format_args!("could not open its intact files: {damage}");
            return Err(failure(id, what));
        }
        self.slot_mut(id).running = Some(running);
        self.check_witness(id)
            .map_err(|violation| self.blame_repeated_force(id, violation))?;
        match (result, own_id) {
            _ if self.slot(id).fs.is_crashed() => self.fail_disk(id),
            (Ok(()), None) => self.start_after(id, ROUND),
            (Ok(()), Some(own_id)) => {
                self.stats.rejoins += u64::from(listed_id.is_some_and(|old| old != own_id));
                self.log(format_args!("{id} runs as {own_id:x}"));
                self.begin(id)?;
            }
            (Err(_), _) if self.slot(id).has_failed() => self.fail_disk(id),
            (Err(error), _) => {
                let is_evicted = listed_id.is_some()
                    && self.listed_id(id).is_some_and(|now| Some(now) != listed_id);
                if is_evicted && matches!(error, StartError::DataDir { .. }) {
                    let what = format!("{id} had itself replaced, and then failed: {error}");
                    return Err(Violation::new(Property::Recovery, what));
                }
                self.exit_with(id, &error.to_string())?;
            }
        }
        Ok(())
    }

    pub(super) fn create(&mut self, id: u64) -> Result<Box<Running>, Violation> {
        if self.slot(id).standing == Standing::Joining {
            self.prepare_joiner(id)?;
        }
        self.stats.starts += 1;
        self.log(format_args!("{id} starts"));
        let (settings, slot) = (&self.plan.settings, self.slot(id));
        let (port, objection, skew) = (Port::default(), Objection::default(), Arc::default());
        let outbox = Arc::clone(&port.0);
        // Request IDs and election timeouts follow from it, so it must differ for each process.
        let started_ms = EPOCH_MS
            + self.now()
            + self.stats.starts * 50
            + draw(self.plan.seed, PHASES + id, slot.start) % 50;
        let numbers = Numbers {
            compat: slot.release,
            engine: slot.engine,
            ..settings.numbers
        };
        let process = Process::new(&slot.flags, numbers, started_ms, Arc::new(port));
        let (ledger, bug) = (
            Arc::clone(&self.histories[slot.history].ledger),
            self.plan.bug,
        );
        let (objected, now) = (Arc::clone(&objection), Arc::clone(&self.clock));
        let simulation = Simulation {
            // The limit differs between members and between starts.
            max_learners: 1 + usize::from(started_ms.is_multiple_of(3)),
            leader_priority: settings.priority_of(id),
            serve_as_learner: settings.learners_serve,
            strict_reconfig_check: settings.is_strict,
            seeded: self.seeded,
            wrap: Box::new(move |inner, store, v2| {
                let witness = Witness {
                    id,
                    inner,
                    store: store.clone(),
                    v2: Arc::clone(v2),
                    v2_is_known: false,
                    ledger: Arc::clone(&ledger),
                    objection: Arc::clone(&objected),
                    now: Arc::clone(&now),
                    bug,
                };
                witness.check_database(witness.inner.durable_index(), "on its disk");
                Box::new(witness)
            }),
            archive: self.archive_settings(&skew),
        };
        Ok(Box::new(Running {
            process: process
                .map_err(|error| failure(id, error))?
                .simulate(simulation),
            outbox,
            objection,
            began: self.now(),
            listed_id: self.listed_id(id),
            clock: 0,
            skew,
            called: [false; 4],
            status: None,
            led: None,
            remotes: BTreeMap::new(),
            deschedule: None,
            stopping: None,
            down: None,
            store_failed: None,
        }))
    }

    /// Sets a member going that has just completed its start.
    fn begin(&mut self, id: u64) -> Checked {
        let slot = self.slot_mut(id);
        (slot.standing, slot.has_misread_at_start) = (Standing::Taken, false);
        if slot.misread.take().is_some() {
            slot.fs.repair();
        }
        self.note_timeline(id);
        self.note_forgery(id);
        self.check_forced_revision(id)?;
        let (settings, start) = (&self.plan.settings, self.slot(id).start);
        for (turn, interval) in [
            (Turn::Tick, TICK),
            (Turn::Commit, settings.commit_interval),
            (Turn::Background, settings.background_interval),
        ] {
            let phase = draw(self.plan.seed, PHASES + (interval << 8) + id, start) % interval;
            self.schedule(id, 1 + phase, turn);
        }
        self.settle(id)
    }

    /// Takes the process off its machine, and cancels any restart.
    fn detach(&mut self, id: u64) -> Option<Box<Running>> {
        for session in self.watches.iter_mut().filter(|watch| watch.slot == id) {
            session.leave();
        }
        self.abandon_requests(|pending| pending.slot == id);
        self.transfers.retain(|(_, from, _), _| *from != id);
        // Most peers notice soon that it is gone.
        if let Some((_, own)) = self
            .slot(id)
            .running
            .as_ref()
            .and_then(|running| Some(running.process.member()?.ids()))
        {
            for peer in (1..=SLOTS).filter(|peer| *peer != id) {
                let roll = draw(
                    self.plan.seed,
                    FAILOVERS + id * SLOTS + peer,
                    self.slot(id).start,
                ) % 100;
                if roll < 70 && self.member(peer).is_some() {
                    self.schedule(peer, 1 + roll, Turn::Down(own));
                }
            }
        }
        let slot = self.slot_mut(id);
        (slot.start, slot.paused_until) = (slot.start + 1, 0);
        slot.running.take()
    }

    /// Ends the process at once and for good. The operator also removes `--force-new-cluster`.
    pub(super) fn stop(&mut self, id: u64) {
        let was_starting = self
            .detach(id)
            .is_some_and(|running| running.process.member().is_none());
        let slot = self.slot_mut(id);
        slot.flags.force_new_cluster = false;
        slot.has_misread_at_start |= was_starting && slot.misread.is_some();
        if slot.misread.take().is_some() {
            // It was the cable. What the member wrote since must not come from what it misread.
            slot.fs.repair();
        }
    }

    /// A process ends without warning; the machine goes on.
    pub(super) fn kill(&mut self, id: u64, down: u64) {
        if self.slot(id).running.is_some() {
            self.stats.kills += 1;
            self.stop(id);
            self.start_after(id, down);
        }
    }

    /// A process is told to end, and is started again after `down`.
    pub(super) fn shut_down(&mut self, id: u64, down: Option<u64>) -> Checked {
        self.slot_mut(id).paused_until = 0;
        self.resume(id);
        self.wake(id);
        let leaving = self
            .member(id)
            .map(varve_server::stepped::Member::leave_leadership);
        let Some(running) = self.running_mut(id) else {
            return Ok(());
        };
        (running.down, running.stopping) = (Some(down.unwrap_or(u64::MAX)), leaving);
        if running.stopping.is_none() {
            self.schedule(id, 0, Turn::Exit);
        }
        self.stats.stops += 1;
        self.settle(id)
    }

    /// The machine loses power.
    pub(super) fn crash(&mut self, id: u64, rule: CrashRule, down: u64) {
        if let Some(member) = self.member(id) {
            let published = member.node().published();
            self.stats.crashes_ahead_of_wal +=
                u64::from(published.status().applied > published.durable().get());
        }
        if self.slot(id).running.is_some() {
            self.lose_power(id, rule);
            self.start_after(id, down);
        }
    }

    pub(super) fn lose_power(&mut self, id: u64, rule: CrashRule) {
        self.stop(id);
        let seed = draw(self.plan.seed, IMAGES + id, self.slot(id).start);
        let slot = self.slot_mut(id);
        (slot.fs, slot.armed, slot.full) = (slot.fs.crash_image(rule, seed), None, false);
        self.stats.crashes += 1;
        self.log(format_args!("{id} loses power ({rule:?})"));
    }

    /// Reboots the machine, because the page cache still has the data that a failed sync lost.
    pub(super) fn fail_disk(&mut self, id: u64) {
        let (rule, down) = self
            .slot(id)
            .armed
            .map_or((CrashRule::LoseUnsynced, TICK), |armed| {
                (armed.rule, armed.down)
            });
        self.stats.disk_failures += 1;
        self.lose_power(id, rule);
        self.start_after(id, down);
    }

    /// A process that has ended by itself, or was told to, closes its files.
    pub(super) fn exit(&mut self, id: u64) -> Checked {
        self.check_outvoted(id)?;
        self.flush_archiver(id);
        let Some(running) = self.detach(id) else {
            return Ok(());
        };
        let (has_ended, down) = (running.process.has_ended(), running.down);
        let has_applied_removal = running.process.member().is_some_and(|member| {
            let own = member.ids().1;
            member.cluster().members().all(|peer| peer.id != own)
        });
        let exit = self.with_peers(id, |peers| running.process.exit(peers))?;
        self.log(format_args!("{id} exits: {exit:?}"));
        match exit {
            _ if self.slot(id).has_failed() => self.fail_disk(id),
            Some(Exit::Restart(_)) if down.is_none() && self.slot(id).may_be_unreadable() => {
                self.stats.restarts += 1;
                let slot = self.slot_mut(id);
                if slot
                    .misread
                    .take_if(|misread| *misread == Misread::UntilRestart)
                    .is_some()
                {
                    slot.fs.repair();
                }
                self.start_after(id, 1);
            }
            // If the leader removed itself, no other member is known to have applied that yet.
            Some(Exit::Failed(_))
                if has_applied_removal
                    && down.is_none()
                    && self.reign(id).is_none()
                    && self.slot(id).misread == Some(Misread::UntilRestart) =>
            {
                self.stop(id);
                self.start_after(id, ROUND);
            }
            Some(Exit::Restart(error) | Exit::Failed(error))
                if has_ended && down.is_none() || !self.slot(id).may_be_unreadable() =>
            {
                self.exit_with(id, &error.to_string())?;
            }
            Some(Exit::Removed) => self.exit_with(id, REMOVED)?,
            _ => {
                self.stop(id);
                if let Some(down) = down.filter(|down| *down < u64::MAX) {
                    self.start_after(id, down);
                }
            }
        }
        Ok(())
    }

    /// Checks that the process had a reason to exit with this error, and does what the operator would.
    fn exit_with(&mut self, id: u64, error: &str) -> Checked {
        self.stats.exits += 1;
        self.log(format_args!("{id} fails: {error}"));
        let slot = self.slot(id);
        let has_waited = |running: &Running| self.now() >= running.began + JOIN_WAIT;
        let is_excused = slot.is_touched
            || error.contains(NOT_JOINED) && slot.running.as_deref().is_some_and(has_waited)
            || slot.standing == Standing::Joining
            || slot.misread == Some(Misread::UntilRepair)
            // A removed member reports the error of its last commit, and does not restart itself.
            || slot.misread.is_some() && self.reign(id).is_some() && self.listed_id(id).is_none();
        // The cluster was upgraded while the member joined, or the operator acted on a downgrade that had already ended.
        let may_be_too_old = id > self.plan.settings.members || slot.was_exchanged_early;
        self.stop(id);
        if error.contains(REMOVED)
            && self
                .plan
                .has(|action| matches!(action, crate::cluster::Action::Leave { .. }))
        {
            self.slot_mut(id).standing = Standing::Gone;
            self.stats.removals += 1;
            return Ok(());
        }
        if error.contains(TOO_OLD) && may_be_too_old {
            self.slot_mut(id).release = CompatVersion::V36;
        } else if !is_excused {
            return Err(failure(
                id,
                format_args!("exited with intact files: {error}"),
            ));
        }
        let pause = if self.slot(id).is_touched {
            RESTART
        } else {
            ROUND
        };
        self.start_after(id, pause);
        Ok(())
    }
}
