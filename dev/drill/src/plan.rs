//! A plan: the settings of a cluster, and the steps that are applied to it.
//!
//! Steps can be removed from a plan, because the executor skips a step whose precondition does not hold.

mod describe;
mod generate;
mod scenario;
pub(crate) mod soak;

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use serde::{Deserialize, Serialize};

pub(crate) use generate::{generate, has_faults};
pub(crate) use scenario::{Replacement, Scenario};

use crate::flags::Flags;
use crate::requests::{Generator, Request};

/// A member's label in a plan. The initial members are `a`, `b` and so on.
pub(crate) type Name = char;

/// The minor number of the newest cluster version.
pub(crate) const NEWEST: u8 = 7;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    pub(crate) settings: Settings,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    /// Parses a saved plan, which a person may have edited.
    pub(crate) fn parse(json: &[u8]) -> Result<Self> {
        let plan: Self = serde_json::from_slice(json)?;
        ensure!(
            (1..=7).contains(&plan.settings.size),
            "the size must be between 1 and 7"
        );
        ensure!(
            (plan.settings.version).is_none_or(|minor| (4..NEWEST).contains(&minor)),
            "the version must be 4, 5 or 6"
        );
        for (number, step) in (1..).zip(&plan.steps) {
            step.validate(&plan.settings)
                .with_context(|| format!("step {number} is invalid"))?;
        }
        if let Some((index, name)) = plan.unknown_member() {
            bail!(
                "step {} names {name}, which no earlier step creates",
                index + 1
            );
        }
        let mut known = plan.settings.members();
        for (number, step) in (1..).zip(&plan.steps) {
            for name in step.names().1 {
                ensure!(
                    !known.contains(&name),
                    "step {number} creates {name}, which exists"
                );
                known.push(name);
            }
        }
        Ok(plan)
    }

    /// The first name that is used before it is created, with the index of its step.
    pub(crate) fn unknown_member(&self) -> Option<(usize, Name)> {
        let mut known = self.settings.members();
        self.steps.iter().enumerate().find_map(|(index, step)| {
            let (used, created) = step.names();
            let unknown = used.into_iter().find(|name| !known.contains(name));
            known.extend(created);
            Some((index, unknown?))
        })
    }

    pub(crate) fn soak_time(&self) -> Duration {
        let time = |step: &Step| match step {
            Step::Soak { seconds, .. } => Duration::from_secs((*seconds).into()),
            _ => Duration::ZERO,
        };
        self.steps.iter().map(time).sum()
    }
}

/// A plan that compares the server with etcd on generated requests.
pub(crate) fn comparison(seed: u64, requests: &Generator) -> Plan {
    let mixed = Mixed {
        etcd_receives: seed & 1 != 0,
        etcd_leads: seed & 2 != 0,
    };
    let requests = requests.generate(&mut Rng::with_seed(seed));
    Plan {
        settings: Settings {
            size: 1,
            mixed: Some(mixed),
            ..Settings::default()
        },
        steps: requests.into_iter().map(Step::Send).collect(),
    }
}

/// The roles in a comparison's cluster of one etcd member and one Varve member.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Mixed {
    pub(crate) etcd_receives: bool,
    pub(crate) etcd_leads: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    pub(crate) size: usize,
    pub(crate) origin: Origin,
    /// The minor number of the cluster's first version, unless that is the newest.
    pub(crate) version: Option<u8>,
    pub(crate) flags: Flags,
    pub(crate) layout: Layout,
    /// Leadership goes to the first serving member from this position on, which makes runs repeatable.
    pub(crate) leader: usize,
    pub(crate) lsm: bool,
    pub(crate) auto_rejoin: bool,
    pub(crate) auth: bool,
    pub(crate) peer_tls: bool,
    pub(crate) archive: bool,
    pub(crate) proxy: bool,
    pub(crate) host_names: bool,
    /// Implies the proxy, which can cut a learner off.
    pub(crate) serving_learners: bool,
    /// The leader priorities of `a`, `b` and so on. If there are any, they replace `leader`.
    pub(crate) priorities: Vec<u8>,
    /// Makes the plan a comparison, in which all other settings but `bug` are unused.
    pub(crate) mixed: Option<Mixed>,
    pub(crate) bug: Option<Bug>,
}

/// Makes a correct server behave like a faulty one, to prove that a check works. No seed draws these.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Bug {
    /// A learner's reads are serializable, so they skip `ReadIndex`.
    LearnerReadsLocally,
    /// A learner does not get the require-leader header.
    WatchIgnoresLeader,
    /// Each leader hands over to another voter.
    EndlessTransfers,
    /// Posted Raft messages arrive twice during `LoseResponses`.
    RepeatedPosts,
    /// The valid start of each message takes effect during `SendMalformed`.
    IgnoresMalformedEnding,
    /// In a comparison, the server acknowledges deletes without applying them.
    IgnoresDeletes,
    /// A first member that has lost its data receives nothing from its peers.
    IgnoresOtherLeader,
    /// A defragmentation succeeds without an effect.
    IgnoresDefragmentation,
    /// Compactions free nothing while the archive hangs.
    KeepsOldVersions,
    /// The server stops as soon as its disk is full.
    ExitsOnFullDisk,
    /// No member compares its data with its peers'.
    NeverCompares,
}

