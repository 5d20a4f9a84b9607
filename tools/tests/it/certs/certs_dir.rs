//! `--certs-dir` in the server, the embedded server and `varvectl`.
use std::net::{SocketAddr, TcpListener};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use varve_server::advanced::{Environment, Parsed, Run};
use varve_server::{Config, Server};
use varve_testkit::TIMEOUT;
use varve_tls::TlsFiles;
use varve_tls::directory::MEMBER_HOST;

use super::*;

mod preflight;

impl Pki {
    /// Issues a member's certificate. On Linux, loopback connections come from 127.0.0.1.
    fn member(&self, name: &str) -> Ipv4Addr {
        let ip = loopback_address();
        self.certs(&format!("create tls --member {name}={ip},127.0.0.1"));
        ip
    }

    fn spawn(&self, server: &Path, name: &str, flags: &str) -> Process {
        let mut command = Command::new(server);
        command.current_dir(&self.0).args(flags.split(' '));
        Process::spawn(&mut command, self.path(&format!("{name}.log"))).unwrap()
    }

    fn dir_ctl(&self, ip: Ipv4Addr, line: &str) -> Result<String, String> {
        let flags = format!("--certs-dir=tls {DIAL_TIMEOUT} {COMMAND_TIMEOUT}");
        self.run(
            program("varvectl"),
            &format!("--endpoints={ip}:{CLIENT_PORT} {flags} {line}"),
        )
    }

    /// Sends an HTTP request with the certificate `name`, or with none. The response is empty if the connection is rejected.
    fn request(&self, name: Option<&str>, (ip, port): (Ipv4Addr, u16), request: &str) -> String {
        let file = |extension| name.map(|name| self.path(&format!("tls/{name}.{extension}")));
        let files = TlsFiles {
            cert: file("crt").unwrap_or_default(),
            key: file("key").unwrap_or_default(),
            trusted_ca: Some(self.path("tls/ca.crt")),
            ..TlsFiles::default()
        };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let tcp = tokio::net::TcpStream::connect((ip, port)).await.unwrap();
            let tls = files.client().unwrap();
            // In TLS 1.3, the client's handshake ends before the server checks its certificate.
            let mut stream = tls.connect(&ip.to_string(), tcp).await.unwrap();
            let mut response = Vec::new();
            drop(stream.write_all(request.as_bytes()).await);
            drop(stream.read_to_end(&mut response).await);
            String::from_utf8(response).unwrap()
        })
    }

    fn assert_mtls(&self, ip: Ipv4Addr) {
        let accepts = |port| {
            [None, Some("alice"), Some("b")].map(|name| {
                self.request(name, (ip, port), "GET /version HTTP/1.0\r\n\r\n")
                    .contains("etcdserver")
            })
        };
        assert_eq!(accepts(CLIENT_PORT), [false, true, true]);
        assert_eq!(accepts(PEER_PORT), [false, false, true]);
    }

    /// Parses flags in which `DIR` is the certificate directory.
    fn parse(&self, line: &str, variables: &[(&str, &str)]) -> Result<Run, String> {
        let dir = |text: &str| text.replace("DIR", self.path("tls").to_str().unwrap());
        let args: Vec<_> = line.split_whitespace().map(dir).collect();
        let variables = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), dir(value)));
        let environment = Environment {
            variables: variables.collect(),
            default_host: None,
        };
        match Config::parse(&args, &environment).map_err(|error| error.to_string())? {
            Parsed::Run(run) => Ok(*run),
            other => panic!("{other:?}"),
        }
    }
}

