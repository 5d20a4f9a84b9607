//! A stop is short, whatever clients have open, and they are told.
//!
//! Every test prints what its stop took; with `VARVE_TEST_BINARY` it measures an etcd.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};
use tonic_prost::ProstCodec;
use varve_proto::etcdserverpb::watch_request::RequestUnion;
use varve_proto::etcdserverpb::{
    LeaseKeepAliveRequest, RangeRequest, RangeResponse, SnapshotRequest, WatchCreateRequest,
    WatchRequest,
};

use crate::client::{Client, everything};
use crate::harness::{Member, Server, is_varve, require_varve, scratch};

/// What a stop may take where nobody waits for anything: far above the 0.1 s that it takes, since the machine
/// may be busy.
const AT_ONCE: Duration = Duration::from_secs(1);
/// The same where somebody does, and is cut after 1.2 s.
const SOON: Duration = Duration::from_secs(3);

/// A stop that waits for its clients is slow every time. One that a busy disk delays is not, so it is repeated.
#[track_caller]
fn assert_short(what: &str, limit: Duration, mut stop: impl FnMut() -> Duration) {
    let is_short = (0..10).any(|_| {
        let took = stop();
        eprintln!("{what}: stopped after {took:?}");
        !is_varve() || took < limit
    });
    assert!(is_short, "{what}: every stop took more than {limit:?}");
}

/// Stops it while the clients' tasks go on.
async fn stop(server: Server) -> Duration {
    tokio::task::spawn_blocking(move || server.stop())
        .await
        .unwrap()
}

/// Runs a test's asynchronous part, with a thread to spare for the clients' connections.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(future)
}

/// A connection on which so much was sent, and after that nothing ever again.
fn silent(server: &Server, sent: &[u8]) -> TcpStream {
    let address = server.url().strip_prefix("http://").unwrap().to_owned();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(sent).unwrap();
    stream
}

#[test]
fn an_idle_server_stops_at_once_whoever_is_connected() {
    let dir = scratch();
    let member = Member::new(dir.path());
    assert_short("alone", AT_ONCE, || member.start().stop());
    assert_short("with idle connections", AT_ONCE, || {
        stop_with_idle_connections(member.start())
    });
}

fn stop_with_idle_connections(server: Server) -> Duration {
    block_on(async {
        let mut client = Client::connect(&server).await;
        client.put("k", "v").await;
        let mut kept_alive = silent(&server, b"GET /version HTTP/1.1\r\nHost: h\r\n\r\n");
        assert_ne!(kept_alive.read(&mut [0; 1024]).unwrap(), 0);
        let nothing_sent = silent(&server, b"");
        // A client that begins HTTP/2 and is not heard of again.
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        let gone = silent(&server, preface);
        let took = stop(server).await;
        drop((client, kept_alive, nothing_sent, gone));
        took
    })
}

#[test]
fn streams_without_an_end_are_ended_by_a_stop_and_say_so() {
    assert_short("with open streams", AT_ONCE, stop_with_open_streams);
}

fn stop_with_open_streams() -> Duration {
    let dir = scratch();
    let server = Member::new(dir.path()).start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        let lease = client.grant(600, 0).await;

        let (watches, requests) = tokio::sync::mpsc::channel(1);
        let create = WatchCreateRequest {
            key: "k".into(),
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        watches.send(request).await.unwrap();
        let requests = ReceiverStream::new(requests);
        let mut watch = client.watch.watch(requests).await.unwrap().into_inner();
        assert!(watch.message().await.unwrap().unwrap().created);

        let (renewals, requests) = tokio::sync::mpsc::channel(1);
        let request = LeaseKeepAliveRequest { id: lease };
        renewals.send(request).await.unwrap();
        let requests = ReceiverStream::new(requests);
        let kept = client.lease.lease_keep_alive(requests).await;
        let mut kept = kept.unwrap().into_inner();
        assert_eq!(kept.message().await.unwrap().unwrap().ttl, 600);

        let took = stop(server).await;
        // What makes clients go on with another member.
        let ends = [
            watch.message().await.unwrap_err(),
            kept.message().await.unwrap_err(),
        ];
        for end in ends {
            eprintln!("ended with {end:?}");
            if is_varve() {
                let told = (end.code(), end.message());
                assert_eq!(told, (Code::Unavailable, "etcdserver: server stopped"));
            }
        }
        took
    })
}

/// The answer to a read of everything, of which no more is taken than the connection holds.
async fn half_read_range(server: &Server) -> Streaming<RangeResponse> {
    let endpoint = Endpoint::from_shared(server.url()).unwrap();
    let channel: Channel = endpoint.connect().await.unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let request = tonic::Request::new(everything());
    let path = "/etcdserverpb.KV/Range".parse().unwrap();
    let codec = ProstCodec::<RangeRequest, RangeResponse>::default();
    let answer = client.server_streaming(request, path, codec).await;
    answer.unwrap().into_inner()
}

#[test]
fn answers_that_nobody_reads_hold_a_stop_up_for_a_moment_only() {
    assert_short("with half-read answers", SOON, stop_with_unread_responses);
}

fn stop_with_unread_responses() -> Duration {
    let dir = scratch();
    let server = Member::new(dir.path()).start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        let value = "v".repeat(1 << 20);
        for i in 0..16 {
            client.put(&format!("k{i}"), &value).await;
        }
        let range = half_read_range(&server).await;
        let snapshot = client.maintenance.snapshot(SnapshotRequest {}).await;
        let mut snapshot = snapshot.unwrap().into_inner();
        assert!(snapshot.message().await.unwrap().is_some());
        let half_a_request = silent(&server, b"GET /version HTTP/1.1\r\nHo");
        let took = stop(server).await;
        drop((range, snapshot, half_a_request));
        took
    })
}

#[test]
fn a_second_signal_ends_the_server_at_once() {
    require_varve();
    let dir = scratch();
    let member = Member::new(dir.path());
    let mut server = member.start();
    // It would be waited for.
    let half_a_request = silent(&server, b"GET /version HTTP/1.1\r\nHo");
    assert!(server.get("/version").is_some());
    server.signal(Signal::TERM);
    while !server.output().contains(r#""msg":"stopping""#) {
        std::thread::sleep(Duration::from_millis(1));
    }
    server.signal(Signal::INT);
    let (status, _) = server.wait_end();
    assert_eq!(status.code(), Some(130), "{}", server.output());
    drop(half_a_request);
    // Nothing is lost by it.
    member.start().stop();
}
