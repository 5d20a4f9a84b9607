//! The decision: a pure function from evidence to a plan. ADR 23 has the rules that it follows.
//!
//! If opening the files finds damage, the start collects the evidence again. The fourth failure on the same files ends
//! it.
//!
//! # Proof
//!
//! - **A source must match this member's log by content.** The peer reports the fingerprint of its log at this member's
//!   commit index, before the download and again after it. An archive must end at a fingerprint in the WAL.
//! - **It must hold everything that the member acknowledged**, alone or followed by the member's WAL. If the WAL lacks
//!   the database's last applied entry, the WAL is the damaged part. If that index is unreadable, only a peer with a
//!   quorum qualifies.
//! - **A WAL belongs to a database if it has the database's last entry.** Each commit stores that entry's fingerprint
//!   and the cluster ID, outside etcd's files. If either differs, the member stops. If there is nothing to compare, it
//!   follows etcd 3.7.
//! - **A missing database is not a corrupt one.** Its volume may be mounted late, and a repair would move the WAL past
//!   it.
//! - **The WAL is a source only for a database that Varve built from it alone.** etcd can begin a WAL over a database
//!   that already has data, and its builds apply some grants differently.
//! - **An operator supplies what the files cannot prove.** The approval that `varveutl repair` records holds only for
//!   that WAL.
//! - **Only current members are asked**, at the URLs in the member's files. The flags count only where the files lack a
//!   URL.
//! - **A donor is confirmed by two equal databases that are not copies.** An unconfirmed donor is the last resort, and
//!   a contradicted one is not used.
//! - **A source must match the intact rows of a corrupt database:** each revision that both should have, users and
//!   roles at the same auth revision, and leases at the same applied index. That includes the archive, which counts as
//!   a copy, because its base snapshot can be another member's.
//! - **A copy has no vote.** Any database from another member, including a snapshot from the leader, is marked until a
//!   comparison confirms it. A wrong donor and its copy could otherwise outvote the intact member.
//! - **Agreement is not proof.** etcd does not mark its copies, so two equal databases can share one error. A quorum
//!   replaces a database that passes its checksums only if the fingerprint of one of its databases shows that Varve
//!   built it from the log alone.
//!
//! A rejoin copies nothing into the old ID and deletes nothing, so it needs less proof if the logs no longer overlap: a
//! quorum with this cluster's ID that is at least as far as the member was.
//!
//! # The operator's acts
//!
//! - A restore is recognized by its snapshot record in term 1, which no running Varve member writes. A freshly restored
//!   member does not start while a peer lists it as having run, because that cluster's leader would overwrite it. A
//!   restored database is never replaced because of a comparison. Neither is one with a higher revision than the
//!   quorum's, because the files that show a restore do not last.
//! - A WAL from before a restore is not replayed onto the restored database, unless nothing tells it apart from the new
//!   WAL.
//! - With `--force-new-cluster`, no peer is asked. The journal records that the flag was used, and the restart after a
//!   failure ignores it. Any other start with the flag is refused before this decision, if members have joined since.
//! - An empty member replaces a listed one only if a peer runs with its token, or has an ID derived from it.
//! - After `varve recover --follow`, an empty member joins the recovered cluster or none, whatever its flags are.
//! - A member that a rejoin has replaced rejoins again when its old volume returns. One that an operator removed stays
//!   out.
//!
//! # Findings
//!
//! The next start ignores a finding about other files, and verifies the rest: corrupt data must fail again, an outvoted
//! member needs a confirmed donor, and lost entries count only if a peer may have them. A sole voter has no other voter
//! to ask, so its lost entries count until an operator acts.
//!
//! An I/O error is never a finding. `bbolt surgery` keeps a file's checksum token and fingerprint, so only the file's
//! timestamps tell an operator's edit from corruption.
//!
//! # Two voters
//!
//! Only the other voter's own report proves that there are two, and only if no pending conf change could allow a quorum
//! without it. The member then starts only in states in which etcd would. An etcd peer reports no pending changes, so
//! its member list is trusted, and nothing is copied from it.
//!
//! If the member is empty and has `--auto-rejoin`, or its database is ahead of its WAL, it installs the other voter's
//! database. A replay from the start could pass through a membership in which it is the only voter, and its own
//! database could be from before a restore. It moves its own database aside only if the other voter's log has that
//! index and term or begins after them, and its intact rows match.
//!
//! # Empty members
//!
//! **A refusal must not let empty members bootstrap the cluster again.** etcd starts on a missing or shortened WAL, and
//! its member list then rejects their first start. While no peer runs, a member that refuses such a WAL therefore waits
//! ten minutes before it exits, and reports that it has run.
//!
//! With `--auto-rejoin`, an empty member founds a cluster only if a quorum confirms that it has never run, or if every
//! peer responds and none knows of an earlier run. A member with `--initial-cluster-state=existing` that the others
//! list as unstarted waits only 30 s for a silent peer, because it may be needed for the quorum. That list can be stale, so
//! like every member that starts empty, it then [abstains](varve_raftnode::Published::abstains).
//!
//! # Limits
//!
//! The guide's `recovery-limits.md` has those of a single fault. `evidence::pairing` and `repair::difference` have their
//! own, as do the server's `fork_check::lineage` and `member::replace`, and the Raft node's `abstention`.
//!
//! - A peer is no donor if its WAL lacks this member's last committed entry, or if it cannot dial this member's
//!   registered peer URL.
//! - Empty members still bootstrap if the member that refuses its WAL is not listening yet, or takes over 2 s to respond.
//!   So do those without `--auto-rejoin` after a member with it has exited, and all members once all are empty.
//! - An empty member that starts before any restored peer does not notice the restore, unless it has `--auto-rejoin`.
//! - A restored member exits if etcd ran it without receiving anything from the leader, and its peers list it as started.
//! - With `--snapshot-count` below the number of initial members, etcd writes a snapshot in term 1. That looks like a
//!   restore, so the member exits beside its running cluster.
mod evidence;
mod explain;

