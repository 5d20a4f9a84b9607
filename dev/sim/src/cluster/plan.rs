//! What happens to a cluster, and when: drawn from a seed, printed, and made shorter when it fails.

mod archive;
mod draw;
mod faults;
mod recovery;
mod sites;
mod users;
mod v2;

use std::fmt;

use varve_vfs::{CrashRule, Fault};

use super::fault_bugs::FaultBug;
use super::settings::Settings;
pub use archive::ArchiveEvent;
pub use recovery::Episode;
pub(super) use users::PASSWORDS;
pub use users::{Change, Keys};
pub use v2::V2Write;

/// The first slot of a second archiving cluster. It has the same addresses as the first, on a network of its own.
pub(super) const NEIGHBOR: u64 = 5;

/// What a plan is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionSet {
    /// Disk, network and process faults, and changes to membership, versions and users.
    Faults,
    /// Damaged files and an operator's procedures. Faults that no implementation can detect are not drawn;
    /// `dev/drill/README.md` lists them.
    Recovery,
    /// Archiving to a faulty object store, and restores from it.
    Archive,
}

/// Whom an action concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// The member in this slot.
    Slot(u64),
    /// Whoever then leads in the latest term, or this slot's if nobody does.
    Leader(u64),
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Slot(id) => write!(f, "{id}"),
            Who::Leader(id) => write!(f, "the leader (or {id})"),
        }
    }
}

/// What a client does. Keys are numbered; `all` means every key.
#[expect(
    missing_docs,
    reason = "each variant's documentation speaks of its fields"
)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Stores a new value.
    Put { key: u64 },
    /// Removes a key, or all.
    Delete { key: u64, all: bool },
    /// Reads a key, or all; as of some revisions ago if `back` is not 0.
    Read {
        key: u64,
        all: bool,
        serializable: bool,
        back: i64,
    },
    /// Changes a key if it is as the clients last saw it: with `wrong`, if it is as it never was.
    Swap { key: u64, wrong: bool },
    /// Stores two keys and removes a third in one transaction, if the first is as last seen.
    Several { keys: [u64; 3] },
    /// Compacts, leaving so many revisions.
    Compact { keep: i64 },
    /// Takes a lease of so many seconds and hangs a key on it.
    Grant { ttl: i64 },
    /// Renews one of the leases.
    KeepAlive { lease: u64 },
    /// Gives one of the leases up.
    Revoke { lease: u64 },
    /// Writes through the v2 API. What is written lasts for `ttl` seconds; 0 for ever.
    V2 { write: V2Write, key: u64, ttl: u64 },
}

