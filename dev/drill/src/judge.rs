//! Decides whether the findings of a run are the server's fault, by comparing it with etcd: check 6.
//!
//! In a listed case, the drill alternates between the server and etcd, and after each pair of runs it compares their
//! failure rates with Fisher's exact test. The plan fails at p <= 0.01, which takes at least five pairs. It passes once
//! the server has fewer than one extra failure in three runs, or twelve pairs cannot reach that level. After
//! `--time-limit`, a comparison continues only while the server fails every run and etcd none, and otherwise passes as
//! undecided.
//!
//! If the runs are independent and both rates are equal, a plan fails with a probability below 0.7%, and never if both
//! programs always fail. If a race shows in the plan's first run, has a rate of 70% and etcd never fails, it is
//! confirmed over 95% of the time, and at a rate of 50%, over 65% of the time. The tests in `judge/rates.rs` compute
//! these figures.
//!
//! For unavailability, any finding in etcd counts, because serving wrong data is not better than refusing. There is no
//! comparison for `SoleRollback`, for `TornLog` and `TornDatabase`, whose effects depend on file layout and timing, or
//! if etcd could not carry out one of the steps. There is none for `LostQuorum` either, because etcd keeps the data
//! only if the remaining log happens to have every write, or for `BumpedLog`. The server's advice must still work in those cases.

mod rates;

use std::ops::ControlFlow;

use anyhow::Result;

use crate::finding::{Case, Finding, Outcome, Symptom};
use crate::plan::Plan;
use rates::{Decision, Rates};

/// How a finding in a listed case is compared with etcd.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Evidence {
    /// One run of each program, which is enough to guide the shortening of a plan.
    OneRun,
    FailureRates,
}

pub(crate) trait Runner {
    fn run_server(&mut self, plan: &Plan) -> Result<Outcome>;
    /// Returns `None` if there is no etcd to compare with.
    fn run_etcd(&mut self, plan: &Plan) -> Result<Option<Outcome>>;
    fn has_time(&self) -> bool;
}

#[derive(Debug)]
pub(crate) enum Verdict {
    /// Has the findings that a listed case explains, each with the reason for accepting it.
    Passed(Vec<(Finding, String)>),
    /// If the finding has a case, etcd did better.
    Failed(Finding),
}

/// Runs a plan. With `only`, findings with another symptom are not compared.
pub(crate) fn judge(
    runner: &mut impl Runner,
    plan: &Plan,
    evidence: Evidence,
    only: Option<Symptom>,
) -> Result<Verdict> {
    let outcome = runner.run_server(plan)?;
    if let Some(finding) = outcome.unexplained() {
        return Ok(Verdict::Failed(finding.clone()));
    }
    let mut accepted = Vec::new();
    for finding in &outcome.findings {
        if only.is_none_or(|symptom| finding.symptom.resembles(symptom)) {
            match compare(runner, plan, &outcome, finding, evidence)? {
                ControlFlow::Continue(reason) => accepted.push((finding.clone(), reason)),
                ControlFlow::Break(finding) => return Ok(Verdict::Failed(finding)),
            }
        }
    }
    Ok(Verdict::Passed(accepted))
}

/// Continues with the reason for accepting a finding in a listed case, or breaks with a failure.
fn compare(
    runner: &mut impl Runner,
    plan: &Plan,
    outcome: &Outcome,
    finding: &Finding,
    evidence: Evidence,
) -> Result<ControlFlow<Finding, String>> {
    let accept = |reason: &str| Ok(ControlFlow::Continue(reason.to_owned()));
    if !finding.case.is_some_and(Case::applies_to_etcd) {
        return accept("this case has no comparison with etcd");
    }
    // What etcd does in later steps is no excuse.
    let mut plan = plan.clone();
    plan.steps.truncate(finding.step);
    let (mut rates, mut server_fails) = (Rates::default(), true);
    loop {
        let Some(etcd) = runner.run_etcd(&plan)? else {
            return accept("not compared");
        };
        let etcd_fails = fails_too(&etcd, finding.symptom);
        if !etcd_fails && !etcd.skipped.is_subset(&outcome.skipped) {
            return accept("a step does not apply to etcd");
        }
        rates.add(server_fails, etcd_fails);
        let counts = format!(
            "the server fails {} of {} runs, and etcd {}",
            rates.server, rates.runs, rates.etcd
        );
        match rates.decide() {
            Decision::NoEvidence => return accept(&counts),
            Decision::RunAgain if evidence == Evidence::FailureRates => {}
            Decision::RunAgain | Decision::ServerIsWorse => {
                let text = format!("{}\nWith these steps, {counts}.", finding.text);
                return Ok(ControlFlow::Break(Finding {
                    text,
                    ..finding.clone()
                }));
            }
        }
        // A unanimous result is significant after five runs, so it may finish late.
        if !runner.has_time() && !rates.is_unanimous() {
            return accept(&format!("undecided at the time limit: {counts}"));
        }
        let again = runner.run_server(&plan)?;
        if let Some(other) = again.unexplained() {
            return Ok(ControlFlow::Break(other.clone()));
        }
        server_fails = again.shows(finding.symptom);
    }
}

