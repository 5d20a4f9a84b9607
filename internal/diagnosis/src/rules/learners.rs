//! How current each learner is, and whether `--max-learners` leaves a slot for a rejoin.
use super::members::LAG;
use super::{Examined, Finding, seconds};
use crate::units::number;

const MAX_LEARNERS: &str = "varve_server_max_learners";
/// Seconds of lag, or without leader contact, from which a learner counts as stale.
const STALE_SECONDS: f64 = 10.0;

pub(super) fn diagnose(members: &[Examined<'_>]) -> Vec<Finding> {
    let learners = members.iter().filter(|it| it.member.is_learner);
    let mut found: Vec<_> = learners.filter_map(|it| progress(it, members)).collect();
    found.extend(unequal_limits(members));
    found.extend(rejoin_slot(members));
    found
}

fn progress(learner: &Examined<'_>, members: &[Examined<'_>]) -> Option<Finding> {
    let (name, status) = (learner.name(), learner.status.ok()?);
    let voters = members.iter().filter(|it| !it.member.is_learner);
    let newest = voters
        .filter_map(|it| Some(it.status.ok()?.raft_index))
        .max();
    let behind = newest.map(|index| index.saturating_sub(status.raft_applied_index));
    // Only a serving learner measures its lag. Others report 0.
    let lag = learner
        .gauge("varve_server_replication_lag_seconds")
        .filter(|lag| *lag > 0.0);
    let contact = learner.gauge("varve_server_leader_contact_age_seconds");

    let mut facts = vec![match behind {
        Some(1) => "1 entry behind".to_owned(),
        Some(count) => format!(
            "{} entries behind",
            number(i64::try_from(count).unwrap_or(i64::MAX))
        ),
        None => "no voter to compare with".to_owned(),
    }];
    facts.extend(lag.map(|lag| format!("last known to be current {} ago", seconds(lag))));
    facts.push(match contact {
        Some(age) => format!("last leader contact {} ago", seconds(age)),
        None => "leader contact not reported".to_owned(),
    });
    let facts = facts.join(", ");
    let (problem, step) = if status.leader == 0 || contact > Some(STALE_SECONDS) {
        (
            "has no contact with a leader",
            "Check the connection between its peer URLs and the leader's.",
        )
    } else if lag > Some(STALE_SECONDS) || behind > Some(LAG) {
        ("is lagging", "Check its disk, CPU and network.")
    } else {
        return Some(Finding::good(format!("Learner {name}: {facts}")));
    };
    let why = "Its data may be stale. Learners do not affect quorum.";
    Some(Finding::bad(format!("Learner {name} {problem}: {facts}"), why).step(step))
}

fn unequal_limits(members: &[Examined<'_>]) -> Option<Finding> {
    const WHY: &str = "etcd members check their own limit when they apply a change, so their member lists can diverge. Otherwise, the limit depends on the endpoint.";
    const STEP: &str = "Set the same --max-learners on every member before you add a learner.";
    let limits = || {
        members
            .iter()
            .filter_map(|it| Some((it, it.gauge(MAX_LEARNERS)?)))
    };
    let (_, first) = limits().next()?;
    if limits().any(|(_, limit)| limit.total_cmp(&first).is_ne()) {
        let list: Vec<_> = limits()
            .map(|(it, limit)| format!("{} has {limit}", it.name()))
            .collect();
        return Some(
            Finding::bad(format!("--max-learners differs: {}", list.join(", ")), WHY).step(STEP),
        );
    }
    // etcd does not export its limit, which is 1 by default.
    let unknown = members
        .iter()
        .filter(|it| it.metrics.is_some() && it.gauge(MAX_LEARNERS).is_none());
    let unknown: Vec<_> = unknown.map(Examined::name).collect();
    (first > 1.0 && !unknown.is_empty()).then(|| {
        let what = format!(
            "--max-learners is {first}, but could not be checked on {}",
            unknown.join(", ")
        );
        Finding::note(what, WHY).step(STEP)
    })
}

fn rejoin_slot(members: &[Examined<'_>]) -> Option<Finding> {
    members
        .iter()
        .find(|it| !it.member.is_learner && it.gauge("varve_server_auto_rejoin") > Some(0.0))?;
    let limit = members
        .iter()
        .filter_map(|it| it.gauge(MAX_LEARNERS))
        .min_by(f64::total_cmp)?;
    let learners = members.iter().filter(|it| it.member.is_learner);
    let names: Vec<_> = learners.map(Examined::name).collect();
    let is_silent = |it: &&Examined<'_>| {
        it.status.is_ok() && it.metrics.is_some() && it.gauge(MAX_LEARNERS).is_none()
    };
    let silent: Vec<_> = members
        .iter()
        .filter(is_silent)
        .map(Examined::name)
        .collect();
    if !names.is_empty() && !silent.is_empty() {
        let why = format!(
            "The learners are [{}], and [{}] run etcd, which does not report --max-learners. Raising the limit does not help.",
            names.join(", "),
            silent.join(", ")
        );
        return Some(
            Finding::note("A learner blocks --auto-rejoin", why)
                .step("If a voter loses its data, remove the learners until it has rejoined."),
        );
    }
    let count = f64::from(u32::try_from(names.len()).ok()?);
    (count >= limit).then(|| {
        Finding::note(
            "No learner slot is free for --auto-rejoin",
            format!("--max-learners is {limit}, and the learners are [{}]. A voter that loses its data cannot rejoin.", names.join(", ")),
        )
        .step(format!("If the learners are permanent, set --max-learners={} on every member.", names.len() + 1))
    })
}
