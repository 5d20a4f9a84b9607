//! What a program sees of its member: the client, readiness and errors.
use std::error::Error;
use std::io;

use varve_client::Code;
use varve_client::proto::etcdserverpb::PutRequest;
use varve_client::proto::prost::Message as _;
use varve_raftnode::{ReplicaError, RequestError};
use varve_server::StartError;
use varve_tls::TlsError;

use super::{builder, put, ready, ready_cluster};

#[tokio::test(flavor = "multi_thread")]
async fn the_client_follows_the_request_limit() {
    let server = ready(builder().flag("max-request-bytes", 4 << 20));
    let client = server.client();
    client.put("k", vec![7; 3 << 20]).await.unwrap();
    assert_eq!(client.get("k").await.unwrap().kvs[0].value.len(), 3 << 20);
    // The outcome of an oversized write is known.
    for (size, code) in [
        (4 << 20, Code::InvalidArgument),
        (5 << 20, Code::ResourceExhausted),
    ] {
        let error = client.put_if_absent("new", vec![7; size]).await;
        assert_eq!(error.unwrap_err().code(), Some(code));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejoined_member_is_ready_once_it_votes() {
    let mut cluster = ready_cluster(
        builder()
            .flag("auto-rejoin", true)
            .start_cluster(3)
            .unwrap(),
    );
    put(&cluster[0], "color", "blue").await;
    let lost = cluster.remove(2);
    let (builder, dir) = (lost.to_builder(), lost.data_dir().to_owned());
    lost.shutdown().unwrap();
    std::fs::remove_dir_all(dir).unwrap();
    let server = ready(builder);
    assert_eq!(
        server.client().get("color").await.unwrap().kvs[0].value,
        "blue"
    );
}

#[test]
fn a_report_has_each_cause_once() {
    let cause = || io::Error::other("the cause");
    let tls = || TlsError::Read {
        path: "file".into(),
        source: cause(),
    };
    let raft = || varve_raftnode::Error::Thread(cause());
    let dial = varve_raftnode::transport::PeerError::Dial {
        url: String::new(),
        source: cause(),
    };
    let undecodable = PutRequest::decode(&[0xff][..]).unwrap_err();
    let errors: [(&(dyn Error + 'static), &str); _] = [
        (&varve_client::Error::from(tls()), "the cause"),
        (&varve_client::Error::from(undecodable), "invalid varint"),
        (&ReplicaError::from(tls()), "the cause"),
        (&ReplicaError::from(raft()), "the cause"),
        (&ReplicaError::from(dial), "the cause"),
        (&ReplicaError::Rejected(RequestError::NoLeader), "no leader"),
        (&StartError::from(raft()), "the cause"),
        (
            &StartError::Listen {
                url: String::new(),
                source: cause(),
            },
            "the cause",
        ),
    ];
    for (error, cause) in errors {
        for text in [error.to_string(), varve_rpc::with_causes(error)] {
            assert_eq!(text.matches(cause).count(), 1, "{text}");
        }
    }
}
