//! A machine: its address, its disk, the process on it, and what the checks know about them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use varve_raftnode::Status;
use varve_server::EngineKind;
use varve_server::advanced::CompatVersion;
use varve_server::stepped::{Call, Flags, Member, Process};
use varve_vfs::{CrashRule, SimFs};

use super::carry::Outbox;
use super::settings::Settings;
use super::witness::Objection;

pub(super) const SNAP_DIR: &str = "/data/member/snap";

pub(super) fn url(id: u64) -> String {
    format!("http://10.0.0.{id}:2380")
}

pub(super) fn initial_cluster(slots: impl IntoIterator<Item = u64>) -> String {
    let members = slots.into_iter().map(|id| format!("m{id}={}", url(id)));
    members.collect::<Vec<_>>().join(",")
}

/// What will happen to a disk, and to the member on it when it does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Armed {
    /// The number of the operation.
    pub(super) op: u64,
    pub(super) rule: CrashRule,
    pub(super) down: u64,
}

/// Where a slot stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has never had a member.
    #[default]
    Empty,
    /// Its member was added, and has not run yet.
    Joining,
    /// It has a member, running or not.
    Taken,
    /// Its member was removed.
    Gone,
}

/// Bytes of the database that read wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misread {
    UntilRestart,
    UntilRepair,
}

/// A process. It has a member once its start is complete.
pub(super) struct Running {
    pub(super) process: Process,
    pub(super) outbox: Outbox,
    pub(super) objection: Objection,
    /// When it began.
    pub(super) began: u64,
    /// The ID that the cluster listed at its address then.
    pub(super) listed_id: Option<u64>,
    /// The time that its member's clock shows.
    pub(super) clock: u64,
    /// By how many milliseconds its archiver's wall clock is wrong.
    pub(super) skew: Arc<AtomicI64>,
    /// Roles that have been called to work, in the order of [`Role::ALL`](varve_raftnode::Role::ALL).
    pub(super) called: [bool; 4],
    /// Its last Raft status.
    pub(super) status: Option<Status>,
    /// When it last knew a leader.
    pub(super) led: Option<u64>,
    /// The slots that its messages came from, for members that it does not list yet.
    pub(super) remotes: BTreeMap<u64, u64>,
    /// For how long its Raft thread will be descheduled after the next send.
    pub(super) deschedule: Option<u64>,
    /// Its leadership transfer, after it was told to stop.
    pub(super) stopping: Option<Call>,
    /// When it is started again after that stop.
    pub(super) down: Option<u64>,
    /// When a tick first found its store failed.
    pub(super) store_failed: Option<u64>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent faults")]
pub(super) struct Slot {
    pub(super) id: u64,
    pub(super) fs: SimFs,
    pub(super) flags: Flags,
    pub(super) engine: EngineKind,
    pub(super) release: CompatVersion,
    pub(super) standing: Standing,
    /// The history that the operator means this machine to serve.
    pub(super) history: usize,
    /// The revision that its member served when the cluster was last healthy.
    pub(super) served: i64,
    /// Whether it was switched to the older release while its view of the cluster was out of date.
    pub(super) was_exchanged_early: bool,
    /// Increases with each start and stop, so that the events of a process end with it.
    pub(super) start: u64,
    pub(super) running: Option<Box<Running>>,
    /// When a database of another member came last.
    pub(super) received: u64,
    pub(super) armed: Option<Armed>,
    /// The disk has little space left.
    pub(super) full: bool,
    pub(super) misread: Option<Misread>,
    /// Whether an interrupted start may have taken a misread final commit for a torn one, and dropped it.
    pub(super) has_misread_at_start: bool,
    /// Whether its files were damaged, replaced or hidden, which entitles it to exit.
    pub(super) is_touched: bool,
    /// Whether its WAL may have a corrupt record that no start has needed yet.
    pub(super) has_latent_damage: bool,
    /// Whether its member had forged values when it could last be read.
    pub(super) has_served_forgery: bool,
    pub(super) is_isolated: bool,
    /// Machines reach only those on the same network.
    pub(super) network: u8,
    pub(super) paused_until: u64,
    /// What is written takes so many times as long.
    pub(super) slowness: u64,
    /// Nothing is written until then.
    pub(super) disk_stalls_until: u64,
    /// Delays drawn so far.
    pub(super) delays: u64,
}

impl Slot {
    pub(super) fn new(id: u64, settings: &Settings) -> Self {
        let mut flags = Flags::default();
        (flags.name, flags.initial_advertise_peer_url) = (format!("m{id}"), url(id));
        (flags.initial_cluster, flags.initial_cluster_is_new) =
            (initial_cluster(1..=settings.members), true);
        flags.initial_cluster_token = settings.token.into();
        // More than a run writes.
        flags.bump_revision = Some(1_000_000);
        (flags.auto_rejoin, flags.wal_dir) =
            (settings.auto_rejoin, settings.wal_dir.map(Into::into));
        Self {
            id,
            flags,
            engine: settings.engine_of(id),
            release: settings.release_of(id),
            slowness: 1,
            ..Self::default()
        }
    }

    pub(super) fn wal_dir(&self) -> PathBuf {
        let default = Path::new("/data/member/wal");
        self.flags.wal_dir.as_deref().unwrap_or(default).to_owned()
    }

    /// The member, while it handles messages.
    pub(super) fn member(&self) -> Option<&Member> {
        let process = &self.running.as_ref()?.process;
        process.member().filter(|_| !process.has_ended())
    }

    /// The member, while it serves clients.
    pub(super) fn serving(&self) -> Option<&Member> {
        let process = &self.running.as_ref()?.process;
        process.member().filter(|_| process.is_ready())
    }

    /// Whether its database may be unreadable. That never excuses a wrong value.
    pub(super) fn may_be_unreadable(&self) -> bool {
        self.misread.is_some() || self.has_misread_at_start || self.is_touched || self.has_failed()
    }

    /// Whether the disk did not do what it was told: the fault that was arranged has happened, or there
    /// may have been no space.
    pub(super) fn has_failed(&self) -> bool {
        let faulty = |armed: Armed| self.fs.is_crashed() || self.fs.op_count() > armed.op;
        self.full || self.armed.is_some_and(faulty)
    }
}
