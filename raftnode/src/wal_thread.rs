//! The loop of the thread that writes the log, with one sync for all that waited.
use std::sync::Arc;

use crate::event::Event;
use crate::log_seat::LogSeat;
use crate::log_writer::AppendJob;
use crate::mailbox::{Mailbox, Outside};
use crate::state_machine::Fatal;
use crate::turns::Turns;

pub(crate) struct WalThread {
    pub(crate) jobs: Arc<Mailbox<AppendJob>>,
    pub(crate) log: Arc<LogSeat>,
    pub(crate) raft: Arc<Mailbox<Event>>,
}

impl WalThread {
    /// Writes until the raft thread ends, and works on what a write lets go on.
    pub(crate) fn run(self, turns: &Turns) -> Result<(), Fatal> {
        let (mut jobs, mut none) = (Vec::new(), Vec::new());
        loop {
            self.jobs.drain(&mut jobs, &mut none, Outside::Leave, None);
            if jobs.is_empty() {
                return Ok(());
            }
            let Some(written) = self.log.write(std::mem::take(&mut jobs))? else {
                return Ok(());
            };
            self.raft.push_quietly(written);
            turns.help();
        }
    }

    /// Writes appends with one sync, and tells the raft role.
    pub(crate) fn work_off(&self, jobs: Vec<AppendJob>) -> Result<(), Fatal> {
        if let Some(written) = self.log.write(jobs)? {
            self.raft.push(written);
        }
        Ok(())
    }
}
