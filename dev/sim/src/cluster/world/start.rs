//! Members begin, end, and begin again.

use std::sync::Arc;

use varve_mvcc::schema;
use varve_raftnode::membership::{Member as Peer, cluster_id};
use varve_server::CompatVersion;
use varve_server::stepped::{Member, Numbers, Settings};
use varve_vfs::CrashRule;

use super::{Event, IMAGES, LEASE_INTERVAL, PHASES, World, at, failure};
use crate::check::{Checked, Violation};
use crate::cluster::carry::{Outbox, Port};
use crate::cluster::slot::{Running, Standing};
use crate::cluster::witness::Witness;
use crate::cluster::{EPOCH_MS, TICK};
use crate::rng::draw;

/// What a member says that knows of its own removal.
const REMOVED: &str = "permanently removed";
/// What a member says whose cluster is of a newer release.
const TOO_OLD: &str = "runs as etcd";

/// A member as the cluster knows it.
pub(super) fn peer(id: u64) -> Peer {
    Peer {
        id,
        peer_urls: vec![format!("http://10.0.0.{id}:2380")],
        name: format!("m{id}"),
        ..Peer::default()
    }
}

impl World<'_> {
    /// A member begins with what its disk has, if it does not run.
    pub(super) fn start(&mut self, id: u64) -> Checked {
        let slot = &self.slots[at(id)];
        if slot.standing != Standing::Taken || slot.running.is_some() {
            return Ok(());
        }
        if !self.recover(id)? {
            return Ok(());
        }
        let slot = &mut self.slots[at(id)];
        slot.start += 1;
        let fs = slot.fs.clone();
        let (settings, opened) = (self.settings_of(id), self.open(id));
        if opened.is_ok() {
            // A journal that stays is verified at the next start.
            let _stays = Member::finish_recovery(&fs.shared(), &settings);
        }
        let slot = &mut self.slots[at(id)];
        slot.started_ms.push(settings.started_unix_ms);
        match opened {
            // The disk failed while the member started.
            _ if fs.is_crashed() => self.crash_again(id),
            Ok(running) => {
                slot.running = Some(Box::new(running));
                self.begin(id)?;
            }
            Err(_) if slot.has_failed() => self.crash_again(id),
            Err(error) if error.contains(REMOVED) => {
                slot.standing = Standing::Gone;
                let now = self.queue.now();
                self.trace
                    .line(now, format_args!("{id} detected its removal"));
            }
            // As in the first start, but a repair has installed the newer cluster version.
            Err(error)
                if error.contains(TOO_OLD)
                    && id > self.plan.settings.members
                    && slot.start == 2 =>
            {
                slot.release = Some(CompatVersion::V36);
                self.queue.after(TICK, Event::Start(id));
            }
            Err(error) => return Err(failure(id, format_args!("failed to start: {error}"))),
        }
        Ok(())
    }

    pub(super) fn settings_of(&self, id: u64) -> Settings {
        let members = self.plan.settings.members;
        let initial: Vec<Peer> = (1..=members).map(peer).collect();
        let now = self.queue.now();
        let slot = &self.slots[at(id)];
        // Starts are told apart by it, and so are elections' timeouts.
        let mut started_unix_ms =
            EPOCH_MS + now + draw(self.plan.seed, PHASES + id, slot.start) % 1000;
        while slot.started_ms.contains(&started_unix_ms) {
            started_unix_ms += 1;
        }
        Settings {
            id,
            cluster_id: cluster_id(1..=members),
            initial: if id <= members { initial } else { Vec::new() },
            numbers: Numbers {
                compat: self.release_of(id),
                engine: self.plan.settings.engine_of(id),
                ..self.plan.settings.numbers
            },
            started_unix_ms,
            seeded: self.seeded,
        }
    }

    fn open(&self, id: u64) -> Result<Running, String> {
        let (now, slot, settings) = (self.queue.now(), &self.slots[at(id)], self.settings_of(id));
        let outbox = Outbox::default();
        let port = Port {
            start: slot.start,
            outbox: Arc::clone(&outbox),
        };
        let ledger = Arc::clone(&self.ledger);
        let member = Member::open(
            &slot.fs.shared(),
            &settings,
            Arc::new(port),
            |inner, store, v2| {
                Box::new(Witness {
                    id,
                    inner,
                    store: store.clone(),
                    v2: Arc::clone(v2),
                    v2_is_known: false,
                    ledger,
                    bug: self.plan.bug,
                })
            },
        )
        .map_err(|error| error.to_string())?;
        // The limit differs between members and between starts.
        member.set_max_learners(1 + usize::from(settings.started_unix_ms.is_multiple_of(3)));
        member
            .node()
            .set_leader_priority(self.plan.settings.priority_of(id));
        member
            .node()
            .set_serve_as_learner(self.plan.settings.learners_serve);
        Ok(Running {
            status: member.node().status(),
            member,
            outbox,
            clock: now,
            called: [false; 4],
            led: None,
        })
    }

    /// A member that was just opened.
    fn begin(&mut self, id: u64) -> Checked {
        let now = self.queue.now();
        let slot = &self.slots[at(id)];
        let (start, seed) = (slot.start, self.plan.seed);
        let Some(running) = &slot.running else {
            return Ok(());
        };
        let store = running.member.store();
        let index = consistent_index(&running.member).map_err(|e| failure(id, e))?;
        self.trace.line(
            now,
            format_args!(
                "{id} starts: database at index {index}, revision {}; {:?}",
                store.revision(),
                running.status
            ),
        );
        self.ledger
            .lock()
            .contains(id, index, store, "on its disk")?;
        self.stats.starts += 1;
        let settings = &self.plan.settings;
        let phase = |purpose: u64, interval: u64| {
            1 + draw(seed, PHASES + (purpose << 8) + id, start) % interval
        };
        for (event, interval) in [
            (Event::Tick(id, start), TICK),
            (Event::Commit(id, start), settings.commit_interval),
            (Event::Background(id, start), settings.background_interval),
            (Event::Leases(id, start), LEASE_INTERVAL),
        ] {
            self.queue.after(phase(interval, interval), event);
        }
        self.settle(id)
    }

    /// The process is no more: by its own end, by force, or with its machine.
    pub(super) fn stop(&mut self, id: u64) {
        let slot = &mut self.slots[at(id)];
        let start = slot.start;
        slot.paused_until = 0;
        for session in self.watches.iter_mut().filter(|w| w.slot == id) {
            session.leave();
        }
        self.lose_clients(id);
        self.transfers
            .retain(|(_, from, of), _| (*from, *of) != (id, start));
        self.drop_exports_of(id);
        self.announce_down(id);
        // Last: it holds the locks of the files.
        let slot = &mut self.slots[at(id)];
        slot.running = None;
        slot.store_failed = None;
        if std::mem::take(&mut slot.spoiled) {
            // It was the cable. What the member wrote since must not come from what it misread.
            slot.fs.repair();
        }
    }

    /// A process ends without warning; the machine goes on.
    pub(super) fn kill(&mut self, id: u64, down: u64) {
        if self.slots[at(id)].running.is_some() {
            self.stats.kills += 1;
            self.stop(id);
            self.queue.after(down, Event::Start(id));
        }
    }

    /// A process is told to end.
    pub(super) fn shut_down(&mut self, id: u64, down: u64) -> Checked {
        let slot = &mut self.slots[at(id)];
        let start = slot.start;
        if !self.wake(id, start) {
            return Ok(());
        }
        self.lose_clients(id);
        for session in self.watches.iter_mut().filter(|w| w.slot == id) {
            session.leave();
        }
        let slot = &mut self.slots[at(id)];
        let Some(running) = slot.running.take() else {
            return Ok(());
        };
        let closed = running.member.close();
        let (failed, crashed) = (slot.has_failed(), slot.fs.is_crashed());
        let spoiled = slot.spoiled;
        self.stop(id);
        self.stats.stops += 1;
        match closed {
            // What a failed sync has lost is still read until the machine starts anew.
            _ if crashed || failed => self.crash_again(id),
            Err(error) if !spoiled => {
                return Err(failure(id, format_args!("closing: {error}")));
            }
            _ => self.queue.after(down, Event::Start(id)),
        }
        Ok(())
    }

    /// The machine loses power.
    pub(super) fn crash(&mut self, id: u64, rule: CrashRule, down: u64) {
        if let Some(running) = &self.slots[at(id)].running {
            let published = running.member.node().published();
            self.stats.crashes_ahead_of_wal +=
                u64::from(published.status().applied > published.durable().get());
            self.stop(id);
            self.lose_power(id, rule, down);
        }
    }

    fn lose_power(&mut self, id: u64, rule: CrashRule, down: u64) {
        let slot = &mut self.slots[at(id)];
        let seed = draw(self.plan.seed, IMAGES + id, slot.start);
        slot.fs = slot.fs.crash_image(rule, seed);
        slot.armed = None;
        slot.full = false;
        self.stats.crashes += 1;
        let now = self.queue.now();
        self.trace
            .line(now, format_args!("{id} loses power ({rule:?})"));
        self.queue.after(down, Event::Start(id));
    }

    /// The disk failed while nobody ran yet.
    pub(super) fn crash_again(&mut self, id: u64) {
        let armed = self.slots[at(id)].armed;
        let (rule, down) = armed.map_or((CrashRule::LoseUnsynced, TICK), |a| (a.rule, a.down));
        self.stats.disk_failures += 1;
        self.lose_power(id, rule, down);
    }

    /// A process that runs no more, or whose disk does not.
    pub(super) fn ended(&mut self, id: u64) -> Checked {
        let slot = &self.slots[at(id)];
        let told = slot
            .running
            .as_ref()
            .map(|running| running.member.told())
            .unwrap_or_default();
        let now = self.queue.now();
        let (failed, spoiled) = (slot.has_failed(), slot.spoiled);
        let armed = slot.armed;
        self.trace.line(
            now,
            format_args!("{id} stops: {told:?}, disk failed: {failed}"),
        );
        if failed {
            let (rule, down) = armed.map_or((CrashRule::LoseUnsynced, TICK), |a| (a.rule, a.down));
            self.stop(id);
            self.stats.disk_failures += 1;
            self.lose_power(id, rule, down);
            return Ok(());
        }
        match told.failure {
            None if told.removed => {
                self.stop(id);
                self.slots[at(id)].standing = Standing::Gone;
                self.stats.removals += 1;
                Ok(())
            }
            Some(cause) if spoiled => self.stop_for_repair(id, &cause),
            // The cluster was raised while the server was on its way into it, or the operator acted on a downgrade that
            // had already ended. The operator then starts a newer server.
            Some(why)
                if why.contains(TOO_OLD)
                    && (id > self.plan.settings.members && self.slots[at(id)].start == 1
                        || self.slots[at(id)].exchanged_while_behind
                            == Some(CompatVersion::V36)) =>
            {
                self.stop(id);
                self.slots[at(id)].release = Some(CompatVersion::V36);
                self.queue.after(TICK, Event::Start(id));
                Ok(())
            }
            why => Err(failure(
                id,
                why.unwrap_or_else(|| "stopped without reporting an error".to_owned()),
            )),
        }
    }

    /// Takes a member out of the game.
    pub(super) fn switch_off(&mut self, id: u64) {
        self.stop(id);
        self.slots[at(id)].standing = Standing::Gone;
    }
}

/// What the database of a member says that it contains.
fn consistent_index(member: &Member) -> Result<u64, Violation> {
    let view = member.store().backend().view();
    let index = schema::consistent_index(&view)
        .map_err(|e| Violation::new(crate::check::Property::NoFailure, e.to_string()))?;
    Ok(index.unwrap_or_default())
}
