//! Properties of requests to members.
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

/// Answers one connection with `answer` and returns what was asked.
async fn serve(listener: TcpListener, answer: &'static [u8]) -> Vec<u8> {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut asked = vec![0; 4096];
    let n = stream.read(&mut asked).await.unwrap();
    asked.truncate(n);
    stream.write_all(answer).await.unwrap();
    asked
}

fn client() -> PeerClient {
    let timings = varve_raftnode::transport::PeerTimings::new(Duration::from_secs(1));
    PeerClient::new(varve_raftnode::transport::PeerClient::new(None, timings))
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

#[tokio::test]
async fn an_answer_arrives_whole_with_status_and_headers() {
    let (listener, url) = listen().await;
    let client = client();
    let answer = b"HTTP/1.1 412 Precondition Failed\r\nX-Etcd-Cluster-ID: ab\r\nContent-Length: 4\r\n\r\nno!\n";
    let asking = client.get(&url, "/members", Duration::from_mins(1));
    let (asked, answer) = tokio::join!(serve(listener, answer), asking);
    let answer = answer.unwrap();
    assert!(asked.starts_with(b"GET /members HTTP/1.1\r\n"));
    assert_eq!(answer.status, StatusCode::PRECONDITION_FAILED);
    assert_eq!(answer.header("x-etcd-cluster-id"), Some("ab"));
    assert_eq!(answer.text(), "no!");
}

#[tokio::test]
async fn nobody_there_a_silent_peer_and_a_broken_answer_are_errors() {
    let client = client();
    let (listener, url) = listen().await;
    let silent = client.get(&url, "/", Duration::from_millis(1)).await;
    assert!(matches!(silent, Err(PeerError::NoAnswer(_))), "{silent:?}");
    drop(listener);
    let gone = client.get(&url, "/", Duration::from_mins(1)).await;
    assert!(matches!(gone, Err(PeerError::NoAnswer(_))), "{gone:?}");
    let (listener, url) = listen().await;
    let asking = client.get(&url, "/", Duration::from_mins(1));
    let half = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
    let (_, broken) = tokio::join!(serve(listener, half), asking);
    assert!(broken.is_err());
    let bad = client.get("tcp://x:1", "/", Duration::from_mins(1)).await;
    assert!(bad.is_err());
}

/// A peer needs minutes to hash a large database.
#[tokio::test]
async fn the_read_timeout_does_not_shorten_a_request() {
    let (listener, url) = listen().await;
    let mut timings = varve_raftnode::transport::PeerTimings::new(Duration::from_mins(1));
    timings.read = Duration::from_millis(1);
    let client = PeerClient::new(varve_raftnode::transport::PeerClient::new(None, timings));
    let respond_late = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        serve(listener, b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await
    };
    let (_, response) = tokio::join!(respond_late, client.get(&url, "/", Duration::from_mins(1)));
    assert_eq!(response.unwrap().status, StatusCode::OK);
}

#[tokio::test]
async fn the_connection_timeout_does_not_limit_the_tls_handshake() {
    let (listener, url) = listen().await;
    let timings = varve_raftnode::transport::PeerTimings::new(Duration::from_secs(1));
    let files = varve_tls::TlsFiles {
        skip_server_verification: true,
        ..varve_tls::TlsFiles::default()
    };
    let tls = files.client().unwrap();
    let client = PeerClient::new(varve_raftnode::transport::PeerClient::new(
        Some(tls),
        timings,
    ));
    let url = url.replace("http:", "https:");
    let mut request = std::pin::pin!(client.get(&url, "/", Duration::from_mins(1)));
    let hello = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        stream
    };
    let _stream = tokio::select! {
        stream = hello => stream,
        result = &mut request => panic!("{result:?}"),
    };
    tokio::time::pause();
    tokio::time::timeout(timings.dial * 2, request)
        .await
        .unwrap_err();
}

#[tokio::test]
async fn a_long_request_fails_when_the_peer_freezes() {
    let (listener, url) = listen().await;
    let timings = varve_raftnode::transport::PeerTimings::new(Duration::from_mins(1));
    let client = PeerClient::new(varve_raftnode::transport::PeerClient::new(None, timings));
    let mut request = std::pin::pin!(client.get(&url, "/", Duration::from_mins(11)));
    let received = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        stream
    };
    let _stream = tokio::select! {
        stream = received => stream,
        result = &mut request => panic!("{result:?}"),
    };
    tokio::time::pause();
    let result = tokio::time::timeout(Duration::from_mins(1), request).await;
    assert!(result.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_long_request_outlasts_single_failed_probes() {
    let response = async {
        tokio::time::sleep(Duration::from_mins(10)).await;
        Ok(())
    };
    let fails = std::cell::Cell::new(true);
    let probe = || std::future::ready((!fails.replace(!fails.get())).then_some(()).ok_or(()));
    assert_eq!(while_responsive(response, probe).await, Ok(()));
}

#[tokio::test]
async fn the_largest_timeout_does_not_overflow() {
    let (listener, url) = listen().await;
    let client = client();
    let served = serve(listener, b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    let (_, response) = tokio::join!(served, client.get(&url, "/", Duration::MAX));
    assert_eq!(response.unwrap().status, StatusCode::OK);
}

#[tokio::test]
async fn a_download_fails_when_the_peer_freezes() {
    for sent in ["", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"] {
        let (listener, url) = listen().await;
        let timings = varve_raftnode::transport::PeerTimings::new(Duration::from_mins(1));
        let client = PeerClient::new(varve_raftnode::transport::PeerClient::new(None, timings));
        let (request, transport) = (Request::new(Bytes::new()), client.transport());
        let mut download = transport.download(&url, request, Duration::from_hours(2));
        let received = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream
        };
        let mut stream = tokio::select! {
            stream = received => stream,
            result = &mut download => panic!("{:?}", result.err()),
        };
        let stalled: BoxFuture<'_, bool> = if sent.is_empty() {
            Box::pin(async { download.await.is_err() })
        } else {
            stream.write_all(sent.as_bytes()).await.unwrap();
            let (_, chunks) = download.await.unwrap();
            Box::pin(chunks.any(async |chunk| chunk.is_err()))
        };
        tokio::time::pause();
        let has_failed = tokio::time::timeout(Duration::from_mins(1), stalled).await;
        assert!(has_failed.unwrap());
        tokio::time::resume();
    }
}
