//! What an operator can do when a member cannot start or has stopped.
//!
//! Each message has at most one [`Remedy`], and names the guide's section for the cases in which that does not help. It has
//! none if only the operator can tell which data is right.
use varve_syntax::shell;

use crate::remedy::{Remedy, Subject};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The name of its constant, which the log has for programs.
    pub code: &'static str,
    pub text: &'static str,
    pub remedy: Option<Remedy>,
}

impl Advice {
    /// The remedy's shell command or flag, if it has one for `member`.
    pub fn command(self, member: &Subject) -> Option<String> {
        Some(self.remedy?.command(member)).filter(|command| !command.is_empty())
    }

    /// The text, followed by the remedy for `member`. The command comes last, so that no punctuation is copied with it.
    pub fn for_member(self, member: &Subject) -> String {
        match self.command(member) {
            None => self.text.to_owned(),
            Some(flag) if flag.starts_with("--") => {
                format!("{}. {}", self.text, enable(&flag, member))
            }
            Some(command) => format!("{}. Next command: {command}", self.text),
        }
    }
}

/// Where the member would read the boolean `flag` from.
fn enable(flag: &str, member: &Subject) -> String {
    let name = flag.trim_start_matches('-').trim_end_matches("=true");
    match &member.config_file {
        Some(file) if !member.overrides.iter().any(|it| it == name) => {
            format!("Next key in {}: {name}: true", shell::path(file))
        }
        _ => format!("Next flag: {flag}"),
    }
}

macro_rules! advice {
    ($($runbook:literal { $($name:ident $(=> $remedy:ident)?: $($text:expr),+;)+ })+) => {
        $($(
            pub const $name: Advice = Advice {
                code: stringify!($name),
                text: concat!($($text,)+ ". See '", $runbook, "' in the guide"),
                remedy: advice!(@remedy $($remedy)?),
            };
        )+)+
        pub const ALL: &[Advice] = &[$($($name),+),+];
        /// The headings in the guide that the messages name.
        pub const RUNBOOKS: &[&str] = &[$($runbook),+];
    };
    (@remedy) => { None };
    (@remedy $remedy:ident) => { Some(Remedy::$remedy) };
}

/// The phrases that several messages share.
macro_rules! say {
    (if_unmounted) => {
        "if a volume of this member is not mounted, mount it and start again. "
    };
    (if_duplicate) => {
        "If a running member already has its name, stop this one, and do not remove that member. "
    };
    (replace) => {
        "replace this member: stop its service, move its files aside, remove it (varvectl member remove), and start it with --join"
    };
    (start_empty) => {
        "move this member's files aside, and start it empty, with --auto-rejoin, --initial-cluster-state=existing and all \
         members in --initial-cluster"
    };
    (compare) => {
        "Keep all data directories, and compare the databases (etcd-dump-db diff). "
    };
    (other_history) => {
        "the cluster was restored or forced without this member, or this directory is a copy. To use the other members' data, "
    };
    (recover) => {
        "keep all files, and run varve recover with this member's settings. It prints a plan that uses the latest data in the \
         member's files, its archive and any snapshots that you add"
    };
}

