//! Who answers, who leads, and who keeps up.
use std::collections::BTreeMap;

use super::{Cluster, Examined, Finding};
use crate::failure::{Cause, Refusal, plain};
use crate::remedy::{Remedy, Subject};
use crate::units::number;

/// Entries that a healthy member may be behind.
pub(super) const LAG: u64 = 5_000;

/// The advice for a learner whose voters do not respond.
pub const PROMOTE_STANDBY: &str = "If all voters are permanently lost and a learner survives, follow \"Promote the standby\" in the guide, which uses varve recover --alone.";

/// The summary when the voters that were not checked may have a leader among themselves.
pub const NO_LEADER_SEEN: &str = "The members that could be checked have no leader";

const OTHER_CLUSTER_STEP: &str = "Clients that discover this URL use the other cluster's data. Find out whether the member was promoted or restored, or its address was reused.";

/// Findings about quorum and leadership.
pub(super) fn availability(members: &[Examined<'_>]) -> Vec<Finding> {
    // A gRPC proxy lists itself, without an ID, instead of the members.
    if members.iter().any(|it| it.member.id == 0) {
        let finding = Finding::bad(
            "The members could not be checked",
            "The endpoint is a gRPC proxy, which hides them.",
        );
        return vec![finding.step("Run varvectl doctor with a member's endpoint.")];
    }
    let mut reachable = members.iter().filter(|it| !it.is_down()).peekable();
    if reachable.peek().is_some() && reachable.all(|it| it.member.is_learner) {
        let finding = Finding::bad(
            "Only learners are reachable",
            "The voters may be down, or may still be serving behind a partition.",
        )
        .step("Check the voters from their own site.")
        .step(PROMOTE_STANDBY);
        return vec![finding];
    }
    let mut found = majority(members);
    found.extend(leader(members));
    found
}

/// Whether too many voting members are unreachable, or no reachable member has a leader.
pub fn lacks_quorum(members: &[Examined<'_>]) -> bool {
    let (_, silent, spare) = count_voters(members);
    silent > spare || leaders(members) == [0]
}

/// Whether the only evidence of quorum loss is unreachable client URLs, as behind a port forward or with failing DNS.
pub fn is_quorum_loss_unproven(members: &[Examined<'_>]) -> bool {
    lacks_quorum(members) && leaders(members) != [0]
}

/// The number of voting members, how many are unreachable, and how many failures the cluster tolerates.
fn count_voters(members: &[Examined<'_>]) -> (usize, usize, usize) {
    let voters = || members.iter().filter(|member| !member.member.is_learner);
    let count = voters().count();
    let silent = voters().filter(|it| it.is_down());
    (count, silent.count(), count.saturating_sub(count / 2 + 1))
}

/// The distinct leader IDs that the members report. 0 means no leader.
///
/// Learners count only if no voter responds, because one that is cut off says nothing about the cluster.
pub(super) fn leaders(members: &[Examined<'_>]) -> Vec<u64> {
    let has_voter = members
        .iter()
        .any(|it| !it.member.is_learner && it.status.is_ok());
    let counted = members
        .iter()
        .filter(|it| !(has_voter && it.member.is_learner));
    let statuses = counted.filter_map(|member| member.status.ok());
    let mut leaders: Vec<u64> = statuses.map(|status| status.leader).collect();
    leaders.sort_unstable();
    leaders.dedup();
    leaders
}

pub(super) fn diagnose(members: &[Examined<'_>], cluster: &Cluster) -> Vec<Finding> {
    let mut found = Vec::new();
    found.extend(members.iter().filter_map(|member| absent(member, cluster)));
    found.extend(members.iter().filter_map(misdirected));
    found.extend(versions(members));
    found.extend(lag(members));
    found
}

/// The finding for a member that has responded, but has a client URL that leads to another cluster.
fn misdirected(member: &Examined<'_>) -> Option<Finding> {
    let why = member
        .bypassed
        .filter(|it| it.cause == Cause::OtherCluster)?;
    let finding = Finding::bad(
        format!(
            "The client URL of member {} leads to another cluster",
            member.name()
        ),
        format!("The member was checked at another address, because {why}."),
    );
    Some(finding.step(OTHER_CLUSTER_STEP))
}

/// The finding for a failure that says nothing about the member's health.
fn unchecked(member: &Examined<'_>) -> Option<Finding> {
    const CHECK_EACH: &str = "Run varvectl doctor with an endpoint of each member, or";
    let why = member.status.err()?;
    let (why, step) = match why.cause {
        Cause::Refused | Cause::TimedOut => return None,
        Cause::TlsRejected(refusal) => (
            format!("Certificate verification failed, so its health is unknown: {why}."),
            match refusal {
                Refusal::Expired => "Check this machine's clock. Then renew the certificate, for example with `varveutl certs renew DIR`, and replace its file.",
                Refusal::ByPeer => "Use a valid client certificate from a CA that this member trusts, with a name that it allows.",
                Refusal::OtherName => "Issue the member a certificate that lists the host of its client URL.",
                Refusal::Untrusted => "Specify the members' CA bundle with --trusted-ca-file (built-in console) or --cacert (varvectl).",
            }.to_owned(),
        ),
        Cause::LoginRejected => (
            format!("It rejected the credentials, so its health is unknown: {why}."),
            "Log in again as a user with the root role.".to_owned(),
        ),
        Cause::OtherCluster => (
            format!("Its health is unknown: {why}."),
            OTHER_CLUSTER_STEP.to_owned(),
        ),
        Cause::OtherMember => (
            format!("Its health is unknown: {why}."),
            format!("{CHECK_EACH} give each member its own --advertise-client-urls."),
        ),
        Cause::OutOfReach => (
            format!("Its health is unknown: {why}."),
            format!("{CHECK_EACH} check its --advertise-client-urls."),
        ),
        Cause::Unknown => (
            format!("Its health is unknown: {}.", plain(&why.text)),
            "Check that the process is running and serves this URL, and read its log.".to_owned(),
        ),
    };
    let what = format!("Member {} could not be checked", member.name());
    Some(Finding::bad(what, why).step(step))
}

/// Every member without a status is a bad finding. Even one that only could not be checked may be down.
fn absent(member: &Examined<'_>, cluster: &Cluster) -> Option<Finding> {
    let (name, id, urls) = (member.name(), member.member.id, &member.member.client_urls);
    let why = member.status.err()?;
    if let Some(found) = unchecked(member) {
        return Some(found);
    }
    let (found, removal) = if urls.is_empty() {
        let why = if member.member.is_learner {
            "It is a learner, so quorum is not affected."
        } else {
            "It counts as a failed voting member until it starts."
        };
        let found = Finding::bad(
            format!("Member {name} was added but has never started"),
            why,
        );
        (
            found.step("Start it with --join, or with --initial-cluster-state existing."),
            "If it is not needed, remove it:",
        )
    } else {
        let found = Finding::bad(
            format!("Member {name} is unreachable"),
            format!("{}.", plain(&why.text)),
        );
        (
            found.step("Check that the process is running, and read its log."),
            "If its data is lost, remove the member, and then start it empty with --join:",
        )
    };
    if !cluster.has_quorum {
        return Some(found);
    }
    Some(
        found
            .step(removal)
            .step(Remedy::RemoveMember.command(&Subject {
                id,
                ..Subject::default()
            })),
    )
}

/// How many more may be lost.
fn majority(members: &[Examined<'_>]) -> Vec<Finding> {
    let (count, silent, spare) = count_voters(members);
    let mut found = Vec::new();
    let is_incomplete = members
        .iter()
        .any(|it| !it.member.is_learner && it.status.is_err() && !it.is_down());
    match (silent, spare) {
        _ if count == 0 => {}
        (silent, spare) if silent > spare => found.push(quorum_lost(members, silent, count)),
        // An unchecked voter may be down too.
        _ if is_incomplete => {}
        (0, 0) => found.push(Finding::good(format!(
            "Voting members reachable: {count} of {count}; tolerating a failure requires 3"
        ))),
        (0, _) => found.push(Finding::good(format!(
            "Voting members reachable: {count} of {count}; failure tolerance: {spare}"
        ))),
        // Without a leader, the cluster is not available.
        _ if lacks_quorum(members) || leader(members).is_some_and(|it| it.is_bad()) => {}
        (silent, spare) if silent == spare => found.push(Finding::note(
            "The cluster is available, but one more failure will lose quorum",
            "",
        )),
        (silent, spare) => found.push(Finding::good(format!(
            "The cluster is available; remaining failure tolerance: {}",
            spare - silent
        ))),
    }
    if count > 0 && count.is_multiple_of(2) && !lacks_quorum(members) {
        let what = format!(
            "A cluster of {count} voting members tolerates no more failures than a cluster of {}",
            count - 1
        );
        found.push(Finding::note(what, "").step("Use an odd number of voting members."));
    }
    found
}

/// Whether the voters without a status could form a quorum by themselves.
///
/// No error proves that a member is down. A partition, a firewall and a revoked client certificate all look the same.
fn may_hide_quorum(members: &[Examined<'_>]) -> bool {
    let (count, _, _) = count_voters(members);
    let unseen = members
        .iter()
        .filter(|it| !it.member.is_learner && it.status.is_err());
    unseen.count() > count / 2
}

fn quorum_lost(members: &[Examined<'_>], silent: usize, count: usize) -> Finding {
    let summary = format!("Quorum lost: {silent} of {count} voting members unreachable");
    let finding = if may_hide_quorum(members) {
        Finding::bad(
            summary,
            "This is the view from here. If they are running, they may still be serving other clients.",
        )
        .step("Check each of them on its own machine. A partition or a rejected client certificate can look like a failure.")
    } else {
        Finding::bad(summary, "The cluster cannot accept writes.")
    }
    .step("Restart the failed members with their data directories.")
    ;
    if_lost(finding, members)
}

/// Adds the steps for voters that are lost, unless every voter has shown that it is running.
fn if_lost(finding: Finding, members: &[Examined<'_>]) -> Finding {
    let may_be_lost = |it: &Examined<'_>| {
        !it.member.is_learner
            && !matches!(
                it.cause(),
                None | Some(Cause::TlsRejected(_) | Cause::LoginRejected)
            )
    };
    if !members.iter().any(may_be_lost) {
        return finding;
    }
    let finding = finding.step("If they are permanently lost, stop a surviving member, and run varve recover there with its settings. See \"Recover a cluster\" in the guide.");
    if members.iter().any(|it| it.member.is_learner) {
        finding.step(PROMOTE_STANDBY)
    } else {
        finding
    }
}

fn leader(members: &[Examined<'_>]) -> Option<Finding> {
    let (_, silent, spare) = count_voters(members);
    // Otherwise, the finding about the quorum has those steps.
    let advise = |finding| {
        if silent > spare {
            finding
        } else {
            if_lost(finding, members)
        }
    };
    Some(match *leaders(members) {
        [] => return None,
        [0] if may_hide_quorum(members) => advise(Finding::bad(
            NO_LEADER_SEEN,
            "They serve only serializable reads. If the others are running, they may have a quorum without them.",
        )
        .step("Check on the others' own machines that they are running and can connect through their peer URLs.")
        .step("Fix the errors that prevent checking them from here, and check again.")),
        [0] => Finding::bad(
            "The cluster has no leader",
            "Writes and linearizable reads fail. Only serializable reads work.",
        )
        .step("Make sure a quorum of members is running and can connect through their peer URLs."),
        [leader] => {
            let led = members.iter().find(|it| it.member.id == leader);
            let name = led.map_or_else(|| format!("{leader:x}"), Examined::name);
            if led.is_some_and(Examined::is_down) {
                Finding::bad(
                    format!("The leader, member {name}, is unreachable"),
                    "If it has failed, writes stall until the others elect a new leader.",
                )
                .step("Retry in a few seconds. If it stays the leader, check its client URLs.")
            } else if lacks_quorum(members) {
                return None;
            } else {
                Finding::good(format!("Member {name} is the leader"))
            }
        }
        _ => Finding::bad(
            "Members report different leaders",
            "This is normal during a leader election.",
        )
        .step("Retry in a few seconds. If it persists, check connectivity between the peer URLs."),
    })
}

fn versions(members: &[Examined<'_>]) -> Option<Finding> {
    let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for member in members {
        if let Ok(status) = member.status {
            let same = versions.entry(&status.version).or_default();
            same.push(member.name());
        }
    }
    let list = versions.iter();
    let list = list.map(|(version, names)| format!("{version} ({})", names.join(", ")));
    let list = list.collect::<Vec<_>>().join(", ");
    match versions.len() {
        0 => None,
        1 => Some(Finding::good(format!("All members run version {list}"))),
        _ if only_learners_differ(members) => Some(Finding::good(format!(
            "Members run compatible versions: {list}"
        ))),
        _ => {
            let what = format!("Members run different versions: {list}");
            Some(Finding::note(what, "").step("Finish the upgrade."))
        }
    }
}

/// Whether the voters run one release, and the learners a patch release of the same minor version.
fn only_learners_differ(members: &[Examined<'_>]) -> bool {
    let versions = || {
        members
            .iter()
            .filter_map(|it| Some((it.member.is_learner, &it.status.ok()?.version)))
    };
    versions()
        .find(|(is_learner, _)| !is_learner)
        .is_some_and(|(_, voter)| {
            versions().all(|(is_learner, version)| {
                version == voter
                    || is_learner && version.split('.').take(2).eq(voter.split('.').take(2))
            })
        })
}

fn lag(members: &[Examined<'_>]) -> Vec<Finding> {
    let answers = || members.iter().filter_map(|it| Some((it, it.status.ok()?)));
    let Some(newest) = answers().map(|(_, status)| status.raft_index).max() else {
        return Vec::new();
    };
    let late = answers().filter_map(|(member, status)| {
        let behind = newest.saturating_sub(status.raft_applied_index);
        let shown = number(i64::try_from(behind).unwrap_or(i64::MAX));
        let found = Finding::bad(
            format!("Member {} is {shown} entries behind", member.name()),
            "Serializable reads from this member may be stale, and it is not ready to take over as leader.",
        );
        let found = found
            .step("Check its disk and network. Lag is normal shortly after a restart.");
        (behind > LAG).then_some(found)
    });
    let mut found: Vec<Finding> = late.collect();
    if found.is_empty() {
        found.push(Finding::good(format!(
            "No member is more than {LAG} entries behind"
        )));
    }
    found
}
