//! A caller that uses TLS sends no credentials to a plaintext URL that it has only learned.
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;

use varve_client::{Client, Config};
use varve_rpc::fetch::{Dialing, Fetcher};
use varve_testkit::HttpRequest;
use varve_tls::TlsFiles;

use super::{ROOT, ctl, enable_auth, member, try_ctl};
use crate::certificates::Authority;
use crate::client::block_on;
use crate::commands::Process;
use crate::harness::{CLIENT_PORT, PEER_PORT, Server, binary, own_address, scratch};

const TLS_PORT: u16 = 2378;

/// A member that advertises a plaintext URL, at which a listener records whether anything connects.
struct Mixed {
    server: Server,
    recorder: TcpListener,
    plain: String,
    secure: String,
    ca: String,
}

impl Mixed {
    fn start(dir: &Path, advertises_tls: bool) -> Self {
        let mut member = member(dir, &["--enable-v2"]);
        let (host, authority) = (member.address, Authority::new(dir));
        let own = authority.issue("member", 1, &[host.into()]);
        let recorder = TcpListener::bind((host, 0)).unwrap();
        recorder.set_nonblocking(true).unwrap();
        let plain = format!("http://{}", recorder.local_addr().unwrap());
        let [secure, peer] = [TLS_PORT, PEER_PORT].map(|port| format!("https://{host}:{port}"));
        let advertised = if advertises_tls {
            format!("{plain},{secure}")
        } else {
            plain.clone()
        };
        member.flags.extend([
            format!("--listen-client-urls=http://{host}:{CLIENT_PORT},{secure}"),
            format!("--advertise-client-urls={advertised}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=s1={peer}"),
            format!("--cert-file={}", own.cert),
            format!("--key-file={}", own.key),
            format!("--peer-cert-file={}", own.cert),
            format!("--peer-key-file={}", own.key),
        ]);
        let server = member.start();
        enable_auth(&server.url());
        Self {
            server,
            recorder,
            plain,
            secure,
            ca: authority.ca(),
        }
    }

    #[track_caller]
    fn assert_nothing_connected(&self, what: &str) {
        let accepted = self.recorder.accept().map_err(|error| error.kind());
        assert_eq!(accepted.err(), Some(ErrorKind::WouldBlock), "{what}");
    }
}

const CLUSTER_COMMANDS: [&str; 4] = [
    "endpoint health --cluster",
    "endpoint status --cluster",
    "endpoint hashkv --cluster",
    "defrag --cluster",
];

#[test]
fn cluster_commands_use_only_a_members_tls_urls() {
    let dir = scratch();
    let mixed = Mixed::start(dir.path(), true);
    for command in CLUSTER_COMMANDS {
        let mut args = vec![ROOT, "--cacert", &mixed.ca];
        args.extend(command.split(' '));
        ctl(&mixed.secure, &args);
        mixed.assert_nothing_connected(command);
    }
}

#[test]
fn cluster_commands_fail_for_a_member_without_a_tls_url() {
    let dir = scratch();
    let mixed = Mixed::start(dir.path(), false);
    for command in CLUSTER_COMMANDS {
        let mut args = vec![ROOT, "--cacert", &mixed.ca];
        args.extend(command.split(' '));
        let output = try_ctl(&mixed.secure, &args);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{command}");
        assert!(
            error.contains("does not send credentials"),
            "{command}: {error}"
        );
        mixed.assert_nothing_connected(command);
    }
}

#[test]
fn the_client_uses_only_the_plaintext_endpoints_that_it_was_given() {
    let dir = scratch();
    let mixed = Mixed::start(dir.path(), true);
    let given = mixed.server.url();
    block_on(async {
        let anonymous = Config {
            tls: Some(TlsFiles {
                trusted_ca: Some(mixed.ca.clone().into()),
                ..TlsFiles::default()
            }),
            ..Config::new([mixed.secure.as_str(), given.as_str()])
        };
        let without_user = Client::new(&anonymous).unwrap();
        without_user.at(&mixed.plain).unwrap();
        let with_token = without_user.with_token("token".parse().unwrap());
        with_token.at(&mixed.plain).unwrap_err();

        let client = Client::new(&Config {
            user: Some(("root".to_owned(), "canary-password".to_owned())),
            ..anonymous
        })
        .unwrap();
        client.at(&mixed.plain).unwrap_err();
        client.at(&given).unwrap();
        client.sync().await.unwrap();
        assert_eq!(client.endpoints(), [mixed.secure.as_str()]);
    });
    mixed.assert_nothing_connected("the client");
}

#[test]
fn the_v2_proxy_forwards_a_password_only_over_tls() {
    let dir = scratch();
    let mixed = Mixed::start(dir.path(), true);
    let address = own_address();
    let mut command = Command::new(binary().path);
    command.args([
        "--proxy=on",
        &format!("--data-dir={}", dir.path().join("proxy").display()),
        &format!("--listen-client-urls=http://{address}:{CLIENT_PORT}"),
        &format!(
            "--initial-cluster=s1=https://{}:{PEER_PORT}",
            mixed.server.address
        ),
        &format!("--peer-trusted-ca-file={}", mixed.ca),
    ]);
    let mut proxy = Process::run(dir.path(), &mut command);
    proxy.wait_for("v2 proxy started listening");
    let request = HttpRequest::get("/version").header("Authorization", "Basic cm9vdDpwdw==");
    let ask = || request.send((address, CLIENT_PORT)).unwrap().status();
    assert_eq!(ask(), 200);
    // The proxy now tries the other URL, whichever came first.
    let Mixed {
        server, recorder, ..
    } = mixed;
    server.kill();
    assert_eq!(ask(), 502);
    assert_eq!(recorder.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

/// Responds to one request, and returns its head.
fn serve_once(listener: &TcpListener, status: &str) -> String {
    let (mut stream, _) = listener.accept().unwrap();
    let lines = BufReader::new(&stream).lines().map(Result::unwrap);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
    )
    .unwrap();
    head
}

#[test]
fn a_redirect_to_another_origin_does_not_get_the_token() {
    let listeners = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
    let [first, second] = listeners
        .each_ref()
        .map(|it| format!("http://{}/", it.local_addr().unwrap()));
    let heads = std::thread::spawn(move || {
        [
            serve_once(&listeners[0], "307 Redirect\r\nLocation: /same"),
            serve_once(
                &listeners[0],
                &format!("307 Redirect\r\nLocation: {second}"),
            ),
            serve_once(&listeners[1], "200 OK"),
        ]
    });
    let request = http::Request::get(first).header("Authorization", "canary");
    let request = request.body(bytes::Bytes::new()).unwrap();
    block_on(async {
        let fetcher = Fetcher::new(&Dialing::default()).unwrap();
        assert_eq!(fetcher.ask(request).await.unwrap().status, 200);
    });
    let has_token = heads.join().unwrap().map(|head| head.contains("canary"));
    assert_eq!(has_token, [true, true, false]);
}
