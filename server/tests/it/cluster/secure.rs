//! A rolling replacement where everybody is asked who he is: members and clients show certificates, and what a
//! client may do follows from the name in his.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http::Uri;
use tonic::codegen::{Context, Pin, Poll, Service};
use varve_tls::{ClientTls, TlsFiles};

use super::group::Group;
use crate::certificates::{Authority, Issued};

mod migration;
mod releases;

/// Makes the connections of a client that has a certificate.
#[derive(Clone)]
pub(super) struct Secure(ClientTls);

impl Secure {
    fn new(authority: &Authority, client: &Issued) -> Self {
        let files = TlsFiles {
            cert: client.cert.clone().into(),
            key: client.key.clone().into(),
            trusted_ca: Some(authority.ca().into()),
            ..TlsFiles::default()
        };
        Self(files.client().unwrap().with_protocols(&["h2"]))
    }
}

impl Service<Uri> for Secure {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().to_owned();
            let port = uri.port_u16().unwrap_or_default();
            let stream = TcpStream::connect((host.as_str(), port)).await?;
            Ok(TokioIo::new(tls.connect(&host, stream).await?))
        })
    }
}

/// Has the members of a group speak TLS alone, to clients and to each other, and want certificates of both.
/// Returns how a client connects that is called "traffic".
pub(super) fn secure(group: &mut Group) -> Secure {
    let authority = Authority::new(&group.dir.path().join("authority"));
    let mut addresses: Vec<IpAddr> = group.seats.iter().map(|s| s.address.into()).collect();
    // Where all of them connect from, which a member's certificate must be good for.
    addresses.push(Ipv4Addr::LOCALHOST.into());
    let member = authority.issue("member", 1, &addresses);
    for side in ["", "peer-"] {
        group.flags.extend([
            format!("--{side}trusted-ca-file={}", authority.ca()),
            format!("--{side}cert-file={}", member.cert),
            format!("--{side}key-file={}", member.key),
            format!("--{side}client-cert-auth=true"),
        ]);
    }
    for seat in &mut group.seats {
        (seat.secure, seat.secures_clients) = (true, true);
    }
    let root = authority.issue("root", 2, &[]);
    group.ctl_flags = vec![
        format!("--cacert={}", authority.ca()),
        format!("--cert={}", root.cert),
        format!("--key={}", root.key),
    ];
    Secure::new(&authority, &authority.issue("traffic", 3, &[]))
}

/// Turns authentication on. The user "traffic" may read and write everything, and administer nothing.
fn found_users(group: &Group) {
    for args in [
        &["user", "add", "root:rootpw"][..],
        &["user", "grant-role", "root", "root"],
        &["role", "add", "keys"],
        &[
            "role",
            "grant-permission",
            "keys",
            "readwrite",
            "",
            "--from-key",
        ],
        &["user", "add", "traffic:pw"],
        &["user", "grant-role", "traffic", "keys"],
        &["auth", "enable"],
    ] {
        group.ctl(&[0, 1, 2], args);
    }
}

/// Every member knows the same users and roles.
#[track_caller]
fn equal_users(group: &Group) {
    let told = |seat: usize| {
        // What each call prints besides ends in the answering member's id.
        [
            &["user", "list"][..],
            &["role", "list"],
            &["role", "get", "keys"],
        ]
        .map(|args| group.ctl(&[seat], args))
    };
    let first = told(0);
    assert!(first[0].contains("traffic\n") && first[1].contains("keys\n"));
    for seat in 1..group.seats.len() {
        assert_eq!(told(seat), first);
    }
}
