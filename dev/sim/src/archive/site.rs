//! One cluster: its machines, and a network that delivers within a tick or not at all.
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use varve_archive::{Archiver, Clock, Policy, Repository};
use varve_raftnode::Role;
use varve_raftnode::membership::cluster_id;
use varve_server::stepped::{Member, Numbers, Seeded, Settings};
use varve_server::{Identity, InitialCluster};
use varve_vfs::{CrashRule, SimFs};

use super::ledger::{Observed, SharedLedger};
use crate::check::{Checked, Property, Violation};
use crate::cluster::carry::{Outbox, Packet, Port, receive};
use crate::cluster::{EPOCH_MS, TICK};

/// A process's clock. It starts out correct.
#[derive(Debug)]
pub(super) struct VirtualClock {
    now_ms: AtomicU64,
    pub(super) offset_ms: AtomicI64,
}

impl Clock for VirtualClock {
    fn wall_ms(&self) -> u64 {
        self.monotonic_ms()
            .saturating_add_signed(self.offset_ms.load(Ordering::Relaxed))
    }

    fn monotonic_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }
}

pub(super) struct Process {
    pub(super) member: Member,
    pub(super) archiver: Archiver,
    pub(super) clock: Arc<VirtualClock>,
    pub(super) cluster_id: u64,
    id: u64,
    outbox: Outbox,
}

#[derive(Default)]
pub(super) struct Machine {
    /// `None` while the member waits to be restored.
    pub(super) disk: Option<SimFs>,
    pub(super) process: Option<Process>,
    pub(super) down_until_ms: u64,
    pub(super) partitioned_until_ms: u64,
}

pub(super) struct Site {
    pub(super) machines: Vec<Machine>,
    pub(super) ledger: SharedLedger,
}

pub(super) fn failure(error: impl std::fmt::Display) -> Violation {
    Violation::new(Property::NoFailure, error.to_string())
}

/// All clusters of one size have the same names, addresses and IDs.
fn initial_cluster(size: usize) -> InitialCluster {
    let members: Vec<_> = (0..size)
        .map(|at| format!("m{at}=http://10.0.0.{at}:2380"))
        .collect();
    InitialCluster::parse(&members.join(",")).expect("valid URLs")
}

pub(super) fn identity(size: usize, at: usize) -> Identity {
    Identity::new(&format!("m{at}"), &initial_cluster(size), "").expect("a member of the cluster")
}

pub(super) fn settings(size: usize, at: usize, numbers: Numbers, nonce: u64) -> Settings {
    let initial = initial_cluster(size).members("").expect("distinct members");
    let own = initial
        .iter()
        .find(|member| member.name == format!("m{at}"));
    Settings {
        id: own.map_or(0, |member| member.id),
        cluster_id: cluster_id(initial.iter().map(|member| member.id)),
        initial,
        numbers,
        // Seeds the request IDs, which are random on an archiving member.
        started_unix_ms: EPOCH_MS + (nonce >> 26),
        seeded: Seeded::default(),
    }
}

impl Site {
    pub(super) fn new(disks: impl IntoIterator<Item = Option<SimFs>>) -> Self {
        Self {
            machines: disks
                .into_iter()
                .map(|disk| Machine {
                    disk,
                    ..Machine::default()
                })
                .collect(),
            ledger: SharedLedger::default(),
        }
    }

    /// A stopped cluster on simultaneous snapshots of all disks.
    pub(super) fn copy(&self) -> Self {
        let copy = Self::new(
            self.machines
                .iter()
                .map(|machine| Some(machine.disk.as_ref()?.crash_image(CrashRule::KeepAll, 0))),
        );
        copy.ledger.lock().clone_from(&self.ledger.lock());
        copy
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.machines
            .iter()
            .filter_map(|machine| machine.process.as_ref())
    }

