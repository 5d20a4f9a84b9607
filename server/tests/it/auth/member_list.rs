//! The member list: its order, and access with only a client certificate.
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use varve_proto::etcdserverpb::{MemberAddRequest, MemberListRequest};
use varve_tls::TlsFiles;

use super::{Api, populate};
use crate::certificates::Authority;
use crate::harness::{CLIENT_PORT, Member, scratch};

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn members_are_sorted_by_id() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member
        .flags
        .extend(["--max-learners=8", "--strict-reconfig-check=false"].map(str::to_owned));
    let server = member.start();
    let mut cluster = Api::connect(&server, None).await.cluster;
    for port in 2381..2389 {
        let request = MemberAddRequest {
            peer_urls: vec![format!("http://{}:{port}", member.address)],
            is_learner: true,
        };
        let added = cluster.member_add(request).await.unwrap().into_inner();
        assert!(added.members.is_sorted_by_key(|member| member.id));
    }
    let listed = cluster
        .member_list(MemberListRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(listed.members.len(), 9);
    assert!(listed.members.is_sorted_by_key(|member| member.id));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_certificate_without_a_name_can_list_members_and_nothing_else() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let address = member.address;
    let ca = Authority::new(&dir.path().join("ca"));
    // The JSON gateway must not pass on the permissions of the server's certificate.
    let own = ca.issue("root", 1, &[address.into()]);
    member.flags.extend([
        format!("--listen-client-urls=http://{address}:{CLIENT_PORT},https://{address}:2378"),
        format!("--cert-file={}", own.cert),
        format!("--key-file={}", own.key),
        format!("--trusted-ca-file={}", ca.ca()),
        "--client-cert-auth".to_owned(),
        "--bcrypt-cost=4".to_owned(),
    ]);
    let server = member.start();
    let mut plaintext = Api::connect(&server, None).await;
    let secret = varve_proto::etcdserverpb::PutRequest {
        key: "guarded".into(),
        ..Default::default()
    };
    plaintext.kv.put(secret).await.unwrap();
    assert!(server.get("/console/keys").unwrap().contains("guarded"));
    populate(&mut plaintext, &[]).await;
    let denied = plaintext
        .cluster
        .member_list(MemberListRequest::default())
        .await
        .unwrap_err();
    assert_eq!(denied.message(), "etcdserver: user name is empty");

    let nameless = ca.issue("", 2, &[address.into()]);
    let files = TlsFiles {
        cert: nameless.cert.into(),
        key: nameless.key.into(),
        trusted_ca: Some(ca.ca().into()),
        ..TlsFiles::default()
    };
    let tls = files.client().unwrap();
    let request = async |line: &str, headers: &str| {
        let socket = tokio::net::TcpStream::connect((address, 2378))
            .await
            .unwrap();
        let mut stream = tls.connect(&address.to_string(), socket).await.unwrap();
        let request = format!(
            "{line} HTTP/1.0\r\nHost: {address}\r\n{headers}Content-Length: 14\r\n\r\n{{\"key\":\"YQ==\"}}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    };
    for (path, headers, expected) in [
        ("cluster/member/list", "", "peerURLs"),
        (
            "cluster/member/list",
            "Accept: */*\r\n",
            "user name is empty",
        ),
        (
            "cluster/member/list",
            "Authorization: x.1\r\n",
            "invalid auth token",
        ),
        ("kv/range", "", "user name is empty"),
        ("maintenance/status", "", "user name is empty"),
        ("lease/grant", "", "user name is empty"),
    ] {
        let response = request(&format!("POST /v3/{path}"), headers).await;
        assert!(response.contains(expected), "{path} {headers}: {response}");
    }
    assert!(!request("GET /console/keys", "").await.contains("guarded"));
}