use std::time::Duration;

pub use self::evidence::{
    Archived, Evidence, Flags, Listing, Match, Peer, Progress, Running, Seen, Source, Standing,
};
pub use self::explain::{Circumstances, explain};
use crate::evidence::{Db, Finding, Log, Restore};

/// How long to wait for a peer that could be a source, or could confirm a finding.
pub const PEER_WAIT: Duration = Duration::from_secs(30);
/// How long a member without a WAL waits for its cluster.
pub const REJOIN_WAIT: Duration = Duration::from_mins(10);

/// A peer is identified by its position in [`Evidence::peers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// Start as etcd would.
    Start,
    /// Start without the saved index, so that every row is read.
    Reindex,
    /// Start with an edited database file, and compute its checksums again.
    Adopt,
    /// Start with an empty log, and get the restored database from the leader.
    Join(usize),
    /// Replace the database with the partner's, and continue the log from there under the old ID.
    Fetch(usize),
    /// Move a restored WAL to `--wal-dir`, and examine the files again.
    MoveLog,
    /// Find out what the archive has, and decide again.
    ReadArchive,
    /// Restore the empty directory from the archive, and examine the files again.
    RestoreArchive,
    /// Replace the database with a peer's.
    Copy(usize),
    Rebuild(Source),
    /// Have the cluster replace this member, then move its files aside.
    Rejoin(usize),
    Wait,
    /// Exit and leave the files as they are.
    Stop(Reason),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The database is unusable, and there is no proven source or repair is off.
    Database,
    /// The database is missing, outdated or unidentified, or the WAL is another one's. A volume may only be unmounted.
    Unpaired,
    /// The WAL is unusable, and a rejoin is off or impossible.
    Log,
    /// The member has no data, and its cluster is not known to be new.
    NoData,
    /// The member has no data, and the recovered cluster that it must join does not respond or does not list it.
    Following,
    /// The member would elect itself beside the cluster that it belongs to.
    NotAlone,
    Removed,
    /// The member has no data, and cannot tell whether the cluster at its peers' URLs is its own.
    OtherToken,
    OtherHistory,
    /// The member was restored, but its peers run the cluster from before the restore.
    RestoreBesideCluster,
    /// The database was restored, but the WAL was not.
    RestoreBesideLog,
    RestoreUnfinished,
    /// The member has no data, and the archive may have it.
    Archive,
    /// The other of two voters contradicts this member's database.
    PartnerDiffers,
    /// A forced cluster would lack writes that the replaced database has.
    CatchingUp,
    /// Repeated repairs have not made the member ready.
    Exhausted,
    /// The same files keep failing to open.
    Stuck,
}

