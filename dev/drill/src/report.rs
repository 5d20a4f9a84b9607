//! Formats verdicts.

use std::path::Path;
use std::time::Duration;

use crate::finding::Finding;
use crate::judge::Verdict;
use crate::plan::Plan;

/// One line for a plan's verdict.
pub(crate) fn summary(label: &str, verdict: &Verdict, took: Duration, total: Duration) -> String {
    let result = match verdict {
        Verdict::Failed(finding) => format!("FAILED {} at step {}", checks(finding), finding.step),
        Verdict::Passed(accepted) => {
            let notes = accepted.iter().filter_map(|(finding, reason)| {
                Some(format!(
                    "; {:?} in the listed case {:?} ({reason})",
                    finding.symptom, finding.case?
                ))
            });
            format!("passed{}", notes.collect::<String>())
        }
    };
    format!(
        "[{:4} s] {label} ({} s): {result}",
        total.as_secs(),
        took.as_secs()
    )
}

/// Instructions for reproducing a failure. `saved` is the plan's file.
pub(crate) fn failure(label: &str, plan: &Plan, finding: &Finding, saved: &Path) -> String {
    format!(
        "\n{label} fails {}:\n{plan}\nAt step {}: {}\nLogs: {}\nReplay: cargo xtask drill --replay {}\n",
        checks(finding),
        finding.step,
        finding.text,
        saved.parent().unwrap_or(saved).display(),
        saved.display()
    )
}

fn checks(finding: &Finding) -> String {
    let Finding { check, symptom, .. } = finding;
    match finding.case {
        Some(_) => format!("checks {check} and 6 ({symptom:?})"),
        None => format!("check {check} ({symptom:?})"),
    }
}
