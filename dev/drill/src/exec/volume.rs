//! Wipes, rolls back, hides and restricts volumes.

use anyhow::Result;

use super::operator::LATER_WRITES;
use super::{World, require};
use crate::files;
use crate::finding::Case;
use crate::member::{Contents, Harms, Program};
use crate::plan::{Copying, Name, Part, Shutdown};

impl World {
    /// Prepares for changes to a member's files. From then on it runs the server under test, because the drill is not
    /// looking for etcd's bugs.
    pub(super) fn take_over_disk(&mut self, name: Name) -> Result<()> {
        self.clear_faults(name)?;
        self.member(name).config.program = Program::Server;
        self.copies = None;
        Ok(())
    }

    pub(super) fn note_lost_log(&mut self, name: Name, case: Case) {
        let contents = &mut self.member(name).contents;
        contents.harm.log = true;

        contents.last_read = None;
        self.note_harm(name, Some(case));
    }

    pub(super) fn note_harm(&self, name: Name, case: Option<Case>) {
        let member = &self.members[&name];
        let Harms {
            database,
            database_lost,
            auxiliary,
            ..
        } = member.contents.harm;
        let lacks_database = |voter: &Name| {
            let harm = self.members[voter].contents.harm;
            harm.database || harm.database_lost
        };
        let needs_replay = self.voters_of(member.history()).iter().all(lacks_database);
        let mut history = self.history(member.history());
        if needs_replay && history.is_bumped {
            history.cases.insert(Case::BumpedLog);
        }
        history.harmed.insert(name);
        history.cases.extend(case.filter(|_| !self.is_soak));
        if self.programs.server.is_etcd && (database || database_lost || auxiliary) {
            history.cases.insert(Case::EtcdTrustsDatabase);
        }
    }

    pub(super) fn note_loss(&mut self, name: Name, part: Part) {
        let contents = &mut self.member(name).contents;
        contents.checksummed = false;
        if !matches!(part, Part::Wal) {
            contents.in_database.clear();
        }
        match part {
            Part::Database => {
                contents.harm.database_lost = true;
                return self.note_harm(name, Some(Case::LostDatabase));
            }
            Part::All => {
                (contents.restored, contents.harm) = (false, Harms::default());
                contents.extent.at_least.clear();
            }
            Part::Wal => {}
        }
        self.note_lost_log(name, Case::LostLog);
    }

    pub(super) fn wipe(&mut self, names: &[Name], part: Part, running: bool) -> Result<()> {
        let mut names = self.existing(names)?;
        names.retain(|name| !self.members[name].is_retired);
        if !running {
            self.stop_all(&names, Shutdown::Term)?;
        }
        for &name in &names {
            self.take_over_disk(name)?;
            let is_slip = names.len() == 1 && matches!(part, Part::All) && self.is_redundant(name);
            self.note_loss(name, part);
            if is_slip {
                let mut history = self.history(self.members[&name].history());
                if history.cases.remove(&Case::LostLog) {
                    history.cases.insert(Case::WipedVoter);
                }
            }
            files::delete(self.members[&name].disk.dir(part))?;
            // The process still has the files open, so what it serves says nothing about the disk.
            self.member(name).has_deleted_files = running;
        }
        if running {
            Ok(())
        } else {
            self.each(&names, Self::start)
        }
    }

    /// Whether the other voters have all of this one's writes, and an empty start cannot create the cluster again.
    fn is_redundant(&self, name: Name) -> bool {
        let member = &self.members[&name];
        let voters = self.voters_of(member.history());
        let is_established = |name: &Name| {
            let contents = &self.members[name].contents;
            contents.established && !contents.restored
        };
        self.is_under_test(name)
            && !member.config.peers.is_empty()
            && voters.len() > 1
            && voters.iter().all(is_established)
            && self.history(member.history()).harmed.is_empty()
            && self.history(member.history()).cases.is_empty()
    }

    pub(super) fn roll_back(&mut self, name: Name, how: Copying) -> Result<()> {
        let member = self.active(name)?;
        if member
            .backup
            .as_ref()
            .is_none_or(|(_, old)| old.extent.history != member.history())
        {
            self.back_up(name, how)?;
            self.write_keys(name, LATER_WRITES);
        }
        self.stop(name)?;
        self.take_over_disk(name)?;
        let member = self.member(name);
        if let Some((path, contents)) = member.backup.clone() {
            member.disk.import(&path)?;
            member.contents = Contents {
                member_id: member.contents.member_id,
                ..contents
            };
        }
        self.note_lost_log(name, Case::LostLog);
        if self.history(self.members[&name].history()).members.len() == 1 {
            self.note_harm(name, Some(Case::SoleRollback));
        }
        self.start(name)
    }

    pub(super) fn mount_late(&mut self, name: Name, all_volumes: bool) -> Result<()> {
        self.active(name)?;
        self.stop(name)?;
        self.take_over_disk(name)?;
        let member = self.member(name);
        member.hidden = Some(member.contents.clone());
        member.contents.established = false;
        let part = member.disk.hide(all_volumes)?;
        self.note_loss(name, part);
        self.start(name)?;
        self.observe().map(drop)
    }

    pub(super) fn fill(&mut self, name: Name) -> Result<()> {
        require(
            !self.active(name)?.disk.has_fault(),
            "the disk already has a fault",
        )?;
        self.member(name).disk.fill()?;
        self.write_keys(name, 2 * LATER_WRITES);
        Ok(())
    }

    pub(super) fn make_read_only(&mut self, name: Name) -> Result<()> {
        require(
            !self.active(name)?.disk.has_fault(),
            "the disk already has a fault",
        )?;
        self.stop(name)?;
        self.member(name).disk.make_read_only()?;
        self.start(name)
    }

    /// Ends the faults of a member's disk. Stops the member if it runs without its volume.
    pub(super) fn clear_faults(&mut self, name: Name) -> Result<()> {
        if let Some(contents) = self.member(name).hidden.take() {
            self.stop(name)?;
            let member = self.member(name);
            // If the member served from only some of its volumes, those no longer match the others.
            if !member.disk.is_partly_hidden() || !member.contents.established {
                member.contents = contents;
            } else {
                member.contents.harm = Harms {
                    log: true,
                    database_lost: true,
                    ..contents.harm
                };
                self.note_lost_log(name, Case::LostLog);
            }
            self.copies = None;
        }
        self.member(name).disk.clear_faults()
    }

    pub(super) fn clear_faults_and_start(&mut self, name: Name) -> Result<()> {
        require(self.active(name)?.disk.has_fault(), "the disk has no fault")?;
        self.stop(name)?;
        self.clear_faults(name)?;
        self.start(name)
    }
}
