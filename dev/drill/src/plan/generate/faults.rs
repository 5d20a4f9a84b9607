//! Draws the faults of volumes and files.

use super::Generator;
use crate::plan::{File, Harm, Name, Shutdown, Step};

impl Generator {
    pub(super) fn wipe(&mut self) {
        let step = Step::Wipe {
            members: self.members(0),
            part: self.part(),
            running: self.chance(20),
        };
        self.steps.push(step);
    }

    pub(super) fn rollback(&mut self) {
        let (member, how) = (self.member(), self.copying());
        if self.chance(50) {
            self.steps.push(Step::Backup { member, how });
            self.pending.push(Step::Rollback { member, how });
        } else {
            self.steps.push(Step::Rollback { member, how });
        }
    }

    fn clear_faults_later(&mut self) -> Vec<Name> {
        let members = self.members(10);
        self.pending.push(Step::ClearFaults {
            members: members.clone(),
        });
        members
    }

    pub(super) fn mount_late(&mut self) {
        let (members, all_volumes) = (self.clear_faults_later(), self.chance(60));
        self.steps.push(Step::MountLate {
            members,
            all_volumes,
        });
    }

    pub(super) fn mount_data_late(&mut self) {
        let members = self.members(25);
        self.steps.push(Step::MountLate {
            members: members.clone(),
            all_volumes: false,
        });
        self.steps.push(Step::ClearFaults { members });
    }

    pub(super) fn restrict_disk(&mut self) {
        let members = self.clear_faults_later();
        let step = if self.chance(50) {
            Step::Fill { members }
        } else {
            Step::ReadOnly { members }
        };
        self.steps.push(step);
    }

    pub(super) fn damage(&mut self) {
        let stop = self.pick(&[
            None,
            None,
            Some(Shutdown::Term),
            Some(Shutdown::Term),
            Some(Shutdown::Kill),
        ]);
        let mut harms = Vec::new();
        for member in self.members(10) {
            for _ in 0..self.pick(&[1, 2]) {
                harms.push((member, self.harm(stop.is_some())));
            }
        }
        self.steps.push(Step::Damage { harms, stop });
    }

    fn harm(&mut self, is_stopped: bool) -> Harm {
        use File::{Auxiliary, Database, Snapshot, Wal};
        let file = self.pick(&[Database, Database, Wal, Wal, Snapshot, Auxiliary]);
        let percent = self.rng.u8(..100);
        match self.below(10) {
            0 | 1 if is_stopped => Harm::ForgeValue(percent),
            2..=4 if is_stopped => Harm::CutWal(percent),
            6 => Harm::FlipBit(file, percent),
            5 => Harm::Truncate(file, percent),
            _ => Harm::FlipValue(percent),
        }
    }

    pub(super) fn io_errors(&mut self) {
        let step = Step::IoErrors {
            members: self.members(50),
            part: self.part(),
            writes: self.chance(40),
            long: self.chance(50),
        };
        self.steps.push(step);
    }
}