fn run_preflight(pki: &Pki, flags: &str) -> String {
    let output = Command::new(program("varve"))
        .arg("preflight")
        .args(flags.split(' '))
        .current_dir(&pki.0)
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

fn flags(name: &str, ip: Ipv4Addr, cluster: &str) -> String {
    format!(
        "--name={name} --data-dir {name}.data --certs-dir tls --advertise-host={ip}:{CLIENT_PORT} --initial-cluster={cluster}"
    )
}

/// Starts the members a, b and c with five flags each. Also returns their addresses and `--initial-cluster`.
fn cluster(pki: &Pki) -> ([Process; 3], [Ipv4Addr; 3], String) {
    let members = ["a", "b", "c"].map(|name| (name, pki.member(name)));
    pki.certs("create tls --client alice");
    let urls = members.map(|(name, ip)| format!("{name}=https://{ip}:{PEER_PORT}"));
    let cluster = urls.join(",");
    let start = |(name, ip)| pki.spawn(&program("varve"), name, &flags(name, ip, &cluster));
    let (processes, ips) = (members.map(start), members.map(|(_, ip)| ip));
    for ip in ips {
        wait_for("a write", || pki.dir_ctl(ip, "put key value").ok());
    }
    (processes, ips, cluster)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn five_flags_start_a_secure_cluster_that_grows_without_restarts() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let (_members, [a, ..], _) = cluster(&pki);
    pki.assert_mtls(a);

    fs::write(pki.path("password"), "secret").unwrap();
    let enable = "auth enable --root-password-file=password";
    pki.dir_ctl(a, enable).unwrap();

    let d = pki.member("d");
    // The name and the data directory follow from the certificate.
    let joining = format!(
        "--certs-dir=tls --advertise-host={d}:{CLIENT_PORT} --join=https://{a}:{CLIENT_PORT}"
    );
    let checked = run_preflight(&pki, &joining);
    let verified = "--peer-cert-allowed-hostname is";
    assert!(
        checked.contains(verified) && checked.contains("Preflight passed"),
        "{checked}"
    );
    // A member's certificate has no authority to add one.
    let mut denied = pki.spawn(&program("varve"), "denied", &joining);
    assert!(!denied.wait(TIMEOUT).unwrap().success());
    assert!(denied.output().contains("--join needs the root user"));
    // Empty members that the cluster does not list would create another one with this flag.
    assert!(!denied.output().contains("--auto-rejoin"));

    pki.certs("create tls --client root");
    let _d = pki.spawn(&program("varve"), "d", &joining);
    // A learner would reject this read.
    wait_for("the promotion", || {
        let value = pki.dir_ctl(d, "get key --cert-name=root").ok()?;
        (value == "key\nvalue\n").then_some(())
    });
    assert!(pki.path("d.etcd/member").exists());
}

/// Runs `varveutl`, and returns its notes.
fn notes(pki: &Pki, line: &str) -> String {
    let mut command = Command::new(program("varveutl"));
    let output = command
        .current_dir(&pki.0)
        .args(line.split(' '))
        .output()
        .unwrap();
    let notes = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{line}: {notes}");
    notes
}

fn after<'a>(notes: &'a str, lead: &str) -> &'a str {
    notes
        .split_once(lead)
        .expect(notes)
        .1
        .lines()
        .next()
        .unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_restore_takes_the_servers_flags_and_the_others_join() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let (a, b) = (pki.member("a"), pki.member("b"));
    pki.certs("create tls --client alice");
    let own = format!("--certs-dir=tls --advertise-host={a}:{CLIENT_PORT}");
    let mut old = pki.spawn(&program("varve"), "old", &own);
    wait_for("a write", || pki.dir_ctl(a, "put key value").ok());
    pki.dir_ctl(a, "snapshot save backup.db").unwrap();
    old.kill().unwrap();

    let file = format!("data-dir: from-file\ncerts-dir: tls\nadvertise-host: {a}:{CLIENT_PORT}\n");
    fs::write(pki.path("etcd.yaml"), file).unwrap();
    let member = format!("a=https://{a}:{PEER_PORT}");
    let reads = |ip| {
        wait_for("the key", || {
            pki.dir_ctl(ip, "get key")
                .ok()
                .filter(|it| it == "key\nvalue\n")
        })
    };
    let mut last = None;
    for line in [
        "snapshot restore backup.db --config-file etcd.yaml".to_owned(),
        format!("restore --snapshot backup.db --data-dir rolled {own} a.etcd"),
        format!("snapshot restore backup.db --data-dir restored --initial-cluster-token new {own}"),
    ] {
        drop(last.take());
        let notes = notes(&pki, &line);
        assert_eq!(after(&notes, "one member: "), member);
        let process = pki.spawn(&program("varve"), "new", after(&notes, ": varve "));
        reads(a);
        last = Some((process, notes));
    }
    assert!(pki.path("from-file/member").exists());
    let join = after(&last.as_ref().unwrap().1, "start them empty, with ");
    let flags = format!("--certs-dir=tls --advertise-host={b}:{CLIENT_PORT} {join}");
    let _b = pki.spawn(&program("varve"), "b", &flags);
    reads(b);

    let overridden = notes(
        &pki,
        "snapshot restore backup.db --config-file etcd.yaml --data-dir other",
    );
    assert!(
        overridden.contains(r#"set data-dir: "other" in the configuration file"#),
        "{overridden}"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_that_follows_the_advice_to_recover_keeps_tls() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let a = pki.member("a");
    pki.certs("create tls --client alice");
    let own = format!("--certs-dir=tls --advertise-host={a}:{CLIENT_PORT}");
    let mut old = pki.spawn(&program("varve"), "old", &own);
    wait_for("a write", || pki.dir_ctl(a, "put key value").ok());
    old.stop(TIMEOUT).unwrap();
    fs::remove_dir_all(pki.path("a.etcd/member/wal")).unwrap();
    let mut failed = pki.spawn(&program("varve"), "failed", &own);
    let recover = wait_for("the advice", || {
        let log = fs::read_to_string(pki.path("failed.log")).unwrap();
        let (_, command) = log.split_once("Next command: ")?;
        Some(command.split_once('"')?.0.to_owned())
    });
    failed.wait(TIMEOUT).unwrap();
    // The member's paths are relative, and the operator is in another directory.
    // `--use` confirms that the WAL is lost.
    let line =
        format!(r#"{recover} --use a.etcd > plan && eval "$(sed -n 's/^Next command: //p' plan)""#);
    let (varve, rest) = (program("varve"), std::env::var("PATH").unwrap());
    let path = format!("{}:{rest}", varve.parent().unwrap().display());
    let mut shell = Command::new("sh");
    shell.args(["-c", &line]).env("PATH", path).current_dir("/");
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    let _recovered = pki.spawn(&varve, "recovered", &own);
    let read = wait_for("a read", || pki.dir_ctl(a, "get key").ok());
    assert_eq!(read, "key\nvalue\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn each_certificate_is_only_its_own_user() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let ip = pki.member("a");
    let flags = format!("--certs-dir=tls --advertise-host={ip}:{CLIENT_PORT} --bcrypt-cost=4");
    let _member = pki.spawn(&program("varve"), "a", &flags);
    let ctl = |line: &str| pki.dir_ctl(ip, line);
    fs::write(pki.path("password"), "secret").unwrap();
    wait_for("a write", || ctl("put key value").ok());
    ctl("auth enable --root-password-file=password").unwrap();
    assert!(ctl("get key").unwrap_err().contains("permission denied"));

    pki.certs("create tls --client root");
    assert_eq!(ctl("get key").unwrap(), "key\nvalue\n");
    pki.certs("create tls --password-client app");
    for name in ["tls/._root.crt", "tls/._root.key"] {
        fs::write(pki.path(name), "Mac OS X").unwrap();
    }
    assert_eq!(ctl("get key").unwrap(), "key\nvalue\n");
    fs::write(pki.path("tls/default-client"), b"\xff").unwrap();
    assert!(
        ctl("get key")
            .unwrap_err()
            .contains("failed to read tls/default-client")
    );
    fs::remove_file(pki.path("tls/default-client")).unwrap();
    for (line, cause) in [
        ("get key", "set --cert-name to one of app, root"),
        ("get key --cert-name=bob", "tls has no bob.crt"),
        ("get key --cert-name=app", "user name is empty"),
        (
            "get key --cert=tls/a.crt --key=tls/a.key",
            "permission denied",
        ),
    ] {
        let error = ctl(line).unwrap_err();
        assert!(error.contains(cause), "{line}: {error}");
    }
    ctl("get key --cert-name=root").unwrap();
    let error = ctl("space --cert-name=root --user=root:wrong").unwrap_err();
    assert!(error.contains("authentication failed"), "{error}");

    pki.certs("renew tls");
    let body = r#"{"name":"root","password":"secret"}"#;
    let login = format!(
        "POST /v3/auth/authenticate HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = pki.request(Some("app"), (ip, CLIENT_PORT), &login);
    assert!(response.contains("\"token\""), "{response}");
}

#[test]
fn an_embedded_cluster_uses_the_directory() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    pki.certs("create tls --member a=127.0.0.1 --member b=127.0.0.1 --client alice");
    let builder = Server::builder().temporary().certs_dir(pki.path("tls"));
    let second = builder.clone().name("b").advertise_host("127.0.0.1:0");
    let cluster = Server::start_cluster([builder.name("a"), second]).unwrap();
    for member in &cluster {
        member.wait_ready(TIMEOUT).unwrap();
        let put = format!(
            "--endpoints={} --certs-dir=tls {COMMAND_TIMEOUT} put k v",
            member.client_url()
        );
        pki.run(program("varvectl"), &put).unwrap();
        let peer = (Ipv4Addr::LOCALHOST, member.peer_url().port());
        assert_eq!(
            pki.request(Some("alice"), peer, "GET /version HTTP/1.0\r\n\r\n"),
            ""
        );
    }
}

#[test]
fn the_host_sets_the_urls_and_selects_the_certificate() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1 --member b=::1 --member c=*.example.com");
    for (host, expected) in [
        ("10.0.0.1", "a 10.0.0.1:2379 10.0.0.1:2380 10.0.0.1:2380"),
        ("::1", "b [::1]:2379 [::1]:2380 [::1]:2380"),
        ("[::1]", "b [::1]:2379 [::1]:2380 [::1]:2380"),
        ("[::1]:7", "b [::1]:7 [::1]:8 [::1]:8"),
        (
            "x.example.com:7",
            "c x.example.com:7 x.example.com:8 0.0.0.0:8",
        ),
    ] {
        let line = format!("--certs-dir=DIR --advertise-host={host}");
        let config = pki.parse(&line, &[]).unwrap().config;
        let urls = [
            &config.advertise_client_urls,
            &config.initial_advertise_peer_urls,
            &config.listen_peer_urls,
        ];
        let addresses = urls.map(|urls| urls[0].address()).join(" ");
        assert_eq!(format!("{} {addresses}", config.name), expected);
    }
}

#[test]
fn explicit_flags_win() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1");
    let config = |more: &str| {
        let line = format!("--certs-dir=DIR --advertise-host=10.0.0.1 {more}");
        pki.parse(&line, &[]).unwrap().config
    };
    let set = config(
        "--name=n --cert-file=c --key-file=k --peer-cert-allowed-cn=x --listen-peer-urls=https://0.0.0.0:9",
    );
    assert_eq!((&*set.name, set.listen_peer_urls[0].port()), ("n", 9));
    let (client, peer) = (set.client_tls.unwrap(), set.peer_tls.unwrap());
    assert_eq!(
        (client.cert, peer.cert),
        ("c".into(), pki.path("tls/a.crt"))
    );
    assert!(peer.allowed_cns == ["x"] && peer.allowed_hostnames.is_empty());
    assert!(
        config("--peer-auto-tls --peer-client-cert-auth=false")
            .peer_tls
            .is_none()
    );
    let peer = config("--peer-cert-allowed-hostname=,").peer_tls.unwrap();
    assert_eq!(peer.allowed_hostnames, [MEMBER_HOST]);
    for (more, has_ca) in [
        ("--trusted-ca-file=", true),
        ("--client-cert-auth=false", true),
        ("--trusted-ca-file= --client-cert-auth=false", false),
    ] {
        let ca = config(more).client_tls.unwrap().trusted_ca;
        assert_eq!(ca.is_some(), has_ca, "{more}");
    }
}

#[test]
fn an_ignored_auto_tls_does_not_turn_off_authentication() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1");
    let line = "--certs-dir=DIR --advertise-host=10.0.0.1 --auto-tls --cert-file=DIR/a.crt --key-file=DIR/a.key \
                --peer-auto-tls --peer-cert-file=DIR/a.crt --peer-key-file=DIR/a.key";
    let config = pki.parse(line, &[]).unwrap().config;
    let (client, peer) = (config.client_tls.unwrap(), config.peer_tls.unwrap());
    assert_eq!(peer.allowed_hostnames, [MEMBER_HOST]);
    for files in [client, peer] {
        assert_eq!(files.trusted_ca, Some(pki.path("tls/ca.crt")));
    }
}

