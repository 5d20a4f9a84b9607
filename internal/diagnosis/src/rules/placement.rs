//! Leader priorities and the round-trip times between members.
use super::members::leaders;
use super::{Examined, Finding, seconds};

const PRIORITY: &str = "varve_server_leader_priority";
const DEFAULT_PRIORITY: f64 = 1.0;
const ROUND_TRIP: &str = "etcd_network_peer_round_trip_time_seconds";

pub(super) fn diagnose(members: &[Examined<'_>]) -> Vec<Finding> {
    let voters: Vec<_> = members
        .iter()
        .filter(|it| !it.member.is_learner)
        .copied()
        .collect();
    let mut found: Vec<_> = priorities(&voters).into_iter().collect();
    found.extend(misplaced_leader(&voters));
    found.extend(
        members
            .iter()
            .filter_map(|member| round_trips(member, members)),
    );
    found
}

/// etcd members have the default priority.
fn priority(member: &Examined<'_>) -> Option<f64> {
    Some(member.metrics?.sum(PRIORITY).unwrap_or(DEFAULT_PRIORITY))
}

fn priorities(voters: &[Examined<'_>]) -> Option<Finding> {
    voters
        .iter()
        .filter_map(priority)
        .find(|it| it.total_cmp(&DEFAULT_PRIORITY).is_ne())?;
    let list = voters.iter().map(|voter| match priority(voter) {
        None => format!("{} unknown", voter.name()),
        Some(0.0) => format!("{} 0 (arbiter)", voter.name()),
        Some(priority) => format!("{} {priority}", voter.name()),
    });
    Some(Finding::good(format!(
        "Leader priorities: {}",
        list.collect::<Vec<_>>().join(", ")
    )))
}

fn misplaced_leader(voters: &[Examined<'_>]) -> Option<Finding> {
    let ids = leaders(voters);
    let leader = voters.iter().find(|it| ids == [it.member.id])?;
    let (name, own) = (leader.name(), priority(leader)?);
    let finding = if own < DEFAULT_PRIORITY {
        Finding::note(
            format!("The arbiter, member {name}, is the leader"),
            "Every write and linearizable read goes through it.",
        )
    } else {
        let preferred = voters.iter().find(|it| priority(it) > Some(own))?;
        Finding::note(
            format!(
                "Member {name} leads, although member {} has a higher priority",
                preferred.name()
            ),
            "",
        )
    };
    Some(finding.step(if leader.gauge(PRIORITY).is_some() {
        "This is normal after an election or a move-leader. If it persists, check the other voters' disks, lag and --leader-priority."
    } else {
        "The leader runs etcd, which ignores priorities. Use varvectl move-leader."
    }))
}

fn round_trips(from: &Examined<'_>, members: &[Examined<'_>]) -> Option<Finding> {
    let metrics = from.metrics?;
    let times = members.iter().filter_map(|to| {
        let label = format!("To=\"{:x}\"", to.member.id);
        let [sum, count] = ["sum", "count"]
            .map(|part| metrics.sum_where(&format!("{ROUND_TRIP}_{part}"), &[&label]));
        (sum > 0.0).then(|| format!("{} to {}", seconds(sum / count), to.name()))
    });
    let times = times.collect::<Vec<_>>().join(", ");
    (!times.is_empty()).then(|| {
        Finding::good(format!(
            "Mean peer round-trip time from {}: {times}",
            from.name()
        ))
    })
}
