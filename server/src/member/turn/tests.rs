use std::cell::Cell;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::*;

const WRITE: Duration = Duration::from_millis(100);

#[tokio::test(start_paused = true)]
async fn members_that_start_together_never_queue_behind_each_other() {
    for members in [2, 3, 5] {
        // When the state machine will have applied everything that was proposed.
        let idle_at = &Cell::new(Instant::now());
        let queued = join_all((0..members).map(|rank| async move {
            let others = members - 1;
            Turn { rank, others }
                .listen(|| sleep_until(idle_at.get()))
                .await;
            let begins = idle_at.get().max(Instant::now());
            idle_at.set(begins + WRITE);
            begins - Instant::now()
        }));
        assert!(queued.await.iter().all(Duration::is_zero), "{members}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_never_idle_does_not_starve_a_member() {
    let turn = Turn { rank: 2, others: 2 };
    for (busy, expected) in [(WRITE, 2 * (2 * SLOT + WRITE)), (100 * MAX_WAIT, MAX_WAIT)] {
        let began = Instant::now();
        turn.listen(|| sleep(busy)).await;
        assert_eq!(began.elapsed(), expected);
    }
}
