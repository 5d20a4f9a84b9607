//! Prints a plan as instructions for a person.

use std::fmt::{self, Display, Formatter};

use super::{
    Absence, Copying, File, Harm, Layout, Name, Origin, Others, Pace, Part, Plan, Settings,
    Shutdown, Step, Tool,
};

impl Display for Plan {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "  0. {}", self.settings)?;
        let flags = &self.settings.flags;
        if !flags.values.is_empty() {
            writeln!(f, "     {flags}")?;
        }
        for (number, step) in (1..).zip(&self.steps) {
            writeln!(f, "{number:3}. {step}.")?;
        }
        let last = self.steps.len() + 1;
        if self.settings.mixed.is_some() {
            return write!(
                f,
                "{last:3}. Compare the databases. Kill all members, swap their programs and compare again."
            );
        }
        write!(
            f,
            "{last:3}. End all faults, and start every stopped member."
        )
    }
}

impl Display for Settings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(mixed) = self.mixed {
            let [leader, receiver] = [mixed.etcd_leads, mixed.etcd_receives]
                .map(|is_etcd| if is_etcd { "etcd" } else { "Varve" });
            return write!(
                f,
                "Start Varve, etcd and a cluster of both, in which {leader} leads and {receiver} gets the requests."
            );
        }
        let members = self.members();
        write!(f, "Start a cluster of {}", list(&members))?;
        if let Some(minor) = self.version {
            write!(f, "; --compat-version=3.{minor}")?;
        }
        let options = [
            (self.origin == Origin::Grown, "grown from a alone"),
            (self.origin == Origin::Restored, "restored from a snapshot"),
            (
                self.origin == Origin::PreviousRelease,
                "on the previous release",
            ),
            (
                self.layout == Layout::DataMount,
                "--data-dir is a mount point",
            ),
            (
                self.layout == Layout::WalMount,
                "--wal-dir is a mount point",
            ),
            (
                self.layout == Layout::DatabaseMount,
                "member/snap is a mount point",
            ),
            (
                self.layout == Layout::SplitMounts,
                "--data-dir and --wal-dir are mount points",
            ),
            (self.lsm, "--backend=lsm"),
            (self.auto_rejoin, "--auto-rejoin"),
            (self.auth, "auth enabled"),
            (self.peer_tls, "peer mTLS"),
            (self.archive, "--archive"),
            (self.proxy, "a TCP proxy before each peer port"),
            (self.host_names, "host names in peer URLs"),
            (self.serving_learners, "--serve-as-learner"),
        ];
        for (_, text) in options.iter().filter(|(enabled, _)| *enabled) {
            write!(f, "; {text}")?;
        }
        if !self.priorities.is_empty() {
            return write!(
                f,
                "; leader priorities {:?}. Keep writing keys.",
                self.priorities
            );
        }
        let leader = members[self.leader % members.len()];
        write!(f, ". Make {leader} the leader, and keep writing keys.")
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let when = |condition: &bool, text| if *condition { text } else { "" };
        let address = |reuse: &bool| {
            if *reuse {
                "a vacated address, if any"
            } else {
                "a new address"
            }
        };
        let flag = |keep: &bool| {
            if *keep {
                "leave the flag on"
            } else {
                "restart it without the flag"
            }
        };
        let text = match self {
            Self::Stop { members, how } => format!("Stop {} with {how}", list(members)),
            Self::Freeze { members } => format!("Freeze {} with SIGSTOP", list(members)),
            Self::Start { members } => format!("Start or resume {}", list(members)),
            Self::Restart { members, how } => {
                format!(
                    "Stop {} with {how}, then start in that order",
                    list(members)
                )
            }
            Self::Swap { members } => format!("Swap {} to etcd, or back", list(members)),
            Self::Upgrade { members } => format!("Upgrade {}", list(members)),
            Self::UpgradeVersion { member } => {
                format!("Restart the cluster of {member} in turn with the next --compat-version")
            }
            Self::Age { member, aging } => format!(
                "Through {member}, overwrite keys with {} values of {} bytes, some of them leased{}{}",
                aging.writes,
                aging.value_bytes,
                when(&aging.compact, "; compact"),
                when(&aging.defragment, "; defragment")
            ),
            Self::Scenario { member, scenario } => scenario.describe(*member),
            Self::Send(request) => request.to_string(),
            Self::Wait => "Wait 13 s".to_owned(),
            Self::Soak { seed, seconds } => format!(
                "For {seconds} s, apply the recoverable faults of seed {seed} to b and c, one at a time"
            ),
            Self::Add {
                member,
                via,
                learner,
                reuse_address,
            } => format!(
                "Add {member} to the cluster of {via}{} at {}, and start it",
                when(learner, " as a learner"),
                address(reuse_address)
            ),
            Self::Join { member, via, kills } => format!(
                "Start {member} with --join to the cluster of {via}, and kill it after {kills:?} ms"
            ),
            Self::Promote { member } => format!("Promote {member}"),
            Self::LoseResponses { member } => format!(
                "Break all peer streams and lose some responses, while writing to the cluster of {member}"
            ),
            Self::SendMalformed { member } => format!("Send malformed requests to {member}"),
            Self::CutOff { member } => {
                format!("Cut {member} off from its peers, then reconnect it")
            }
            Self::PromoteStandby { member, how } => format!(
                "Stop {member} with {how}, run varve recover --alone --use on its files, and start it on the result"
            ),
            Self::Remove { member } => format!("Remove {member} from its cluster, and stop it"),
            Self::Move {
                member,
                reuse_address,
            } => {
                format!(
                    "Move {member} to {}, with member update",
                    address(reuse_address)
                )
            }
            Self::Respell { member } => {
                format!("Restart {member} with its flags switched between host name and IP address")
            }
            Self::Restore {
                members,
                pace,
                new_token,
                bump_revision,
                tool,
            } => format!(
                "Save a snapshot, write more keys, and restore it{tool} with {} token{} on {}{pace}",
                if *new_token { "a new" } else { "the same" },
                bump_revision.map_or_default(|count| format!(" and --bump-revision={count}")),
                list(members)
            ),
            Self::RestoreWithout {
                member,
                absence,
                tool,
            } => format!(
                "Restore the other members{tool} with the same token while {member} {}, and then replace it",
                match absence {
                    Absence::Off => "is off, start it with its old data",
                    Absence::BootsFirst => "is off, stop them, start it before them",
                    Absence::Frozen => "is frozen, resume it",
                }
            ),
            Self::Recreate { members, pace } => format!(
                "Restart {} with empty directories and a new token{pace}",
                list(members)
            ),
            Self::Twin { of, members } => format!(
                "Start a second cluster of {} at new addresses, with the names and token of the cluster of {of}",
                list(members)
            ),
            Self::Force {
                member,
                keep_flag,
                others,
            } => format!(
                "Stop the cluster, start {member} with --force-new-cluster, and {}{}",
                flag(keep_flag),
                match others {
                    Others::Stopped => "",
                    Others::AddedAgain => ". Wipe the other members and add them again",
                    Others::StartedAgain => ". Start the other members with their old data",
                }
            ),
            Self::Backup { member, how } => format!("Copy the directory of {member} {how}"),
            Self::Clone {
                member,
                to,
                how,
                keep_flag,
            } => format!(
                "Copy the directory of {member} {how}. Start the copy as {to} at a new address with \
                 --force-new-cluster, update its peer URL, and {}",
                flag(keep_flag)
            ),
            Self::Wipe {
                members,
                part,
                running: true,
            } => {
                format!(
                    "Delete {part} of {} without stopping the process",
                    list(members)
                )
            }
            Self::Wipe { members, part, .. } => {
                format!("Stop {}, delete {part}, and start again", list(members))
            }
            Self::Rollback { member, how } => format!(
                "Restart {member} on its last copy. If there is none, first take one {how}, and write more keys"
            ),
            Self::MountLate {
                members,
                all_volumes,
            } => format!(
                "Restart {} in turn, before {} mounted",
                list(members),
                if *all_volumes {
                    "any volume is"
                } else {
                    "the innermost volume is"
                }
            ),
            Self::Fill { members } => format!("Fill the disks of {}", list(members)),
            Self::ReadOnly { members } => format!("Restart {} on read-only disks", list(members)),
            Self::ClearFaults { members } => {
                format!(
                    "Restart {} with all volumes mounted and writable",
                    list(members)
                )
            }
            Self::Damage { harms, stop } => {
                let harms = harms
                    .iter()
                    .map(|(member, harm)| format!("on {member}, {harm}"));
                let harms = harms.collect::<Vec<_>>().join("; ");
                match stop {
                    Some(how) => format!(
                        "Stop these members with {how}, and start them again after this damage: {harms}"
                    ),
                    None => format!("Damage running members: {harms}"),
                }
            }
            Self::IoErrors {
                members,
                part,
                writes,
                long,
            } => format!(
                "For {} s, fail all {} {part} of {} with EIO",
                if *long { 13 } else { 1 },
                if *writes { "writes to" } else { "reads from" },
                list(members)
            ),
        };
        f.write_str(&text)
    }
}