pub fn decide(evidence: &Evidence) -> Plan {
    let (flags, local) = (evidence.flags, evidence.local);
    let is_intact = local.database == Db::Intact;
    let plan = match (local.log, local.finding) {
        _ if evidence.progress.is_stuck => Plan::Stop(Reason::Stuck),
        _ if local.has_no_data()
            && evidence.progress.is_following
            && local.restore != Restore::Unfinished =>
        {
            evidence.after_follow()
        }
        _ if local.has_no_data() => evidence.with_archive(),
        _ if local.restore == Restore::Unfinished => Plan::Stop(Reason::RestoreUnfinished),
        (Log::BeforeRestore, _) => Plan::Stop(Reason::RestoreBesideLog),
        (Log::Misplaced, _) => Plan::MoveLog,
        (Log::Foreign, _) => Plan::Stop(Reason::Unpaired),
        _ if local.database.is_unpaired() => Plan::Stop(Reason::Unpaired),
        _ if flags.force_new_cluster && evidence.progress.is_catching_up => {
            Plan::Stop(Reason::CatchingUp)
        }
        // The only voter, or one that is about to be, continues from its database.
        (Log::Shortened, _)
            if is_intact && (flags.force_new_cluster || evidence.peers.is_empty()) =>
        {
            evidence.with_log()
        }
        (Log::Missing | Log::Corrupt | Log::Shortened, _) => evidence.without_log(),
        (Log::Intact, _) if flags.force_new_cluster => evidence.with_log(),
        (Log::Intact, _) if local.restore == Restore::Fresh => evidence.after_restore(),
        (Log::Intact, Finding::LostEntries) => evidence.after_lost_entries(),
        (Log::Intact, Finding::Replaced) => evidence.without_log(),
        (Log::Intact, _) => evidence.with_log(),
    };
    if evidence.would_split_cluster(plan) {
        return Plan::Stop(Reason::NotAlone);
    }
    let is_repair = matches!(
        plan,
        Plan::Copy(_) | Plan::Fetch(_) | Plan::Rebuild(_) | Plan::Rejoin(_)
    );
    if is_repair && evidence.progress.is_exhausted {
        return Plan::Stop(Reason::Exhausted);
    }
    plan
}

impl Evidence {
    fn find(&self, test: impl Fn(Running) -> bool) -> Option<usize> {
        let is_match = |peer: &Peer| matches!(peer, Peer::Running(running) if test(*running));
        self.peers.iter().position(is_match)
    }

    pub fn any(&self, test: impl Fn(Running) -> bool) -> bool {
        self.find(test).is_some()
    }

    fn has_running_peer(&self) -> bool {
        self.any(|_| true)
    }

    /// Whether the flags would create a cluster, and nothing shows that it has run before.
    pub fn may_be_new_cluster(&self) -> bool {
        self.flags.founds_cluster && self.progress.seen == Seen::Nothing && !self.has_running_peer()
    }

    /// Whether a peer may yet start running.
    fn awaits_peer(&self) -> bool {
        let is_awaited = |peer: &Peer| matches!(peer, Peer::Silent | Peer::Starting { .. });
        self.peers.iter().any(is_awaited)
    }

    /// The other of two voters. No quorum can replace this member then, but it can safely keep its ID.
    pub fn partner(&self) -> Option<(usize, Running)> {
        let at = self.find(|peer| peer.is_partner)?;
        match self.peers[at] {
            // A quorum without this member shows that the partner's member list is out of date.
            Peer::Running(peer) if !self.any(|peer| peer.is_current) => Some((at, peer)),
            _ => None,
        }
    }

    /// Only the peers can refute that a sole voter has a cluster, so having none to ask refutes nothing.
    fn would_split_cluster(&self, plan: Plan) -> bool {
        let runs_alone = !matches!(
            plan,
            Plan::Stop(_)
                | Plan::Wait
                | Plan::ReadArchive
                | Plan::Join(_)
                | Plan::Fetch(_)
                | Plan::Rejoin(_)
        );
        let is_gone = |peer: &Peer| matches!(peer, Peer::Empty | Peer::Foreign);
        let is_refuted =
            self.local.has_no_data() && !self.peers.is_empty() && self.peers.iter().all(is_gone);
        self.progress.is_contested && runs_alone && !is_refuted
    }

