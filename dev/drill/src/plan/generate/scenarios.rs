//! Draws short plans of [`Scenario`] steps. These need a healthy cluster, which random faults would rarely leave.

use super::Generator;
use crate::plan::{Origin, Replacement, Scenario, Settings, Step};

/// With these flags, etcd too needs disk space or holds a read, a compaction can take minutes, or alarms clear themselves.
const CONFLICTING_FLAGS: [&str; 5] = [
    "snapshot-count",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "auto-compaction-mode",
    "nospace-auto-compact",
];

impl Generator {
    pub(super) fn scenarios(&mut self, settings: &mut Settings) {
        settings.origin = self.pick(&[
            Origin::New,
            Origin::Restored,
            Origin::Grown,
            Origin::Grown,
            Origin::Grown,
        ]);
        let is_cluster = settings.size > 1;
        let mut scenarios = Vec::new();
        if is_cluster && settings.origin == Origin::Grown {
            let replacement = self.pick(&[
                Replacement::Empty,
                Replacement::Snapshot,
                Replacement::Archive,
            ]);
            settings.archive |= replacement == Replacement::Archive;
            scenarios.push(Scenario::LoseFounder(replacement));
        } else if is_cluster {
            scenarios.push(Scenario::ForceRestore);
        }
        if !is_cluster || self.chance(50) {
            let position = self.below(scenarios.len() + 1);
            scenarios.insert(position, self.storage_scenario(settings));
        }
        for scenario in scenarios {
            if self.chance(25) {
                self.restart();
            }
            let member = match scenario {
                Scenario::LoseFounder(_) => 'a',
                _ => self.member(),
            };
            if scenario == Scenario::ForceRestore {
                *self.cluster(member) = vec![member];
            }
            self.steps.push(Step::Scenario { member, scenario });
        }
    }

    fn storage_scenario(&mut self, settings: &mut Settings) -> Scenario {
        let delay_ms = self.rng.u16(..4000);
        let scenario = self.pick(&[
            Scenario::FullDisk,
            Scenario::HungArchive,
            Scenario::Maintain { delay_ms },
        ]);
        settings.archive |= scenario == Scenario::HungArchive;
        for flag in CONFLICTING_FLAGS {
            settings.flags.values.remove(flag);
        }
        scenario
    }
}
