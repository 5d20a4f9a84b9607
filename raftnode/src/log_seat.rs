//! Exclusive access to the WAL, for the WAL thread and for the raft thread of a sole voter.
//!
//! Nothing is written after the node has stopped: [`LogSeat::close`] waits for the current write and drops the writer.
use std::sync::Arc;

use parking_lot::Mutex;

use crate::driver::take_responses;
use crate::durable::Durable;
use crate::event::{ApplyJob, Event};
use crate::log_writer::{AppendJob, LogWriter};
use crate::mailbox::Mailbox;
use crate::state_machine::{Fatal, Observer};

/// What is needed to write appends.
pub(crate) struct LogRole {
    pub(crate) writer: Arc<LogWriter>,
    pub(crate) durable: Arc<Durable>,
    pub(crate) apply_jobs: Arc<Mailbox<ApplyJob>>,
    pub(crate) observer: Arc<dyn Observer>,
}

/// Lets one thread write at a time.
pub(crate) struct LogSeat {
    /// `None` once the node has stopped.
    role: Mutex<Option<LogRole>>,
}

impl LogSeat {
    pub(crate) fn new(role: LogRole) -> Self {
        Self {
            role: Mutex::new(Some(role)),
        }
    }

    /// Writes appends with one sync and returns the event for the raft role, or `None` if the node has stopped.
    pub(crate) fn write(&self, mut jobs: Vec<AppendJob>) -> Result<Option<Event>, Fatal> {
        let Some(role) = &*self.role.lock() else {
            return Ok(None);
        };
        let written = role.writer.write(&jobs)?;
        for job in &mut jobs {
            // This precedes the response, after which the core hands out the entries that follow the snapshot.
            if let Some(snapshot) = job.snapshot.take() {
                role.durable.advance(snapshot.metadata.index);
                role.apply_jobs.push(ApplyJob::Restore(snapshot));
            }
        }
        role.observer.wal_written(written);
        Ok(Some(Event::Appended {
            jobs: jobs.len(),
            responses: take_responses(&mut jobs),
        }))
    }

    /// Waits for the current write and rejects later ones.
    pub(crate) fn close(&self) {
        drop(self.role.lock().take());
    }
}

#[cfg(test)]
mod tests;
