//! A sequential test of whether the server fails more often than etcd on one plan.

/// The limit for the runs of each program.
const MAX_RUNS: u32 = 12;
/// The threshold after each pair of runs. A test below computes the false alarm rate of the whole procedure.
const SIGNIFICANCE: f64 = 0.01;
/// A difference below one failure in this many runs is unlikely to become significant within [`MAX_RUNS`].
const RUNS_PER_EXCESS_FAILURE: u32 = 3;

/// The failures of each program in the same number of runs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rates {
    pub(super) runs: u32,
    pub(super) server: u32,
    pub(super) etcd: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Decision {
    ServerIsWorse,
    NoEvidence,
    RunAgain,
}

impl Rates {
    pub(super) fn add(&mut self, server_fails: bool, etcd_fails: bool) {
        self.runs += 1;
        self.server += u32::from(server_fails);
        self.etcd += u32::from(etcd_fails);
    }

    /// Whether the server has failed in every run, and etcd in none.
    pub(super) fn is_unanimous(self) -> bool {
        self.server == self.runs && self.etcd == 0
    }

    pub(super) fn decide(self) -> Decision {
        let excess = self.server.saturating_sub(self.etcd);
        let best_case = Self {
            runs: MAX_RUNS,
            server: self.server + (MAX_RUNS - self.runs),
            etcd: self.etcd,
        };
        if self.p_value() <= SIGNIFICANCE {
            Decision::ServerIsWorse
        } else if excess * RUNS_PER_EXCESS_FAILURE < self.runs || best_case.p_value() > SIGNIFICANCE
        {
            Decision::NoEvidence
        } else {
            Decision::RunAgain
        }
    }

    /// Fisher's exact test, one-sided: the probability that the server gets at least this share of the failures if
    /// both programs have the same rate.
    fn p_value(self) -> f64 {
        let failures = self.server + self.etcd;
        let ways: f64 = (self.server..=failures.min(self.runs))
            .map(|own| binomial(self.runs, own) * binomial(self.runs, failures - own))
            .sum();
        ways / binomial(2 * self.runs, failures)
    }
}

fn binomial(n: u32, k: u32) -> f64 {
    (0..k)
        .map(|i| f64::from(n - i) / f64::from(i + 1))
        .product()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The exact probability that the server is blamed, given the true failure rates.
    fn blame(server_rate: f64, etcd_rate: f64) -> f64 {
        let outcomes = |rate| [(true, rate), (false, 1.0 - rate)];
        let (mut open, mut blamed) = (BTreeMap::from([((0, 0), 1.0)]), 0.0);
        for runs in 0..MAX_RUNS {
            for ((server, etcd), reached) in std::mem::take(&mut open) {
                for (server_fails, first) in outcomes(server_rate) {
                    for (etcd_fails, second) in outcomes(etcd_rate) {
                        let mut rates = Rates { runs, server, etcd };
                        rates.add(server_fails, etcd_fails);
                        let probability: f64 = reached * first * second;
                        match rates.decide() {
                            Decision::ServerIsWorse => blamed += probability,
                            Decision::NoEvidence => {}
                            Decision::RunAgain => {
                                *open.entry((rates.server, rates.etcd)).or_default() += probability;
                            }
                        }
                    }
                }
            }
        }
        assert!(open.is_empty(), "undecided after the last run: {open:?}");
        blamed
    }

    #[test]
    fn equal_rates_rarely_blame_the_server() {
        for rate in (0..=100).map(|percent| f64::from(percent) / 100.0) {
            assert!(blame(rate, rate) < 0.007, "{rate}: {}", blame(rate, rate));
        }
    }

    #[test]
    fn a_race_that_shows_in_the_first_run_is_usually_confirmed() {
        for (server, etcd, power) in [
            (1.0, 0.0, 0.999),
            (0.7, 0.0, 0.95),
            (0.5, 0.0, 0.65),
            (0.9, 0.1, 0.85),
        ] {
            let confirmed = blame(server, etcd) / server;
            assert!(confirmed > power, "{server} and {etcd}: {confirmed}");
        }
    }
}
