//! Runs `varveutl verify` and `varveutl repair` on a member's files: check 13, and a remedy of check 5.

use std::process::Command;

use anyhow::Result;

use super::World;
use crate::advice::{Advice, Message};
use crate::finding::Symptom;
use crate::member::{Harms, Member, Program};
use crate::plan::Name;
use crate::programs::run;

/// An intact directory is verified before one start in this many.
const VERIFY_EVERY: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Repair {
    Applied,
    /// Neither the WAL nor a peer can replace the database.
    NeedsBackup,
    Inapplicable,
}

impl World {
    fn utl(&self, name: Name, arguments: &[&str]) -> Result<String> {
        let disk = &self.members[&name].disk;
        let mut command = Command::new(self.programs.server.utl());
        command.args(arguments).arg("--data-dir").arg(&disk.data);
        if disk.has_separate_wal() {
            command.arg("--wal-dir").arg(&disk.wal);
        }
        run(&mut command)
    }

    fn has_own_tools(&self, name: Name) -> bool {
        !self.programs.server.is_etcd && self.members[&name].config.program == Program::Server
    }

    /// Call this before a start.
    pub(super) fn verify_intact(&self, name: Name) {
        let member = &self.members[&name];
        let starts = self.starts.get(&name).copied().unwrap_or_default();
        let was_harmed = self.history(member.history()).harmed.contains(&name);
        if self.has_own_tools(name)
            && starts % VERIFY_EVERY == 1
            && member.contents.is_intact()
            && !was_harmed
            // A forced start begins a new history, which does not record the harm that the files have suffered.
            && !member.config.force
            && !member.is_retired
            && !member.disk.has_fault()
            && member.last_exit.is_none()
            && let Err(error) = self.utl(name, &["verify"])
        {
            let text = format!("{name} is intact, but {error:#}");
            self.report(13, Symptom::VerifyDisagrees, member.history(), text);
        }
    }

    /// Call this after an exit with `message`.
    pub(super) fn verify_refused(&self, name: Name, message: &Message) {
        let member = &self.members[&name];
        if self.has_own_tools(name)
            && message.blames_files()
            && !member.has_deleted_files
            && self.utl(name, &["verify"]).is_ok()
        {
            let text =
                format!("varveutl verify accepts the files of {name}, which exits: {message}");
            self.report(13, Symptom::VerifyDisagrees, member.history(), text);
        }
    }

    /// Follows the advice to run `varveutl repair`, and restarts the member.
    pub(super) fn repair(&mut self, name: Name, advice: &Advice) -> Result<Repair> {
        let Member { contents, .. } = &self.members[&name];
        let harm = contents.harm;
        // An intact member must start without help.
        if !advice.repair || harm == Harms::default() && contents.established {
            return Ok(Repair::Inapplicable);
        }
        // If the WAL is incomplete too, a rebuild from it would be the operator's loss of writes.
        let trusts_wal = !(harm.log && (harm.database || harm.database_lost));
        let has_source = self.settings.archive || self.cluster_of(name)?.len() > 1;
        self.stop(name)?;
        self.take_over_disk(name)?;
        let mut outcome = if trusts_wal {
            Repair::Inapplicable
        } else {
            Repair::NeedsBackup
        };
        for (is_possible, source) in [
            (trusts_wal, &[][..]),
            (has_source, &["--from=peers"]),
            (trusts_wal, &["--from=wal"]),
        ] {
            match is_possible.then(|| self.utl(name, &[&["repair", "--apply"], source].concat())) {
                None => {}
                Some(Ok(report)) => {
                    self.log(format_args!("   repaired {name} {source:?}: {report}"));
                    self.launch(name)?;
                    return Ok(Repair::Applied);
                }
                Some(Err(error)) => {
                    self.log(format_args!("   {error:#}"));
                    let text = error.to_string();
                    if !has_source
                        && (text.contains("varve recover") || text.contains("--snapshot BACKUP"))
                    {
                        outcome = Repair::NeedsBackup;
                    }
                }
            }
        }
        Ok(outcome)
    }
}
