use tokio::io::DuplexStream;
use varve_proto::json::Dialect;
use varve_proto::rpc::Status;

use super::frame::tests::masked;
use super::*;
use crate::listen::gateway::answer;

#[test]
fn any_key_is_accepted() {
    // The first is the example of RFC 6455. The second has 3 bytes instead of 16.
    for (key, accept) in [
        ("dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="),
        ("a2V5", "acoMowsaMs4gzl5sy2uaF1804GA="),
    ] {
        let request = Request::get("/v3/watch")
            .header(header::SEC_WEBSOCKET_VERSION, VERSION)
            .header(header::SEC_WEBSOCKET_KEY, key)
            .body(HttpBody::default())
            .unwrap();
        let response = run(async { upgrade(request, 100, budget(), echo) });
        assert_eq!(response.headers()[header::SEC_WEBSOCKET_ACCEPT], accept);
    }
}

#[test]
fn a_web_socket_is_asked_for_in_two_headers() {
    let headers = |connection: &'static str, upgrade: &'static str| {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONNECTION, HeaderValue::from_static(connection));
        headers.insert(header::UPGRADE, HeaderValue::from_static(upgrade));
        headers
    };
    assert!(is_asked_for(&headers("keep-alive, Upgrade", "WebSocket")));
    assert!(!is_asked_for(&headers("keep-alive", "websocket")));
    assert!(!is_asked_for(&headers("upgrade", "h2c")));
}

fn budget() -> ReadBudget {
    ReadBudget::new(
        std::sync::Arc::new(varve_rpc::Budget::default()).account(),
        100,
    )
}

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let test = async { tokio::time::timeout(varve_testkit::TIMEOUT, test).await };
    runtime.block_on(test).expect("nothing here waits for long")
}

async fn next(client: &mut DuplexStream) -> (u8, Vec<u8>) {
    let mut head = [0; 2];
    client.read_exact(&mut head).await.unwrap();
    let mut payload = vec![0; head[1].into()];
    client.read_exact(&mut payload).await.unwrap();
    (head[0], payload)
}

/// A call that gives back its first two pieces in one answer.
async fn echo(mut pieces: Pieces) -> Answer {
    let mut text = Vec::new();
    for _ in 0..2 {
        text.extend(pieces.next().await.unwrap().unwrap());
    }
    answer::refused(
        &Status::unknown(String::from_utf8(text).unwrap()),
        Dialect::Protojson,
    )
}

#[test]
fn messages_go_both_ways_until_the_call_ends() {
    run(async {
        let (mut client, server) = tokio::io::duplex(1 << 16);
        let serving = tokio::spawn(serve(server, 100, budget(), echo));
        client.write_all(&masked(0x81, b"a")).await.unwrap();
        client.write_all(&masked(0x89, b"ping")).await.unwrap();
        assert_eq!(next(&mut client).await, (0x8a, b"ping".to_vec()));
        client.write_all(&masked(0x81, b"b")).await.unwrap();
        let text = br#"{"code":2,"message":"a\nb\n"}"#;
        assert_eq!(next(&mut client).await, (0x81, text.to_vec()));
        assert_eq!(next(&mut client).await, (0x88, vec![3, 0xe8]));
        serving.await.unwrap().unwrap();
    });
}

#[test]
fn a_client_ends_the_call_by_closing_or_by_a_mistake() {
    run(async {
        for (sent, reason) in [(masked(0x88, &[]), 0xe8), (vec![0x81, 0, 0, 0, 0, 0], 0xea)] {
            let (mut client, server) = tokio::io::duplex(1 << 16);
            let serving = tokio::spawn(serve(server, 100, budget(), echo));
            client.write_all(&sent).await.unwrap();
            assert_eq!(next(&mut client).await, (0x88, vec![3, reason]));
            assert_eq!(serving.await.unwrap().is_ok(), reason == 0xe8);
        }
    });
}
