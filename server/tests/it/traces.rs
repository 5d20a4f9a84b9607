//! Spans of gRPC calls, as a collector of the tests' own receives them.
//!
//! It reads messages by their field numbers and takes what a genuine etcd 3.6 sends, too: both must
//! tell the same.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use varve_proto::etcdserverpb::request_op::Request as Operation;
use varve_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use varve_proto::wire::{Fields, Value};

use crate::client::{Client, block_on, put};
use crate::harness::{Member, Program, own_address, require_varve, scratch};

const PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Fields of a message by their numbers; of a repeated one all.
type Message = BTreeMap<u32, Vec<Bytes>>;

fn message(bytes: &Bytes) -> Message {
    let mut message = Message::new();
    for field in Fields::new(bytes) {
        let field = field.unwrap();
        let number = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
        let value = match field.value {
            Value::Len(value, _) => Bytes::copy_from_slice(value),
            Value::Varint(value) | Value::Fixed64(value) => number(value),
            Value::Fixed32(value) => number(value.into()),
            Value::Group => panic!("a group"),
        };
        message.entry(field.number).or_default().push(value);
    }
    message
}

/// Follows a path of fields down to messages.
fn within(bytes: &Bytes, path: &[u32]) -> Vec<Bytes> {
    let Some((first, rest)) = path.split_first() else {
        return vec![bytes.clone()];
    };
    let inner = message(bytes).remove(first).unwrap_or_default();
    inner.iter().flat_map(|inner| within(inner, rest)).collect()
}

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Attributes by name; numbers in decimal.
fn attributes(pairs: &[Bytes]) -> BTreeMap<String, String> {
    let pair = |pair: &Bytes| {
        let (key, value) = (within(pair, &[1]), within(pair, &[2]));
        let value = value.first().map_or_default(message);
        let numbers = || value.get(&2).or(value.get(&3));
        let value = match (value.get(&1), numbers()) {
            (Some(words), _) => text(&words[0]),
            (None, Some(number)) => {
                u64::from_be_bytes(number[0][..].try_into().unwrap()).to_string()
            }
            _ => String::new(),
        };
        (text(&key[0]), value)
    };
    pairs.iter().map(pair).collect()
}

/// Takes spans at `address`:4317, as whole requests.
async fn collect(address: Ipv4Addr, requests: Arc<Mutex<Vec<Bytes>>>) {
    let listener = TcpListener::bind((address, 4317)).await.unwrap();
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let requests = Arc::clone(&requests);
        let answer = service_fn(move |request: Request<Incoming>| {
            let requests = Arc::clone(&requests);
            async move {
                assert_eq!(request.uri().path(), PATH);
                assert_eq!(request.headers()["content-type"], "application/grpc");
                let body = request.into_body().collect().await.unwrap().to_bytes();
                assert_eq!(body[0], 0, "compressed");
                requests.lock().unwrap().push(body.slice(5..));
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                let body = Full::new(Bytes::from_static(&[0; 5]))
                    .with_trailers(async { Some(Ok(trailers)) });
                let response = Response::builder().header("content-type", "application/grpc");
                Ok::<_, Infallible>(response.body(body).unwrap())
            }
        });
        let serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(stream), answer);
        tokio::spawn(serving);
    }
}