    fn wait_or(&self, limit: Duration, plan: Plan) -> Plan {
        if self.waited < limit {
            Plan::Wait
        } else {
            plan
        }
    }

    /// A member that may rejoin consults the archive only if its cluster lets it start.
    fn with_archive(&self) -> Plan {
        let is_unfinished = self.local.restore == Restore::Unfinished;
        let plan = self.without_data();
        let asks_first = self.flags.auto_rejoin && !self.peers.is_empty() && !is_unfinished;
        match self.progress.archive {
            // The restored peer has newer data than the archive can have.
            _ if matches!(plan, Plan::Join(_)) && !is_unfinished => plan,
            _ if asks_first && plan != Plan::Start => plan,
            Archived::Unread => Plan::ReadArchive,
            Archived::Own if self.peers.is_empty() && self.flags.restores_archive => {
                Plan::RestoreArchive
            }
            Archived::Own | Archived::Unclear => Plan::Stop(Reason::Archive),
            Archived::Nothing if is_unfinished => Plan::Stop(Reason::RestoreUnfinished),
            Archived::Nothing => plan,
        }
    }

    /// Every running peer belongs to the recovered cluster. Neither the flags nor the archive may create another one.
    fn after_follow(&self) -> Plan {
        let has_run = |peer: Running| peer.listing.has_run();
        if self.any(has_run) {
            return if self.flags.auto_rejoin {
                self.rejoin(has_run, Reason::NoData)
            } else {
                Plan::Stop(Reason::NoData)
            };
        }
        // A silent peer is not awaited, because the flags may list members that the recovery left out.
        match self.find(|peer| peer.listing == Listing::Unstarted) {
            Some(peer) => Plan::Join(peer),
            None => self.wait_or(REJOIN_WAIT, Plan::Stop(Reason::Following)),
        }
    }

    /// An empty directory is a first start, a wiped volume or one that is not mounted yet.
    fn without_data(&self) -> Plan {
        let flags = self.flags;
        if flags.force_new_cluster {
            return Plan::Start;
        }
        let is_known = |peer: Running| match peer.listing {
            Listing::Started | Listing::Replacement => true,
            Listing::Unstarted => self.local.finding == Finding::LostEntries,
            Listing::Absent | Listing::Other => false,
        };
        if self.any(is_known) {
            // With the state `new`, etcd refuses too. A volume that is not mounted yet could hold a forced cluster.
            return match self.partner().filter(|_| flags.is_declared_existing) {
                _ if !flags.auto_rejoin => Plan::Start,
                Some((_, peer)) if peer.log == Match::Unreported => Plan::Start,
                Some((at, peer)) if !peer.has_failed => Plan::Fetch(at),
                _ => self.rejoin(is_known, Reason::NoData),
            };
        }
        // If it is this member's cluster after all, a first start would vote under the old ID or found a second one.
        if flags.auto_rejoin && self.peers.contains(&Peer::OtherToken) {
            let stop = Plan::Stop(Reason::OtherToken);
            return if flags.founds_cluster {
                self.wait_or(REJOIN_WAIT, stop)
            } else {
                stop
            };
        }
        let is_unstarted = |peer: Running| peer.listing == Listing::Unstarted;
        // A peer without a quorum may have missed this member's first start.
        let is_credible = |peer: Running| peer.is_current || !self.awaits_peer();
        if flags.founds_cluster {
            // An empty database under the same log would be served as if it were the restored one.
            if let Some(peer) = self.find(|peer| {
                peer.is_restored && is_unstarted(peer) && (!flags.auto_rejoin || is_credible(peer))
            }) {
                return Plan::Join(peer);
            }
            let is_restored =
                |peer: &Peer| matches!(peer, Peer::Starting { is_restored, .. } if *is_restored);
            if self.peers.iter().any(is_restored) && self.waited < PEER_WAIT {
                return Plan::Wait;
            }
            // etcd would be running on that peer's data, and would reject this start.
            if self.progress.seen != Seen::Nothing && !flags.auto_rejoin && !self.has_running_peer()
            {
                return self.wait_or(PEER_WAIT, Plan::Stop(Reason::NoData));
            }
        }
        // An added member may be needed for the quorum, so its wait is short. etcd does not report whether it has one.
        let is_added = |peer: Running| {
            !flags.founds_cluster && (peer.log == Match::Unreported || self.waited >= PEER_WAIT)
        };
        if !flags.auto_rejoin
            || self.any(|peer| is_unstarted(peer) && (peer.is_current || is_added(peer)))
        {
            return Plan::Start;
        }
        let is_absent = |peer: Running| peer.listing == Listing::Absent;
        if flags.founds_cluster && self.any(|peer| is_absent(peer) && peer.is_current) {
            return Plan::Stop(Reason::Removed);
        }
        // A peer that does not respond could hold the data.
        if self.awaits_peer() || flags.founds_cluster && self.any(is_absent) {
            return self.wait_or(REJOIN_WAIT, Plan::Stop(Reason::NoData));
        }
        // The last peer with data has lost it during the wait. etcd would have exited while that peer ran.
        if flags.founds_cluster && self.progress.seen == Seen::OwnRun {
            return Plan::Stop(Reason::NoData);
        }
        Plan::Start
    }