impl Settings {
    pub(crate) fn has_proxy(&self) -> bool {
        self.proxy || self.serving_learners
    }

    /// Whether a leader may discard entries that a follower needs.
    pub(crate) fn may_send_snapshots(&self) -> bool {
        self.flags.values.contains_key("snapshot-count")
    }

    pub(crate) fn has_plaintext_proxy(&self) -> bool {
        self.has_proxy() && !self.peer_tls
    }

    pub(crate) fn priority(&self, name: Name) -> u8 {
        let found = ('a'..='z')
            .zip(&self.priorities)
            .find(|(other, _)| *other == name);
        found.map_or(1, |(_, priority)| *priority)
    }

    pub(crate) fn members(&self) -> Vec<Name> {
        ('a'..='z').take(self.size).collect()
    }
}

/// How the cluster is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Origin {
    #[default]
    New,
    Restored,
    PreviousRelease,
    /// The first member starts alone, and keeps its flags when the others are added.
    Grown,
}

/// Which of a member's directories is a mount point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Layout {
    #[default]
    Plain,
    DataMount,
    WalMount,
    DatabaseMount,
    /// Both `--wal-dir` and `--data-dir`. A late mount affects the latter.
    SplitMounts,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum Step {
    Stop {
        members: Vec<Name>,
        how: Shutdown,
    },
    Freeze {
        members: Vec<Name>,
    },
    /// Also resumes a frozen member.
    Start {
        members: Vec<Name>,
    },
    /// Stops all of the members, then starts them in order.
    Restart {
        members: Vec<Name>,
        how: Shutdown,
    },
    /// Switches between the server and etcd.
    Swap {
        members: Vec<Name>,
    },
    Upgrade {
        members: Vec<Name>,
    },
    /// Restarts the members of a cluster in turn with the next `--compat-version`.
    UpgradeVersion {
        member: Name,
    },
    Age {
        member: Name,
        aging: Aging,
    },
    Scenario {
        member: Name,
        scenario: Scenario,
    },
    /// Long enough for background tasks such as the first scrub.
    Wait,
    /// One recoverable fault after another.
    Soak {
        seed: u64,
        seconds: u32,
    },

    Add {
        member: Name,
        via: Name,
        learner: bool,
        reuse_address: bool,
    },
    /// Starts a member with `--join`. Its first processes are killed after `kills` milliseconds.
    Join {
        member: Name,
        via: Name,
        kills: Vec<u16>,
    },
    Promote {
        member: Name,
    },
    /// Writes to the member's cluster while its Raft messages are posted, and some responses to them are lost.
    LoseResponses {
        member: Name,
    },
    /// The only step of a comparison.
    Send(Request),
    /// Sends gRPC messages that cannot be decoded.
    SendMalformed {
        member: Name,
    },
    /// Partitions a serving learner from its peers until it has noticed.
    CutOff {
        member: Name,
    },
    /// Makes a serving learner a new cluster at the same address.
    PromoteStandby {
        member: Name,
        how: Shutdown,
    },
    Remove {
        member: Name,
    },
    Move {
        member: Name,
        reuse_address: bool,
    },
    /// Switches the member's flags between its host name and its IP address.
    Respell {
        member: Name,
    },

    Restore {
        members: Vec<Name>,
        pace: Pace,
        new_token: bool,
        /// The value of `--bump-revision`, or `None` for the tool's default.
        #[serde(default)]
        bump_revision: Option<u32>,
        #[serde(default)]
        tool: Tool,
    },
    /// Restores the other members with the same token. `member` then returns with its old data, and is replaced.
    RestoreWithout {
        member: Name,
        absence: Absence,
        tool: Tool,
    },
    /// Starts an empty cluster with a new token on the same addresses.
    Recreate {
        members: Vec<Name>,
        pace: Pace,
    },
    /// Starts an empty cluster with the same names and token on other addresses.
    Twin {
        of: Name,
        members: Vec<Name>,
    },
    Force {
        member: Name,
        keep_flag: bool,
        others: Others,
    },
    Backup {
        member: Name,
        how: Copying,
    },
    Clone {
        member: Name,
        to: Name,
        how: Copying,
        keep_flag: bool,
    },

    Wipe {
        members: Vec<Name>,
        part: Part,
        running: bool,
    },
    /// Returns to the last backup, or to a new one that is a few writes old.
    Rollback {
        member: Name,
        how: Copying,
    },
    MountLate {
        members: Vec<Name>,
        all_volumes: bool,
    },
    Fill {
        members: Vec<Name>,
    },
    ReadOnly {
        members: Vec<Name>,
    },
    /// Ends a late mount, a full disk or a read-only disk.
    ClearFaults {
        members: Vec<Name>,
    },

    /// Without `stop`, the members keep running.
    Damage {
        harms: Vec<(Name, Harm)>,
        stop: Option<Shutdown>,
    },
    IoErrors {
        members: Vec<Name>,
        part: Part,
        writes: bool,
        long: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Shutdown {
    Term,
    Kill,
}

/// Overwrites a few keys, with leases that are granted and revoked.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Aging {
    pub(crate) writes: u16,
    pub(crate) value_bytes: u16,
    pub(crate) compact: bool,
    pub(crate) defragment: bool,
}

/// The program that restores a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Tool {
    #[default]
    Own,
    Previous,
    Etcdutl37,
    Etcdutl35,
    Etcdctl35,
    Etcdctl34,
}