/// What a server tells of a traced read, and of a write whose client is not traced: by names of spans.
fn told(program: Option<PathBuf>, flags: &[String]) -> BTreeMap<String, BTreeMap<String, String>> {
    let dir = scratch();
    let collector = own_address();
    let requests = Arc::default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(collect(collector, Arc::clone(&requests)));

    let mut member = Member::new(dir.path());
    if let Some(path) = program {
        member.program = Program {
            path,
            flags: Vec::new(),
        };
    }
    member.flags.extend([
        "--enable-distributed-tracing".to_owned(),
        format!("--distributed-tracing-address={collector}:4317"),
        "--distributed-tracing-service-name=store".to_owned(),
        "--distributed-tracing-instance-id=s1".to_owned(),
    ]);
    member.flags.extend_from_slice(flags);
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        client.put("k", "v").await;
        let mut read = tonic::Request::new(RangeRequest {
            key: "k".into(),
            ..RangeRequest::default()
        });
        read.metadata_mut()
            .insert("traceparent", PARENT.parse().unwrap());
        client.kv.range(read).await.unwrap();
        let mut wrong = tonic::Request::new(put("", "v"));
        wrong
            .metadata_mut()
            .insert("traceparent", PARENT.parse().unwrap());
        client.kv.put(wrong).await.unwrap_err();
        let mut txn = tonic::Request::new(TxnRequest {
            compare: vec![Compare {
                key: "compared".into(),
                ..Compare::default()
            }],
            success: vec![RequestOp {
                request: Some(Operation::RequestPut(put("set", "v"))),
            }],
            ..TxnRequest::default()
        });
        txn.metadata_mut()
            .insert("traceparent", PARENT.parse().unwrap());
        client.kv.txn(txn).await.unwrap();
    });
    // The last spans go out when it stops.
    server.stop();
    runtime.shutdown_background();

    let mut spans = BTreeMap::new();
    for request in requests.lock().unwrap().iter() {
        let resource = attributes(&within(request, &[1, 1, 1]));
        for span in within(request, &[1, 2, 2]) {
            let fields = message(&span);
            let mut told = attributes(&fields[&9]);
            // Another every time.
            told.remove("net.sock.peer.port");
            assert!(fields[&8][0] >= fields[&7][0], "it ends before it begins");
            told.extend(resource.clone());
            for (number, name) in [(1, "trace"), (4, "parent")] {
                let id = fields.get(&number).map(|id| format!("{:x}", id[0]));
                told.insert(name.to_owned(), id.unwrap_or_default());
            }
            let is_within = fields[&6][0].last() == Some(&1);
            if is_within {
                told.insert("parent".to_owned(), "the call".to_owned());
            }
            told.insert("kind".to_owned(), format!("{:?}", fields[&6]));
            told.insert("flags".to_owned(), format!("{:?}", fields[&16]));
            let status = fields.get(&15).map(|status| message(&status[0]));
            told.insert(
                "status".to_owned(),
                format!("{:?}", status.unwrap_or_default()),
            );
            spans.insert(text(&fields[&5][0]), told);
        }
    }
    spans
}

#[test]
fn a_collector_is_told_of_calls_whose_client_is_traced() {
    require_varve();
    for release in ["3.6", "3.7"] {
        let ours = told(None, &[format!("--compat-version={release}")]);
        let read = &ours["etcdserverpb.KV/Range"];
        for (name, value) in [
            ("trace", "0af7651916cd43dd8448eb211c80319c"),
            ("parent", "b7ad6b7169203331"),
            ("service.name", "store"),
            ("service.instance.id", "s1"),
            ("rpc.method", "Range"),
        ] {
            assert!(read[name].contains(value), "{name}: {read:?}");
        }
        // What a call does is told since 3.7, if it is valid.
        assert_eq!(ours.contains_key("txn"), release == "3.7", "{ours:?}");
    }
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn spans_match_those_of_etcd() {
    require_varve();
    for (release, variable) in [("3.6", "VARVE_ETCD36"), ("3.7", "VARVE_ETCD37")] {
        let etcd = varve_testkit::required_path(variable);
        let mut ours = told(None, &[format!("--compat-version={release}")]);
        let mut theirs = told(Some(etcd), &[]);
        for span in ours.values_mut().chain(theirs.values_mut()) {
            // The system's choice; and etcd leaves it out where a call fails.
            span.remove("net.sock.peer.addr");
            // Each test's server has an address of its own.
            span.remove("server.address");
        }
        assert_eq!(ours, theirs);
    }
}
