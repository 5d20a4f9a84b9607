use futures_util::FutureExt as _;

use super::*;

fn has_to_go(handshake: &Handshake<'_>) -> bool {
    handshake.given_up().now_or_never().is_some()
}

#[test]
fn of_too_many_the_longest_silent_one_goes() {
    let all = Handshakes::new(usize::MAX);
    let mut waiting: Vec<_> = (0..MAX_WAITING).map(|_| all.enter()).collect();
    waiting[0].has_spoken();
    let newest = all.enter();
    assert!(has_to_go(&waiting[1]));
    assert!(!has_to_go(&waiting[0]) && !has_to_go(&waiting[2]) && !has_to_go(&newest));
    // One that ends makes room.
    waiting.remove(5);
    let newer = all.enter();
    assert!(!has_to_go(&waiting[2]) && !has_to_go(&newer));
    // All have spoken: the oldest goes.
    for handshake in &waiting {
        handshake.has_spoken();
    }
    newest.has_spoken();
    newer.has_spoken();
    let _last = all.enter();
    assert!(has_to_go(&waiting[0]));
    drop(waiting);
    assert_eq!(all.waiting.lock().by_age.len(), 3);
}

#[test]
fn suppressed_rejections_are_counted_in_the_next_line() {
    let (log, start) = (RejectionLog::default(), Instant::now());
    let logged: Vec<u64> = (0..50).filter_map(|_| log.admit(start)).collect();
    assert_eq!(logged, [0; 20]);
    assert_eq!(log.admit(start + LOG_WINDOW), Some(30));
    assert_eq!(log.admit(start + LOG_WINDOW), Some(0));
}
