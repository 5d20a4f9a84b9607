//! Properties of the listener before there is a member.
use tokio::net::TcpListener;

use super::*;
use crate::peers::client::PeerClient;

/// Otherwise members that start together would wait for each other.
#[tokio::test]
async fn a_member_that_is_starting_says_so_at_once() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let listeners = [PeerListener {
        port: listener.into(),
        write_timeout: Duration::from_secs(1),
    }];
    let timings = varve_raftnode::PeerTimings::new(Duration::from_secs(1));
    let client = PeerClient::new(varve_raftnode::PeerClient::new(None, timings));
    let answer = tokio::select! {
        answer = client.get(&url, "/members", Duration::from_mins(1)) => answer.unwrap(),
        never = answer_early(&listeners, Early::Unknown) => match never {},
    };
    assert_eq!(answer.status, http::StatusCode::SERVICE_UNAVAILABLE);
}