    /// A member that has lost entries must not vote under its ID again, unless it has a partner.
    fn without_log(&self) -> Plan {
        if self.flags.force_new_cluster || self.local.restore == Restore::Fresh {
            return Plan::Stop(Reason::Log);
        }
        if self.any(|peer| peer.log == Match::Different) && !self.any(|p| p.log == Match::Same) {
            return Plan::Stop(Reason::OtherHistory);
        }
        let is_gone = |peer: Running| matches!(peer.listing, Listing::Absent | Listing::Other);
        if self.any(|peer| is_gone(peer) && peer.is_current) {
            return Plan::Stop(Reason::Removed);
        }
        let etcd_starts = self.local.log == Log::Shortened
            || self.local.log == Log::Missing && self.flags.is_declared_existing;
        if etcd_starts && self.local.is_one_of_two && self.flags.auto_repair {
            let may_improve = match self.partner() {
                Some((_, peer)) if peer.standing == Some(Standing::Disputed) => {
                    return Plan::Stop(Reason::PartnerDiffers);
                }
                Some((at, peer)) if self.may_fetch_from(peer) => return Plan::Fetch(at),
                Some((_, peer)) => peer.has_failed,
                None => self.awaits_peer(),
            };
            if may_improve && self.waited < PEER_WAIT {
                return Plan::Wait;
            }
        }
        if !self.flags.auto_rejoin {
            let stop = Plan::Stop(Reason::Log);
            return if self.guards_cluster() {
                self.wait_or(REJOIN_WAIT, stop)
            } else {
                stop
            };
        }
        let has_everything = |peer: Running| matches!(peer.log, Match::Same | Match::Purged);
        self.rejoin(|peer| has_everything(peer) && !is_gone(peer), Reason::Log)
    }

    /// Whether an exit could let empty peers bootstrap the cluster again. etcd would run on these files, and its
    /// member list would stop them. Any running peer does the same, and a single peer is not a quorum.
    fn guards_cluster(&self) -> bool {
        let etcd_starts_alone = match self.local.log {
            Log::Missing => self.flags.founds_cluster,
            log => log != Log::Corrupt,
        };
        let own = |peer: &&Peer| !matches!(peer, Peer::Foreign | Peer::OtherToken);
        etcd_starts_alone && !self.has_running_peer() && self.peers.iter().filter(own).count() > 1
    }

    /// Whether the partner has everything that this member's database has, and is not from before its restore.
    fn may_fetch_from(&self, partner: Running) -> bool {
        let is_same_history = match partner.log {
            Match::Same | Match::Behind => true,
            Match::Purged | Match::Unknown => {
                self.local.restore == Restore::None || partner.is_restored
            }
            Match::Different | Match::Unreported => false,
        };
        is_same_history && partner.has_lost_entries && !partner.has_failed
    }

    fn rejoin(&self, is_host: impl Fn(Running) -> bool, reason: Reason) -> Plan {
        if let Some(peer) = self.find(|peer| is_host(peer) && !peer.has_failed) {
            return Plan::Rejoin(peer);
        }
        if self.awaits_peer() || self.any(|peer| peer.log != Match::Unreported) {
            return self.wait_or(REJOIN_WAIT, Plan::Stop(reason));
        }
        Plan::Stop(reason)
    }