advice! {
    "Database corruption" {
        DATABASE_DAMAGE => AutoRepair: "this member has read corrupt data from its database. Keep the data directory, and start \
            the member again with --auto-repair=true: it verifies the database, and rebuilds it or prints the next step";
        REPAIR_IS_OFF => AutoRepair: "this member's database is unusable. Let the member rebuild it, which keeps the old files";
        WAL_MAY_SUFFICE => RebuildFromWal: "this member's database is unusable. If the other members are only down, start them. \
            Otherwise, its WAL may have all the data";
        SOLE_WAL_MAY_SUFFICE => RebuildFromWal: "this member's database is unusable, but its WAL may have all the data";
        PEERS_HAVE_DATA => Repair: "Copy the database from the other members instead";
        RESTORED_DATABASE => MoveAside: "this member was restored, but its database is unusable. Move its files aside and repeat \
            the restore, with the same --wal-dir as the server. If the restore warns of a record, or this error returns, the \
            backup is corrupt: use another one, or salvage it";
        CHECK_DISK: "check the disk with dmesg and smartctl, and then start the member again. The files from before the first \
            repair are in member/corrupt";
    }
    "Explicit repair" {
        UNPAIRED => Repair: say!(if_unmounted), "Check that --data-dir and --wal-dir are the ones that it last ran with. If the \
            database is lost, review the plan for its repair";
        FOREIGN_LOG => Repair: say!(if_unmounted), "Use the --wal-dir that it has had since it was created, restored or \
            recovered. If the WAL is right and the database is not, review the plan for its repair";
    }
    "WAL corruption" {
        LOG_DAMAGE: "this member's WAL is corrupt or incomplete, so it must not vote under its current ID. Keep the data \
            directory, and start the member again: it checks its WAL against its peers, and prints the next step";
        DIRECTORY_LOST: "if the directory was moved or a volume was unmounted, put it back. Then start the member again: it \
            checks its files, and prints the next step";
    }
    "Replace a failed member" {
        REJOIN => Rejoin: "this member has lost Raft entries, so it must not vote under its current ID. The other members have \
            a quorum and all the data: restart this member with --auto-rejoin";
        REPLACE => MoveAside: "this member cannot recover by itself, but the other members have a quorum and all the data, so ",
            say!(replace);
        HAS_RUN => Rejoin: say!(if_unmounted), say!(if_duplicate),
            "If its data is lost and the other members have a quorum, restart it with --auto-rejoin";
        NO_DATA: say!(if_unmounted), say!(if_duplicate),
            "If its data is lost, remove it (varvectl member remove), and start it with --join";
        EMPTY_FOUNDER => Rejoin: say!(if_unmounted), "To create a new, empty cluster, use a new --initial-cluster-token. If its \
            data is lost and the other members have a quorum, restart it with --auto-rejoin";
        OTHER_MEMBERS: say!(if_unmounted), "Otherwise, --initial-cluster must list exactly the cluster's members. If this member \
            is not one of them or has run before, remove its old ID if that is listed (varvectl member remove), and start it \
            with --join";
        REMOVED => MoveAside: "if this member was removed on purpose, do not start it again. Otherwise, move its files aside, \
            and start it with --join";
        OTHER_TOKEN: "if this member belongs to the running cluster, start it with that cluster's --initial-cluster-token. If it \
            starts a new cluster, stop the old members first";
    }
    "Recover a cluster" {
        RECOVER => Recover: say!(if_unmounted), "If its cluster has other members, start them first. Once they have a quorum, \
            remove this member (varvectl member remove), and start it with --join. Otherwise, ", say!(recover);
        RECOVER_SOLE => Recover: say!(if_unmounted), "Otherwise, since there is no other member, ", say!(recover);
        AWAIT_QUORUM => Recover: say!(if_unmounted),
            "The other members have no quorum: keep the data directory, start them, and then start this member again. \
            If they are lost or are all learners, stop this member, ", say!(recover);
        WAL_IS_TOO_SHORT => Recover: "If the member has an archive, pass --from peers. Otherwise, ", say!(recover);
        BROKEN_FILES => Recover: "If the member's cluster has a quorum, start the member, which repairs itself or prints the \
            next step. Otherwise, ", say!(recover);
        FINISH_RECOVERY => Recover: "run varve recover again with this member's settings. To keep the old data instead, delete \
            that directory, but only if it has no file named plan";
        FOLLOWING: "start the recovered member and the others that its plan lists. If it does not list this member, add --join. \
            After another recovery, run varve recover --follow again. To create an empty cluster instead, delete that file";
        UNCONFIRMED_BOOTSTRAP: say!(if_unmounted), "The other members have no quorum: start them. With --auto-rejoin, a new \
            cluster needs all of its members, because one that is down could have data. To create an empty cluster without it, \
            start the empty members once with --auto-rejoin=false. If an earlier cluster had these members, first change \
            --initial-cluster-token permanently on all of them, also on those that are down. If all members have lost their \
            data, run varve recover with a snapshot";
        NO_PEER: say!(if_unmounted), "Otherwise, check the URLs in --initial-cluster and start the other members";
        ONE_OF_TWO_BESIDE_ETCD: say!(if_unmounted), "The other of the two voters has no quorum without this member, and does not \
            report its log. ", say!(compare), "The other voter may have lost data too, or this database may be from before a restore";
        FINISH_CATCH_UP: "start both voters without --force-new-cluster. If the other one is lost, run varve recover with the \
            most recent database, which is in the newest set in member/corrupt. To force a cluster without its last writes, \
            delete member/repair";
    }
    "Force a new cluster" {
        FORCED_AGAIN: "no data has been changed. Remove force-new-cluster from the member's flags, variables or configuration \
            file, and start it again. Only if those members are permanently lost, delete that file instead, which discards the \
            writes that only they have";
        FORCED_LEARNER: "no data has been changed. Remove force-new-cluster from the member's flags, variables or \
            configuration file. To create a new cluster from this member's data, run varve recover --alone with its settings";
        FORCED_BESIDE_QUORUM: "no data has been changed. Remove force-new-cluster from the member's flags, variables or \
            configuration file, and start it again. To discard the writes that only those members have, stop them, and \
            delete member/forced in the data directory. To create a separate cluster from a copy of a member, use varve recover --alone";
    }
    "Members have different data" {
        ONE_OF_TWO => MoveAside: say!(if_unmounted), "Otherwise, if the other of the two voters is intact, it has all the data: ",
            say!(start_empty);
        QUORUM_IS_BEHIND: "the other members have a quorum, but lack entries that this member has applied. Either they lost \
            data, or the cluster was restored or forced without this member. ", say!(compare),
            "Only if the other members have the right data, ", say!(replace);
        PARTNER_DIFFERS: "the other of the two voters lacks entries that this member has applied. Either it is damaged or has \
            the wrong volumes, or this database is from before a restore. ", say!(compare),
            "Only if the other voter has the right data, ", say!(start_empty);
        DONOR_DIFFERS: "this member's database is corrupt, and the members' intact data differs. ", say!(compare),
            "Only if the leader has the right data, ", say!(replace);
        DONOR_DIFFERS_OF_TWO: "this member's database is corrupt, and the members' intact data differs. ", say!(compare),
            "Only if the other voter has the right data, ", say!(start_empty);
        INCONSISTENT: "this member or a peer has the wrong data: it is corrupt, or a restore left it out. ", say!(compare),
            "Only if the peers have the right data, ", say!(replace);
        SCRUB_DIFFERS: "find out which members have the right data (etcd-dump-db diff), and replace the others";
        OTHER_HISTORY => MoveAside: say!(other_history), say!(replace);
        OTHER_HISTORY_OF_TWO => MoveAside: say!(other_history), say!(start_empty);
        OTHER_LEADER => MoveAside: say!(if_unmounted), "Otherwise, both clusters may have writes that the other lacks. ",
            say!(compare), "To keep this member's data, stop the other cluster's members, and start this one again. If it is the \
            only voter, do that once with --force-new-cluster, or with force-new-cluster: true if it has a configuration file. \
            If their cluster is unrelated and only lists this address, remove the stale member there instead of stopping them. \
            To keep their data instead, ", say!(replace);
        LEFT_OUT => MoveAside: "no data has been changed. If this member was left out of a restore, ", say!(replace);
    }
    "Wrong members or a forked log" {
        MEMBER_LISTS_DIFFER => RepairMembers: "check that the WAL and the database belong together. Then show both lists, and \
            repeat the command with --keep for the one that has the cluster's real members";
        UNLISTED_VOTER => RepairMembers: "show both lists, and repeat the command with --keep database. Use --keep raft only if \
            that voter is left over from before a restore";
        FORKED => MoveAside: "this member's data directory is intact: look for writes that only it has (etcd-dump-db diff). Then ",
            say!(replace);
    }
    "Restore a cluster" {
        RESTORE_AGAIN => MoveAside: "this member was restored, but its files are incomplete. If a volume is not mounted, mount \
            it and start again. Otherwise, move its files aside and repeat the restore, with the same --wal-dir as the server";
        CLEAR_WAL: "move the contents of the WAL directory aside, and start again. If the restore wrote no WAL to member/wal, \
            move the data directory aside too, and repeat the restore";
        FINISH_STAGED: "run the restore again, or delete tmp.member in the data directory to start empty";
        RESTORED_FOUNDER: "no data has been changed. To use the restored data, stop the other members, start this one again, and \
            let them join with empty directories. If their cluster is unrelated and only lists this address, remove the stale \
            member there, or restore with a new --initial-cluster-token. To keep the running cluster's data instead, ", say!(replace);
        FINISH_RESTORE: "to finish the restore, stop all members, restore one with a new --initial-cluster-token, and let the \
            others join it. To keep the running cluster's data instead, ", say!(replace);
        STOP_OLD_MEMBERS: "to finish the restore, stop the members that were not restored, restore the same snapshot on each, \
            and then start all members. A new --initial-cluster-token keeps restored members apart from old ones";
        PEER_LEFT_OUT: "stop the member that was left out of the restore, and replace it. Restore with a new \
            --initial-cluster-token to prevent this";
        PEER_UNVERIFIED: "check that this member can dial the peer's advertised URL. If a restore left out that peer, stop it \
            now, because it can overwrite the restored data";
        UNFINISHED_JOIN: "if that cluster still exists, start its other members, and list exactly its members in \
            --initial-cluster. If it is gone and you want to start a new one, delete that file, and start again";
        OTHER_PEERS: "if each member was restored alone, they are separate clusters: keep one, and start the others empty with \
            --join. If the membership has changed on purpose, update --initial-cluster";
    }
    "Change a member's address" {
        OTHER_PEER_URLS: "the other members dial the stored URLs. Correct the flag, or store its URLs with varvectl member update";
    }
    "Add or remove members" {
        NO_PEERS_IN_FLAGS: "add --join with the other members' client URLs, or list all members in --initial-cluster. \
            Otherwise, if it loses its data while they cannot reach it, it may create a second cluster";
        JOIN_LEADS_ELSEWHERE: "if this member was removed on purpose, stop it for good. Otherwise, two clusters may be serving \
            different data. If the member at that URL has lost its data, stop that one. If not, correct --join, or if this member \
            is left over from an earlier cluster, stop it, move its data directory and WAL aside, and start it again";
        JOIN_LOST: say!(if_unmounted),
            "If its data is lost, remove the old member (varvectl member remove) and start again, or add --auto-rejoin";
        JOIN_REMOVED => MoveAside: "if it was removed on purpose, do not start it again. To join as a new member, move its files aside";
        JOIN_TAKEN: "give this member its own --name and peer URL, or first remove the other one (varvectl member remove)";
        JOIN_MOVED: "restore the earlier flags, or remove that member (varvectl member remove) and delete this data directory";
        JOIN_FORCED: "check --data-dir, or remove that flag";
        JOIN_ADVERTISE: "set --advertise-host or --initial-advertise-peer-urls to an address that the members can reach";
        JOIN_CREDENTIALS: "with authentication enabled, --join needs the root user: put root.crt and root.key in --certs-dir, or \
            set --join-cert-file or --join-password-file";
        JOIN_QUOTA: "set --quota-backend-bytes to the value that the other members have";
        JOIN_URLS: "--join must list the client URLs of running members of one cluster, which needs a quorum";
    }
}
