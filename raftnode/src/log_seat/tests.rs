use std::time::Duration;

use varve_vfs::SimFs;

use super::*;
use crate::clock::Clock;
use crate::log_writer::tests::{entries, writer};
use crate::status::Published;

struct NoObserver;

impl Observer for NoObserver {
    fn proposal_dropped(&self, _: u64) {}
    fn failed(&self, _: &(dyn std::error::Error + Send + Sync)) {}
}

#[test]
fn nothing_is_written_after_close() {
    let published = Published::new(Arc::new(Clock::stepped()), Duration::from_millis(100));
    let seat = LogSeat::new(LogRole {
        writer: Arc::new(writer(&SimFs::new().shared())),
        durable: Arc::new(Durable::new(Arc::new(published), None, 0)),
        apply_jobs: Arc::new(Mailbox::new(0)),
        observer: Arc::new(NoObserver),
    });
    assert!(seat.write(vec![entries(1..=1)]).unwrap().is_some());
    seat.close();
    assert!(seat.write(vec![entries(2..=2)]).unwrap().is_none());
}