/// Something that happens.
#[expect(
    missing_docs,
    reason = "each variant's documentation speaks of its fields"
)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A client asks a member.
    Client { at: Who, op: Op },
    /// A client begins to watch a key, or all, and goes on wherever it can.
    Watch {
        at: Who,
        key: u64,
        all: bool,
        previous: bool,
        from_start: bool,
    },
    /// A watching client turns to another member.
    MoveWatch { watch: u64, to: u64 },
    /// Leadership is to go to this member.
    MoveLeader { at: Who, to: u64 },
    /// The next empty slot is to join as a learner.
    Join { at: Who },
    /// A learner is to vote.
    Promote { at: Who },
    /// A learner that nobody starts is added at one member and, as soon as that is answered, removed at another.
    Visit { at: Who, next: u64 },
    /// A member is to leave for good.
    Leave { at: Who, who: Who },
    /// A member's process ends.
    Kill { at: Who, down: u64 },
    /// A member is told to end, and ends in order.
    Stop { at: Who, down: u64 },
    /// A member's disk has so many bytes left.
    FillDisk { at: Who, spare: u64 },
    /// A member has space for its log, but not for a snapshot, until the faults end.
    RejectSnapshots { at: Who },
    /// A member's machine loses power, after `ops` more operations on its disk if that is not 0.
    Crash {
        at: Who,
        ops: u64,
        rule: CrashRule,
        down: u64,
    },
    /// The `ops`-th operation from now on a member's disk meets a fault.
    FailDisk {
        at: Who,
        ops: u64,
        fault: Fault,
        down: u64,
    },
    /// A page of a member's database goes bad; which one, is drawn from those there are.
    SpoilPage { at: Who, page: u64 },
    /// A voter loses its whole data directory and rejoins under a new ID.
    Wipe { at: Who },
    /// A member is wrongly told that the leader's process is gone.
    FalseAlarm { at: Who },
    /// The members of this bit set, lowest bit for slot 1, are cut off from the others.
    Partition { side: u64 },
    /// One member hears nobody, or nobody hears it, or both.
    Isolate { at: Who, deaf: bool, mute: bool },
    /// One direction of a link is cut.
    Cut { from: u64, to: u64 },
    /// The network is whole again.
    Mend,
    /// A member stands still.
    Pause { at: Who, time: u64 },
    /// What a member writes takes so many times as long from now on.
    SlowDisk { at: Who, times: u64 },
    /// A member's disk takes nothing for some time, while the member goes on.
    StallDisk { at: Who, time: u64 },
    /// A member's Raft thread is descheduled right after it next sends messages.
    Deschedule { at: Who, time: u64 },
    /// The cluster is to go back by one release.
    Downgrade { at: Who },
    /// A member ends, and begins again as the other release if an operator may do that now.
    Exchange { at: Who, down: u64 },
    /// The user `by` asks for a change of users, roles or permissions.
    Account { at: Who, by: u64, change: Change },
    /// An episode that draws its steps from `seed`. Episodes run one after another.
    Recovery { episode: Episode, seed: u64 },
    /// The same for an event that concerns the archive.
    Archive { event: ArchiveEvent, seed: u64 },
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Client { at, op } => write!(f, "client at {at}: {op:?}"),
            Action::Watch {
                at,
                key,
                all,
                previous,
                from_start,
            } => write!(
                f,
                "watch at {at}: key {key}, all {all}, previous {previous}, from the start {from_start}"
            ),
            Action::MoveWatch { watch, to } => write!(f, "watch {watch} reconnects to {to}"),
            Action::MoveLeader { at, to } => write!(f, "{at} moves leadership to {to}"),
            Action::Join { at } => write!(f, "{at} adds a learner"),
            Action::Promote { at } => write!(f, "{at} promotes a learner"),
            Action::Visit { at, next } => {
                write!(f, "{at} adds a learner that {next} removes at once")
            }
            Action::Leave { at, who } => write!(f, "{at} removes {who}"),
            Action::Kill { at, down } => write!(f, "{at} is killed, restarts after {down}"),
            Action::Stop { at, down } => write!(f, "{at} shuts down, restarts after {down}"),
            Action::FillDisk { at, spare } => write!(f, "{at} has {spare} bytes of disk left"),
            Action::RejectSnapshots { at } => write!(f, "{at} has no space for a snapshot"),
            Action::Crash {
                at,
                ops,
                rule,
                down,
            } => write!(
                f,
                "{at} crashes after {ops} disk operations ({rule:?}), restarts after {down}"
            ),
            Action::FailDisk {
                at,
                ops,
                fault,
                down,
            } => write!(
                f,
                "{at} hits {fault:?} at disk operation {ops}, restarts after {down}"
            ),
            Action::SpoilPage { at, page } => write!(f, "{at}: page {page} is corrupted"),
            Action::Wipe { at } => write!(f, "{at} loses its data directory"),
            Action::FalseAlarm { at } => write!(f, "{at} is told that the leader is down"),
            Action::Partition { side } => write!(f, "partition {side:08b}"),
            Action::Isolate { at, deaf, mute } => {
                write!(f, "{at} is isolated (deaf: {deaf}, mute: {mute})")
            }
            Action::Cut { from, to } => write!(f, "{from} cannot reach {to}"),
            Action::Mend => f.write_str("the network heals"),
            Action::Pause { at, time } => write!(f, "{at} pauses for {time}"),
            Action::SlowDisk { at, times } => write!(f, "{at} writes {times} times as slowly"),
            Action::StallDisk { at, time } => write!(f, "{at} has a disk stall for {time}"),
            Action::Deschedule { at, time } => {
                write!(f, "{at} is descheduled for {time} after a send")
            }
            Action::Recovery { episode, seed } => write!(f, "{episode:?}, seed {seed}"),
            Action::Archive { event, seed } => write!(f, "{event:?}, seed {seed}"),
            Action::Downgrade { at } => write!(f, "{at} receives a downgrade request"),
            Action::Exchange { at, down } => {
                write!(
                    f,
                    "{at} shuts down, restarts after {down} as the other version"
                )
            }
            Action::Account { at, by, change } => write!(f, "user {by} sends to {at}: {change:?}"),
        }
    }
}

/// An action and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    /// When, in milliseconds.
    pub time: u64,
    /// What.
    pub action: Action,
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(set: ActionSet, seed: u64) -> Self {
        let (settings, mut actions, end) = match set {
            ActionSet::Faults => draw::draw(seed),
            ActionSet::Recovery => recovery::draw(seed),
            ActionSet::Archive => archive::draw(seed),
        };
        actions.sort_by_key(|timed| timed.time);
        Self {
            set,
            seed,
            settings,
            actions,
            end,
            bug: None,
        }
    }

    pub(super) fn has(&self, is_match: impl Fn(&Action) -> bool) -> bool {
        self.actions.iter().any(|timed| is_match(&timed.action))
    }

    /// Whether clients write through the v2 API. All servers stand in for etcd 3.5 then: later ones have none.
    pub(super) fn has_v2_clients(&self) -> bool {
        self.has(|action| {
            matches!(
                action,
                Action::Client {
                    op: Op::V2 { .. },
                    ..
                }
            )
        })
    }
}

/// A whole schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// What it is about.
    pub set: ActionSet,
    /// What it was drawn from; also where the delays of messages and disks come from.
    pub seed: u64,
    /// The cluster.
    pub settings: Settings,
    /// What happens, by time.
    pub actions: Vec<Timed>,
    /// When faults end and the cluster has to agree.
    pub end: u64,
    /// A seeded bug that the checkers must find. Drawn plans have none.
    pub bug: Option<FaultBug>,
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        writeln!(f, "{:?}", self.settings)?;
        for Timed { time, action } in &self.actions {
            writeln!(f, "{time:>7} {action}")?;
        }
        write!(f, "{:>7} faults end", self.end)
    }
}