    /// A restored member has the IDs of the cluster that it replaces, whose leader would overwrite it.
    fn after_restore(&self) -> Plan {
        if !self.flags.checks_restore {
            return self.with_log();
        }
        if self.any(|peer| peer.listing.has_run()) {
            return Plan::Stop(Reason::RestoreBesideCluster);
        }
        let may_be_old = |peer: &Peer| {
            matches!(
                peer,
                Peer::Silent
                    | Peer::Starting {
                        is_restored: false,
                        ..
                    }
            )
        };
        if self.flags.auto_rejoin && self.peers.iter().any(may_be_old) {
            return self.wait_or(PEER_WAIT, self.with_log());
        }
        self.with_log()
    }

    /// The finding holds only while a peer can have the entries. All members may have been rolled back since.
    fn after_lost_entries(&self) -> Plan {
        if self.any(|peer| peer.log == Match::Different && (peer.is_current || peer.is_partner)) {
            return Plan::Stop(Reason::OtherHistory);
        }
        if self.partner().is_some() {
            return self.with_log();
        }
        if self.any(|peer| {
            peer.log == Match::Unreported || peer.has_lost_entries && peer.log != Match::Different
        }) {
            return self.without_log();
        }
        let may_have_them = |peer: &Peer| match peer {
            Peer::Starting {
                has_lost_entries, ..
            } => *has_lost_entries,
            other => *other == Peer::Silent,
        };
        if self.peers.iter().any(may_have_them) {
            return self.wait_or(PEER_WAIT, self.without_log());
        }
        self.with_log()
    }

    fn with_log(&self) -> Plan {
        let local = self.local;
        let is_unusable = matches!(local.database, Db::Corrupt | Db::Edited)
            || local.finding == Finding::StartFails;
        if !is_unusable {
            return match local.finding {
                Finding::Corruption => Plan::Reindex,
                Finding::Outvoted if self.flags.auto_repair => self.after_outvote(),
                _ => Plan::Start,
            };
        }
        // Adopting is final, so it does not follow a failure that can pass.
        let without_source = if local.database == Db::Edited && !self.progress.has_disk_error {
            Plan::Adopt
        } else {
            Plan::Stop(Reason::Database)
        };
        if !self.flags.auto_repair {
            return without_source;
        }
        if let Some(peer) = self.find(|peer| self.is_confirmed_donor(peer)) {
            return Plan::Copy(peer);
        }
        if let Some(source) = self.progress.source.filter(|_| local.knows_extent) {
            return Plan::Rebuild(source);
        }
        let may_improve = |peer: Running| {
            peer.has_failed
                || peer.log == Match::Unknown
                || !local.knows_extent && !peer.is_current && peer.log == Match::Same
        };
        if !self.flags.force_new_cluster
            && (self.awaits_peer() || self.any(may_improve))
            && self.waited < PEER_WAIT
        {
            return Plan::Wait;
        }
        let is_undisputed = |peer: Running| {
            matches!(
                peer.standing,
                Some(Standing::Confirmed | Standing::Unconfirmed)
            )
        };
        self.find(|peer| self.is_donor(peer) && is_undisputed(peer))
            .map_or(without_source, Plan::Copy)
    }

    /// The database passes its checksums, so only a confirmed copy is better.
    fn after_outvote(&self) -> Plan {
        // The other members may be the ones that were not restored.
        if self.flags.force_new_cluster || self.local.restore != Restore::None {
            return Plan::Start;
        }
        match self.find(|peer| self.is_confirmed_donor(peer)) {
            Some(peer) => Plan::Copy(peer),
            None if self.awaits_peer() || self.any(|peer| peer.has_failed) => {
                self.wait_or(PEER_WAIT, Plan::Start)
            }
            None => Plan::Start,
        }
    }

    /// Whether the peer's database, followed by this member's WAL, has everything that this member acknowledged.
    fn is_donor(&self, peer: Running) -> bool {
        !self.flags.force_new_cluster
            && matches!(peer.log, Match::Same | Match::Behind)
            && matches!(peer.listing, Listing::Started | Listing::Unstarted)
            && (self.local.knows_extent || peer.is_current)
            && !peer.has_failed
    }

    fn is_confirmed_donor(&self, peer: Running) -> bool {
        self.is_donor(peer) && peer.log == Match::Same && peer.standing == Some(Standing::Confirmed)
    }
}

#[cfg(test)]
mod tests;
