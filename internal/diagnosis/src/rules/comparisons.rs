//! The results of each learner's background hash comparisons with the voters.
use super::{Examined, Finding};

const MATCHED: &str = "varve_hash_matched_revision";
const MISMATCHED: &str = "varve_hash_mismatched_revision";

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
        Finding::bad(format!("Learner {name} differs from member {peer} at revision {mismatched}"), last_match)
            .step("If the learner matches the other voters, replace that member.")
            .step("Otherwise, move clients off the learner, keep its data directory and log, and do not promote it.")
    } else if mismatched > 0.0 {
        Finding::note(format!("Learner {name} differed from member {peer} at revision {mismatched}"), last_match)
            .step("Find the cause before you promote the learner. A compaction may have removed the difference.")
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