impl Tool {
    pub(crate) fn can_bump_revision(self) -> bool {
        matches!(self, Self::Own | Self::Previous | Self::Etcdutl37)
    }
}

/// How the members of a cluster get their new directories.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Pace {
    AtOnce,
    InTurn,
    /// At once, and the members that are not listed start with empty directories.
    RestEmpty,
}

/// How a member misses a restore.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Absence {
    Off,
    /// It is off, and boots while the restored members are down.
    BootsFirst,
    /// It never stops, as in a partition.
    Frozen,
}

/// What happens to the other members when one is started with `--force-new-cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Others {
    Stopped,
    AddedAgain,
    StartedAgain,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Copying {
    Stopped,
    /// The member applies `writes` between the copies of its database and its WAL.
    Live {
        wal_first: bool,
        writes: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Part {
    All,
    Wal,
    Database,
}

/// Positions are percentages of a file's contents, or of the writes that the member has.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Harm {
    /// Flips a bit of a stored value in the database.
    FlipValue(u8),
    /// Changes a stored value, and discards the database's checksums.
    ForgeValue(u8),
    /// Zeroes the WAL after a write.
    CutWal(u8),
    FlipBit(File, u8),
    Truncate(File, u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum File {
    Database,
    Wal,
    Snapshot,
    /// Checksums, the saved index or the free list.
    Auxiliary,
}

impl Step {
    fn validate(&self, settings: &Settings) -> Result<()> {
        ensure!(
            matches!(self, Self::Send(_)) == settings.mixed.is_some(),
            "Send needs the setting `mixed`, which allows no other step"
        );
        match self {
            Self::Wait => return Ok(()),
            Self::Send(request) => return request.messages().map(drop),
            Self::Soak { seconds, .. } => {
                let (min, max) = soak::SECONDS.into_inner();
                ensure!(
                    soak::SECONDS.contains(&i64::from(*seconds)),
                    "a soak must last between {min} and {max} seconds"
                );
                ensure!(settings.size >= 3, "a soak needs at least three members");
                return Ok(());
            }
            Self::Damage { harms, .. } => {
                for (_, harm) in harms {
                    let (Harm::FlipValue(at)
                    | Harm::ForgeValue(at)
                    | Harm::CutWal(at)
                    | Harm::FlipBit(_, at)
                    | Harm::Truncate(_, at)) = harm;
                    ensure!(*at < 100, "the position {at} is not between 0 and 99");
                }
            }
            _ => {}
        }
        let (used, created) = self.names();
        let is_twin = matches!(self, Self::Twin { .. });
        let listed = if is_twin { created } else { used };
        ensure!(!listed.is_empty(), "it names no member");
        Ok(())
    }

    /// The members that the step uses, and those that it creates.
    pub(crate) fn names(&self) -> (Vec<Name>, Vec<Name>) {
        let used = match self {
            Self::Add { via, member, .. } | Self::Join { via, member, .. } => {
                return (vec![*via], vec![*member]);
            }
            Self::Clone { member, to, .. } => return (vec![*member], vec![*to]),
            Self::Twin { of, members } => return (vec![*of], members.clone()),
            Self::Promote { member }
            | Self::UpgradeVersion { member }
            | Self::Age { member, .. }
            | Self::Scenario { member, .. }
            | Self::LoseResponses { member }
            | Self::SendMalformed { member }
            | Self::CutOff { member }
            | Self::PromoteStandby { member, .. }
            | Self::Remove { member }
            | Self::Move { member, .. }
            | Self::Respell { member }
            | Self::RestoreWithout { member, .. }
            | Self::Force { member, .. }
            | Self::Backup { member, .. }
            | Self::Rollback { member, .. } => vec![*member],
            Self::Damage { harms, .. } => harms.iter().map(|(name, _)| *name).collect(),
            step => step.clone().members_mut().cloned().unwrap_or_default(),
        };
        (used, Vec::new())
    }

    /// The members of a step that still makes sense with fewer of them.
    pub(crate) fn members_mut(&mut self) -> Option<&mut Vec<Name>> {
        match self {
            Self::Stop { members, .. }
            | Self::Freeze { members }
            | Self::Start { members }
            | Self::Restart { members, .. }
            | Self::Swap { members }
            | Self::Upgrade { members }
            | Self::Restore { members, .. }
            | Self::Recreate { members, .. }
            | Self::Wipe { members, .. }
            | Self::MountLate { members, .. }
            | Self::Fill { members }
            | Self::ReadOnly { members }
            | Self::ClearFaults { members }
            | Self::IoErrors { members, .. } => Some(members),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
