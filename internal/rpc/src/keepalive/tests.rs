use std::future::poll_fn;
use std::time::Duration;

use super::*;

#[test]
fn a_silent_client_is_pinged_and_then_given_up() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let second = Duration::from_secs(1);
        let begin = Instant::now();
        let mut alive = KeepaliveTimer::new(Keepalive {
            interval: 10 * second,
            timeout: 3 * second,
            while_idle: true,
        });
        let mut next = async |heard: Duration| {
            let due = poll_fn(|cx| alive.poll(cx, begin + heard, false)).await;
            (due, (Instant::now() - begin).as_secs())
        };
        assert_eq!(next(5 * second).await, (Due::Ping, 15));
        // It answers.
        assert_eq!(next(16 * second).await, (Due::Ping, 26));
        assert_eq!(next(16 * second).await, (Due::End, 29));
    });
}

#[tokio::test(start_paused = true)]
async fn an_unlimited_interval_or_timeout_never_expires() {
    let (second, week) = (Duration::from_secs(1), Duration::from_hours(24 * 7));
    for (interval, expected) in [(second, Some(Due::Ping)), (Duration::MAX, None)] {
        let heard = Instant::now();
        let mut alive = KeepaliveTimer::new(Keepalive {
            interval,
            timeout: Duration::MAX,
            while_idle: true,
        });
        for expected in [expected, None] {
            let due = tokio::time::timeout(week, poll_fn(|cx| alive.poll(cx, heard, false)));
            assert_eq!(due.await.ok(), expected);
        }
    }
}
