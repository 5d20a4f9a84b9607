//! The results of each learner's background hash comparisons with the voters.
use std::time::UNIX_EPOCH;

use super::{Examined, Finding, seconds};

const MATCHED: &str = "varve_hash_matched_revision";
const MISMATCHED: &str = "varve_hash_mismatched_revision";
const MATCHED_AT: &str = "varve_hash_matched_timestamp_seconds";
/// The longest pause between scans is 4 hours. `VarveLearnerNotCompared` has the same threshold.
const STALE_SECONDS: f64 = 6.0 * 3600.0;

pub(super) fn diagnose(members: &[Examined<'_>]) -> Vec<Finding> {
    let learners = members.iter().filter(|it| it.member.is_learner);
    let pairs = learners.flat_map(|learner| members.iter().map(move |voter| (learner, voter)));
    pairs
        .filter_map(|(learner, voter)| result(learner, voter))
        .collect()
}

fn result(learner: &Examined<'_>, voter: &Examined<'_>) -> Option<Finding> {
    let (metrics, id) = (learner.metrics?, format!("{:x}", voter.member.id));
    metrics.values_of(MATCHED, "peer").get(&id)?;
    let label = format!("peer=\"{id}\"");
    let [matched, mismatched] =
        [MATCHED, MISMATCHED].map(|name| metrics.sum_where(name, &[&label]));
    let (name, peer) = (learner.name(), voter.name());
    let last_match = if matched > 0.0 {
        format!("The last matching revision is {matched}.")
    } else {
        "No revision has matched since the learner started.".to_owned()
    };
    let differs = mismatched >= matched && learner.gauge("varve_hash_mismatch") > Some(0.0);
    Some(if mismatched > 0.0 && differs {
        Finding::bad(
            format!("Learner {name} differs from member {peer} at revision {mismatched}"),
            last_match,
        )
        .step("If the learner matches the other voters, replace that member.")
        .step("Otherwise, keep the learner's data directory and log, and do not promote it.")
    } else if mismatched > 0.0 {
        Finding::note(format!("Learner {name} differed from member {peer} at revision {mismatched}"), last_match)
            .step("Find the cause before you promote the learner. A compaction may have removed the difference.")
    } else if let Some(why) = stall(learner).filter(|_| matched > 0.0) {
        Finding::note(
            format!("Learner {name}'s match with member {peer} may be out of date"),
            format!("{why} {last_match}"),
        )
        .step("If this persists, look for the reason in the learner's log.")
    } else if matched > 0.0 {
        Finding::good(format!(
            "Learner {name} last matched member {peer} at revision {matched}"
        ))
    } else {
        Finding::note(
            format!("Learner {name} has not been compared with member {peer}"),
            last_match,
        )
        .step("If this persists, look for the reason in the learner's log.")
    })
}

/// Why earlier matches may no longer hold. Voters are scanned in turn, so only the newest match has an age limit.
fn stall(learner: &Examined<'_>) -> Option<String> {
    if let Some(count) = learner
        .gauge("varve_hash_uncompared_peers")
        .filter(|count| *count > 0.0)
    {
        return Some(format!(
            "The last attempt could not compare {count} of the voters."
        ));
    }
    let metrics = learner.metrics?;
    let peers = metrics.values_of(MATCHED_AT, "peer");
    let times = peers
        .iter()
        .map(|id| metrics.sum_where(MATCHED_AT, &[&format!("peer=\"{id}\"")]));
    let age = UNIX_EPOCH.elapsed().ok()?.as_secs_f64() - times.max_by(f64::total_cmp)?;
    (age > STALE_SECONDS).then(|| format!("No voter has matched for {}.", seconds(age)))
}