impl Display for Shutdown {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Term => "SIGTERM",
            Self::Kill => "SIGKILL",
        })
    }
}

impl Display for Tool {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Own => "",
            Self::Previous => " using the previous release's varveutl",
            Self::Etcdutl37 => " using etcdutl 3.7",
            Self::Etcdutl35 => " using etcdutl 3.5",
            Self::Etcdctl35 => " using etcdctl 3.5",
            Self::Etcdctl34 => " using etcdctl 3.4",
        })
    }
}

impl Display for Pace {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AtOnce => ", all at once",
            Self::InTurn => ", one member at a time",
            Self::RestEmpty => ", while any other members restart with empty directories",
        })
    }
}

impl Display for Copying {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("during a restart"),
            Self::Live { wal_first, writes } => {
                let (first, second) = if *wal_first {
                    ("WAL", "database")
                } else {
                    ("database", "WAL")
                };
                write!(
                    f,
                    "while it runs (the {first}, then {writes} more writes, then the {second})"
                )
            }
        }
    }
}

impl Display for Part {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "all files",
            Self::Wal => "the WAL",
            Self::Database => "the files in member/snap",
        })
    }
}

impl Display for Harm {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::FlipValue(_) => write!(f, "flip a bit of a value in the database"),
            Self::ForgeValue(_) => write!(f, "change a value in the database and delete db.sums"),
            Self::CutWal(at) => write!(f, "zero the WAL after {at}% of the writes"),
            Self::FlipBit(file, at) => write!(f, "flip a bit at {at}% of {file}"),
            Self::Truncate(file, at) => write!(f, "truncate {file} to {at}%"),
        }
    }
}

impl Display for File {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Database => "the database",
            Self::Wal => "the WAL",
            Self::Snapshot => "the newest .snap file",
            Self::Auxiliary => "an auxiliary file of the database",
        })
    }
}

fn list(members: &[Name]) -> String {
    let names: Vec<_> = members.iter().map(char::to_string).collect();
    names.join(", ")
}