    /// Starts a member that is due, and returns its timeline.
    pub(super) fn start(
        &mut self,
        at: usize,
        numbers: Numbers,
        archive: &(Repository, Policy),
        now_ms: u64,
        nonce: u64,
    ) -> Result<Option<String>, Violation> {
        let size = self.machines.len();
        let machine = &mut self.machines[at];
        let Some(disk) = machine
            .disk
            .as_ref()
            .filter(|_| machine.process.is_none() && now_ms >= machine.down_until_ms)
        else {
            return Ok(None);
        };
        let settings = settings(size, at, numbers, nonce);
        let (outbox, ledger) = (Outbox::default(), Arc::clone(&self.ledger));
        let port = Arc::new(Port {
            start: 0,
            outbox: Arc::clone(&outbox),
        });
        let clock = Arc::new(VirtualClock {
            now_ms: now_ms.into(),
            offset_ms: 0.into(),
        });
        let (member, archiver) = Member::open_archived(
            &disk.shared(),
            &settings,
            port,
            archive.clone(),
            clock.clone(),
            nonce,
            |inner, store, v2| {
                Box::new(Observed {
                    inner,
                    store: store.clone(),
                    v2: Arc::clone(v2),
                    ledger,
                })
            },
        )
        .map_err(failure)?;
        let timeline = archiver.timeline().to_owned();
        machine.process = Some(Process {
            cluster_id: member.cluster().cluster_id,
            id: settings.id,
            member,
            archiver,
            clock,
            outbox,
        });
        Ok(Some(timeline))
    }

    /// Advances the clocks to `now_ms` and runs the members until they are idle.
    pub(super) fn tick(&mut self, now_ms: u64) -> Checked {
        self.ledger.lock().now_ms = now_ms;
        for Process { member, clock, .. } in self
            .machines
            .iter_mut()
            .filter_map(|machine| machine.process.as_mut())
        {
            clock.now_ms.store(now_ms, Ordering::Relaxed);
            member.advance(TICK);
            member.publish();
            member.background().map_err(failure)?;
        }
        while (0..self.machines.len())
            .filter(|at| self.run(*at, now_ms))
            .count()
            > 0
        {}
        if let Some(index) = self.ledger.lock().divergence {
            return Err(Violation::new(
                Property::StateMachineSafety,
                format!("members of one cluster differ at index {index}"),
            ));
        }
        self.processes()
            .find_map(|process| process.member.told().failure)
            .map_or(Ok(()), |error| Err(failure(error)))
    }

    /// Returns whether the member had work.
    fn run(&mut self, at: usize, now_ms: u64) -> bool {
        let Some(process) = &mut self.machines[at].process else {
            return false;
        };
        let mut had_work = false;
        for role in Role::ALL {
            if process.member.has_work(role) {
                process.member.step(role);
                had_work = true;
            }
        }
        let packets = std::mem::take(&mut *process.outbox.lock());
        for packet in packets {
            self.deliver(&self.machines[at], packet, now_ms);
        }
        had_work
    }

    /// Like the peer transport, drops messages from another cluster ID.
    fn deliver(&self, from: &Machine, Packet { message, state, .. }: Packet, now_ms: u64) {
        let Some(sender) = &from.process else { return };
        let receiver = self
            .machines
            .iter()
            .filter(|to| now_ms >= to.partitioned_until_ms.max(from.partitioned_until_ms))
            .find_map(|to| {
                let process = to.process.as_ref().filter(|process| {
                    (process.id, process.cluster_id) == (message.to, sender.cluster_id)
                });
                process.zip(to.disk.as_ref())
            });
        if let Some(state) = state {
            let index = message
                .snapshot
                .as_ref()
                .map_or(0, |snapshot| snapshot.metadata.index);
            let is_received =
                receiver.is_some_and(|(_, disk)| receive(&disk.shared(), index, state));
            sender
                .member
                .node()
                .report_snapshot(message.to, is_received);
        }
        if let Some((process, _)) = receiver {
            let _lost_if_full = process.member.node().receive(message);
        }
    }
}
