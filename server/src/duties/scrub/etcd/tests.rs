use http::StatusCode;
use varve_raftnode::membership::to_json;

use super::*;
use crate::stepped;

#[test]
fn the_timeout_of_a_scan_grows_with_the_database() {
    let (member, core) = stepped::Member::with_mock_peers();
    let own = core.store().hash_kv(0).unwrap();
    let scan_time = SCAN_TIMEOUT + Duration::from_secs(1);
    let etcd = |_: &str, _: &_| Some((scan_time, StatusCode::OK, to_json(&HashAnswer::from(own))));
    let (compared, _) = member.run_against(etcd, compare(&core, "2", own));
    assert!(matches!(compared, Ok(Outcome::Match(_))));
}

#[test]
fn a_slow_local_scan_extends_the_pause_after_a_rejection() {
    let (member, core) = stepped::Member::with_mock_peers();
    let etcd = |_: &str, _: &_| Some((Duration::ZERO, StatusCode::BAD_REQUEST, String::new()));
    let mut voter = Voter::default();
    let scan = async {
        // The local scan queues behind this.
        let (release, released) = std::sync::mpsc::channel::<()>();
        drop(tokio::task::spawn_blocking(move || released.recv()));
        let disk = async {
            tokio::time::advance(Duration::from_mins(4)).await;
            drop(release);
        };
        futures_util::future::join(voter.scan(&core, "2", 1), disk).await
    };
    let ((compared, ()), events) = member.run_against(etcd, scan);
    assert!(compared.is_err());
    assert_eq!(events, [">2", "<2"]);
    assert_eq!(voter.pause(), MAX_PAUSE);
}