fn fails_too(etcd: &Outcome, symptom: Symptom) -> bool {
    match symptom {
        // Serving is no better than refusing if it serves the wrong data.
        Symptom::Unavailable | Symptom::AdviceFailed => !etcd.findings.is_empty(),
        // A history that has diverged is not checked for leases.
        Symptom::LeaseEndedEarly => etcd.shows(symptom) || etcd.shows(Symptom::Contradiction),
        // A member that does not serve cannot show the forged value.
        Symptom::ForgedValue => !etcd.findings.is_empty() || !etcd.all_served,
        _ => etcd.shows(symptom),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::generate;

    /// Returns prepared outcomes in order.
    struct Canned {
        server: Vec<Outcome>,
        etcd: Vec<Outcome>,
        has_time: bool,
    }

    impl Runner for Canned {
        fn run_server(&mut self, _: &Plan) -> Result<Outcome> {
            Ok(self.server.remove(0))
        }

        fn run_etcd(&mut self, _: &Plan) -> Result<Option<Outcome>> {
            Ok(Some(self.etcd.remove(0)))
        }

        fn has_time(&self) -> bool {
            self.has_time
        }
    }

    fn outcome(symptom: Symptom, case: Option<Case>) -> Outcome {
        let finding = Finding {
            check: 1,
            symptom,
            step: 1,
            history: 0,
            case,
            text: String::new(),
        };
        Outcome {
            findings: vec![finding],
            ..Outcome::default()
        }
    }

    fn fails(server: &[&Outcome], etcd: &[&Outcome]) -> bool {
        fails_with(server, etcd, true)
    }

    fn fails_with(server: &[&Outcome], etcd: &[&Outcome], has_time: bool) -> bool {
        let own = |outcomes: &[&Outcome]| outcomes.iter().copied().cloned().collect();
        let mut runner = Canned {
            server: own(server),
            etcd: own(etcd),
            has_time,
        };
        let verdict = judge(&mut runner, &generate(0), Evidence::FailureRates, None);
        assert!(runner.server.is_empty() && runner.etcd.is_empty());
        matches!(verdict.unwrap(), Verdict::Failed(_))
    }

    #[test]
    fn an_unexplained_finding_fails_without_a_comparison() {
        assert!(fails(&[&outcome(Symptom::Contradiction, None)], &[]));
        assert!(!fails(&[&Outcome::default()], &[]));
    }

    #[test]
    fn a_listed_case_fails_only_if_etcd_fails_significantly_less_often() {
        let (lost, clean) = (
            &outcome(Symptom::Contradiction, Some(Case::LostLog)),
            &Outcome::default(),
        );
        assert!(fails(&[lost; 5], &[clean; 5]));
        assert!(fails(&[lost, clean, lost, lost, lost, lost], &[clean; 6]));
        assert!(fails(
            &[lost; 6],
            &[clean, lost, clean, clean, clean, clean]
        ));
        assert!(!fails(&[lost], &[lost]));
        assert!(!fails(&[lost, clean, clean, clean], &[clean; 4]));
        // Only a unanimous comparison continues after the time limit.
        assert!(fails_with(&[lost; 5], &[clean; 5], false));
        assert!(!fails_with(&[lost, clean], &[clean; 2], false));
    }

    #[test]
    fn a_rollback_of_the_only_member_excuses_lost_writes_but_not_a_failed_start() {
        let lost = &outcome(Symptom::Contradiction, Some(Case::SoleRollback));
        assert!(!fails(&[lost], &[]));
        assert!(!Case::SoleRollback.explains(Symptom::Unavailable));
    }

    #[test]
    fn a_lost_quorum_excuses_only_the_refusal_to_start() {
        let down = &outcome(Symptom::Unavailable, Some(Case::LostQuorum));
        assert!(!fails(&[down], &[]));
        for symptom in [Symptom::AdviceFailed, Symptom::Contradiction] {
            assert!(!Case::LostQuorum.explains(symptom));
        }
    }

    #[test]
    fn a_damaged_log_does_not_excuse_advice_that_fails() {
        for case in [Case::TornLog, Case::LostLog] {
            assert!(case.explains(Symptom::Unavailable) && !case.explains(Symptom::AdviceFailed));
        }
    }

    #[test]
    fn etcd_is_not_compared_if_it_was_spared_part_of_a_step() {
        let mut forged = outcome(Symptom::ForgedValue, Some(Case::Forgery));
        forged.skipped.insert((1, 1));
        let mut etcd = Outcome {
            skipped: forged.skipped.clone(),
            all_served: true,
            ..Outcome::default()
        };
        assert!(fails(&[&forged; 5], &[&etcd; 5]));
        etcd.skipped.insert((1, 0));
        assert!(!fails(&[&forged], &[&etcd]));
    }

    #[test]
    fn a_run_is_vacuous_only_if_every_step_was_skipped() {
        let skipped = Outcome {
            skipped: [(0, 0), (1, 0)].into(),
            ..Outcome::default()
        };
        assert_eq!(
            [0, 1, 2].map(|steps| skipped.is_vacuous(steps)),
            [false, true, false]
        );
    }

    #[test]
    fn another_symptom_in_etcd_does_not_excuse_data_loss() {
        let lost = &outcome(Symptom::Contradiction, Some(Case::LostLog));
        let corrupt = &outcome(Symptom::CorruptValue, Some(Case::EtcdTrustsDatabase));
        assert!(fails(&[lost; 5], &[corrupt; 5]));
        assert!(!fails(
            &[&outcome(Symptom::Unavailable, Some(Case::LostLog))],
            &[corrupt]
        ));
    }
}