#[test]
fn the_directorys_variable_needs_the_hosts() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1");
    let (dir, host) = (
        ("ETCD_CERTS_DIR", "DIR"),
        ("ETCD_ADVERTISE_HOST", "10.0.0.1"),
    );
    let Run { config, warnings } = pki.parse("", &[host]).unwrap();
    assert!(config.client_tls.is_none());
    assert!(format!("{warnings:?}").contains("ignoring ETCD_ADVERTISE_HOST"));
    let error = pki.parse("", &[dir]).unwrap_err();
    assert!(error.contains("ETCD_ADVERTISE_HOST is not set"), "{error}");
    for (line, variables) in [("", &[dir, host][..]), ("--certs-dir=DIR", &[host])] {
        let peer = pki.parse(line, variables).unwrap().config.peer_tls.unwrap();
        assert_eq!(peer.allowed_hostnames, [MEMBER_HOST]);
    }
}

#[test]
fn unusable_settings_name_their_cause() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1 --member b=10.0.0.1 --client alice");
    pki.rejects("create tls --member root=10.0.0.1", "the root user");
    for (name, ip) in [("root", "10.0.0.3"), ("old", "10.0.0.4")] {
        let mut params = CertificateParams::new([ip.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        fs::write(pki.path(&format!("tls/{name}.crt")), certificate).unwrap();
        fs::write(pki.path(&format!("tls/{name}.key")), key.serialize_pem()).unwrap();
    }
    for (host, cause) in [
        ("", "requires --advertise-host"),
        ("10.0.0.1 --certs-dir=", "requires --certs-dir"),
        ("10.0.0.1 --certs-dir=DIR/none", "failed to read"),
        ("https://a", "expected one DNS name"),
        ("a:b", "expected one DNS name"),
        (":7", "expected one DNS name"),
        ("0.0.0.0", "listen address"),
        ("a:65535", "out of range"),
        ("10.0.0.1", "set --name to one of a, b"),
        ("10.0.0.2", "no certificate and key for 10.0.0.2"),
        ("10.0.0.2 --name=a", "valid for 10.0.0.1, not 10.0.0.2"),
        ("10.0.0.1 --name=alice", "alice.crt"),
        ("10.0.0.3", "the root user"),
        ("10.0.0.4", "distinguishes members from clients"),
    ] {
        let line = format!("--certs-dir=DIR --advertise-host={host}");
        let error = pki.parse(&line, &[]).unwrap_err();
        assert!(error.contains(cause), "{host}: {error}");
    }

    pki.certs("create one --member a=127.0.0.1");
    fs::create_dir_all(pki.path("default.etcd/member")).unwrap();
    let report = run_preflight(&pki, "--offline --certs-dir=one --advertise-host=127.0.0.1");
    assert!(report.contains("from default.etcd to a.etcd"), "{report}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn tls_clients_never_connect_to_an_advertised_plaintext_url() {
    const REASON: &str = "only plaintext URLs";
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    pki.certs("create tls --member a=127.0.0.1 --member b=127.0.0.1 --client alice");
    let plaintext = TcpListener::bind((loopback_address(), 0)).unwrap();
    plaintext.set_nonblocking(true).unwrap();
    let url = format!("http://{}", plaintext.local_addr().unwrap());
    let builder = Server::builder().temporary().certs_dir(pki.path("tls"));
    let second = builder.clone().name("b").flag("advertise-client-urls", url);
    let cluster = Server::start_cluster([builder.name("a"), second]).unwrap();
    for member in &cluster {
        member.wait_ready(TIMEOUT).unwrap();
    }
    let first = cluster[0].client_addr().unwrap();
    let flags = format!("--endpoints={first} --certs-dir=tls {DIAL_TIMEOUT} {COMMAND_TIMEOUT}");
    let start =
        |name: &str, line: &str| pki.spawn(&program("varvectl"), name, &format!("{flags} {line}"));
    let check = |what: &str, output: &str| {
        assert!(plaintext.accept().is_err(), "{what} connected");
        assert!(output.contains(REASON), "{what}: {output}");
    };
    let closed = loopback_address();
    let mixed = format!("load --cluster --endpoints={first},http://{closed}:2379");
    for (name, line) in [
        ("doctor", "doctor"),
        ("top", "top --interval=10ms"),
        ("load", "load --cluster"),
        ("mixed", &mixed),
    ] {
        let mut command = start(name, line);
        command.wait(TIMEOUT).unwrap();
        check(name, &command.output());
    }

    let console = start("console", "console --listen=127.0.0.1:0");
    let (address, root) = wait_for("the console's URL", || {
        let output = console.output();
        let (url, _) = output.split_once("http://")?.1.split_once('\n')?;
        let (address, root) = url.split_once('/')?;
        Some((address.parse::<SocketAddr>().ok()?, root.to_owned()))
    });
    for page in ["", "load"] {
        let local = HttpRequest::get(&format!("/{root}console/{page}")).send(address);
        check("varvectl console", &local.unwrap().text());
        let request = format!("GET /console/{page} HTTP/1.0\r\nHost: {first}\r\n\r\n");
        let built_in = pki.request(Some("alice"), (Ipv4Addr::LOCALHOST, first.port()), &request);
        check("the built-in console", &built_in);
    }
}
