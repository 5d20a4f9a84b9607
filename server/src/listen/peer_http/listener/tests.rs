//! Properties of the listener before there is a member.
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::peers::client::PeerClient;
use crate::peers::routes;

async fn bind() -> ([PeerListener; 1], SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let listener = PeerListener {
        port: listener.into(),
        write_timeout: Duration::from_secs(1),
    };
    ([listener], address)
}

fn client() -> PeerClient {
    let timings = varve_raftnode::transport::PeerTimings::new(Duration::from_secs(1));
    PeerClient::new(varve_raftnode::transport::PeerClient::new(None, timings))
}

async fn while_answering<T>(
    listeners: &[PeerListener],
    early: Early,
    future: impl Future<Output = T>,
) -> T {
    let callers = Callers::default();
    tokio::select! {
        output = future => output,
        never = answer_early(listeners, early, &callers) => match never {},
    }
}

/// Otherwise members that start together would wait for each other.
#[tokio::test]
async fn a_member_that_is_starting_says_so_at_once() {
    let (listeners, address) = bind().await;
    let (client, url) = (client(), format!("http://{address}"));
    let request = client.get(&url, "/members", Duration::from_mins(1));
    let answer = while_answering(&listeners, Early::Unknown, request).await;
    assert_eq!(
        answer.unwrap().status,
        http::StatusCode::SERVICE_UNAVAILABLE
    );
}

const REQUEST: &[u8] = b"GET /members HTTP/1.1\r\nHost: peer\r\n\r\n";

/// Returns a connection that has sent `sent`, and was accepted during a wait that has ended.
async fn left_over(sent: &[u8]) -> TcpStream {
    let (listeners, address) = bind().await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(sent).await.unwrap();
    // Connections are accepted in order, so this response proves that `stream` was accepted.
    let (client, url) = (client(), format!("http://{address}"));
    let later = client.get(&url, "/members", Duration::from_mins(1));
    let answer = while_answering(&listeners, Early::HasRun(7), later).await;
    answer.unwrap();
    tokio::task::yield_now().await;
    stream
}

async fn advance(time: Duration) {
    tokio::time::pause();
    tokio::time::sleep(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn an_accepted_connection_gets_its_response_after_the_wait_has_ended() {
    for split in [0, 3, REQUEST.len() - 1] {
        let mut stream = left_over(&REQUEST[..split]).await;
        // A peer waits this long for its response.
        advance(Duration::from_secs(2)).await;
        stream.write_all(&REQUEST[split..]).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let expected = format!("{}: 7", routes::HAS_RUN).to_lowercase();
        assert!(response.to_lowercase().contains(&expected), "{response}");
    }
}

#[tokio::test]
async fn a_late_request_gets_no_outdated_response() {
    for split in [0, 3, REQUEST.len() - 1] {
        let mut stream = left_over(&REQUEST[..split]).await;
        advance(2 * EARLY_GRACE).await;
        // The closed connection may fail either call.
        let mut response = String::new();
        let _written = stream.write_all(&REQUEST[split..]).await;
        let _read = stream.read_to_string(&mut response).await;
        assert_eq!(response, "");
    }
}

#[tokio::test]
async fn a_client_that_reuses_connections_gets_the_current_response() {
    let (listeners, address) = bind().await;
    let (client, url) = (client(), format!("http://{address}"));
    for early in [Early::NoData, Early::HasRun(7), Early::NoData] {
        let request = client.get(&url, "/members", Duration::from_mins(1));
        let answer = while_answering(&listeners, early, request).await.unwrap();
        let has_no_data = answer.header(routes::NO_DATA).is_some();
        assert_eq!(has_no_data, early == Early::NoData);
        assert_eq!(answer.header("connection"), Some("close"));
    }
}

#[tokio::test]
async fn only_a_repair_download_gets_the_long_write_timeout() {
    let short = Duration::from_secs(5);
    for (path, expected) in [
        (routes::SNAPSHOT, DOWNLOAD_WRITE_TIMEOUT),
        ("/raft/stream/message/1", short),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (client, request) = (client(), routes::request(path, 1, &()));
        let download = client.transport().download(&url, request, Duration::MAX);
        let chosen = async {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = BufReader::with_capacity(PEEK_BYTES, stream);
            write_timeout_for(stream.fill_buf().await.unwrap(), short)
        };
        assert_eq!(tokio::join!(chosen, download).0, expected, "{path}");
    }
}
