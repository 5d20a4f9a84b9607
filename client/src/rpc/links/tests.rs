use super::{Links, parse};
use crate::config::Config;
use crate::rpc::dial::Dialer;

fn endpoints(texts: &[&str]) -> Vec<crate::rpc::endpoint::Endpoint> {
    parse(
        &texts
            .iter()
            .map(|text| (*text).to_owned())
            .collect::<Vec<_>>(),
    )
    .unwrap()
}

#[test]
fn endpoints_take_turns_and_one_that_cannot_be_reached_is_passed_over() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let dialer = Dialer::new(&Config::new(["a:1"])).unwrap();
    // Nobody listens on the port of discard.
    let links = Links::new(
        endpoints(&["127.0.0.1:9", "127.0.0.2:9", "127.0.0.3:9"]),
        &dialer,
    );
    let turns = || -> Vec<String> {
        let mut turns: Vec<_> = (0..3)
            .map(|_| links.next().unwrap().endpoint.to_string())
            .collect();
        turns.sort();
        turns
    };
    assert_eq!(turns(), ["127.0.0.1:9", "127.0.0.2:9", "127.0.0.3:9"]);
    let second = &links.all()[1];
    let failure = runtime.block_on(second.connection(&dialer)).unwrap_err();
    assert!(failure.unsent);
    assert!(turns().iter().all(|turn| turn != "127.0.0.2:9"));
    // Endpoints that stay keep what is known of them.
    links.replace(endpoints(&["127.0.0.2:9", "127.0.0.4:9"]), &dialer);
    assert!(turns().iter().all(|turn| turn == "127.0.0.4:9"));
    links.replace(endpoints(&["127.0.0.2:9"]), &dialer);
    assert_eq!(links.next().unwrap().endpoint.to_string(), "127.0.0.2:9");
}

#[test]
fn no_endpoint_is_an_error() {
    parse(&[]).unwrap_err();
}

#[tokio::test]
async fn concurrent_calls_share_a_failed_dial() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let dialer = Dialer::new(&Config::new([&address])).unwrap();
    let link = Links::new(endpoints(&[&address]), &dialer).next().unwrap();
    let calls = futures_util::future::join_all((0..3).map(|_| link.connection(&dialer)));
    // A second dial would find the port closed, and fail with another message.
    let server = async move { drop(listener.accept().await.unwrap()) };
    let (outcomes, ()) = tokio::join!(calls, server);
    let failures: Vec<_> = outcomes
        .into_iter()
        .map(|o| o.unwrap_err().status)
        .collect();
    assert!(failures.iter().all(|f| *f == failures[0]), "{failures:?}");
}

/// The address of a server that closes each connection at once.
async fn closing_server() -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            drop(listener.accept().await.unwrap());
        }
    });
    address
}

#[tokio::test]
async fn a_failed_handshake_is_reported_before_an_endpoint_that_is_down() {
    let address = closing_server().await;
    let dir = tempfile::tempdir().unwrap();
    let down = format!("unix://{}/missing", dir.path().display());
    let dialer = std::sync::Arc::new(Dialer::new(&Config::new([&address])).unwrap());
    let links = Links::new(endpoints(&[&address, &down]), &dialer);
    // Each endpoint gets a turn.
    for _ in 0..3 {
        let status = links.connection(&dialer).await.unwrap_err().status;
        assert!(status.message.contains("HTTP/2 handshake"), "{status}");
    }
}

#[tokio::test]
async fn every_failed_handshake_is_reported_while_another_dial_hangs() {
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen = frozen.local_addr().unwrap().to_string();
    let closing = [closing_server().await, closing_server().await];
    let mut config = Config::new([&frozen]);
    config.dial_timeout = std::time::Duration::from_mins(10);
    let dialer = std::sync::Arc::new(Dialer::new(&config).unwrap());
    let links = Links::new(endpoints(&[&frozen, &closing[0], &closing[1]]), &dialer);
    let all = links.all();
    for link in &all[1..] {
        link.connection(&dialer).await.unwrap_err();
    }
    assert!(links.rejected().is_none(), "one endpoint may still work");
    let mut dial = Box::pin(all[0].connection(&dialer));
    assert!(futures_util::FutureExt::now_or_never(&mut dial).is_none());
    let status = links.rejected().unwrap();
    assert!(
        closing.iter().all(|it| status.message.contains(it)),
        "{status}"
    );
}
