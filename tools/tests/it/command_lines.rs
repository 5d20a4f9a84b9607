//! Command lines that work with etcdctl and etcdutl, run against a Varve member.
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use varve_testkit::{program, required_path};

use crate::against_etcd::Etcd;
use crate::tool::{COMMAND_TIMEOUT, DIAL_TIMEOUT};

const VARVECTL: &str = env!("CARGO_BIN_EXE_varvectl");
const VARVEUTL: &str = env!("CARGO_BIN_EXE_varveutl");

/// Shell scripts and their output. They run in order against one member.
const ETCD_CASES: &[(&str, &str)] = &[
    (
        r"ctl put m v; printf '\ndel a\343\200\200z\n\n\n' | ctl txn; ctl get m",
        "OK\nSUCCESS\n\n0\nm\nv\n",
    ),
    (
        r"printf '\nput k \351\302\240\013x\nget k\n\n\n' | ctl txn --hex | tail -1",
        "\\xe9\\xc2\\xa0\\x0b\\x78\n",
    ),
    (
        r#"printf 'val( "m") = "v"\n\n--limit 1 g m\n\n\n' | ctl txn"#,
        "SUCCESS\n\nm\nv\n",
    ),
    ("ctl get m --rev 0x2 --keys-only --keys-only=F", "m\nv\n"),
    ("ctl get m --stream --prefix", "m\nv\n"),
    (
        "ctl lease timetolive -- -a",
        "lease -00000000000000a already expired\n",
    ),
    ("ctl lease list extra", "found 0 leases\n"),
    ("ctl lease grant || echo $?", "128\n"),
    ("ctl lock l echo hi --ttl 5", "hi\n"),
    (
        "echo input | { ctl lock l cat; echo rest; cat; }",
        "rest\ninput\n",
    ),
    (
        "ctl lock l -- sh -c 'kill -9 $$' 2>&1 || echo $?",
        "Error: signal: killed\n255\n",
    ),
    (
        r#"ETCDCTL_ENDPOINTS="\"$URL\"," "$CTL" $DEADLINE put k v"#,
        "OK\n",
    ),
    (
        "ctl put k v --keepalive-time=0 --dial-timeout=0 --max-request-bytes=-1",
        "OK\n",
    ),
    (
        "export ETCDCTL_DIAL_TIMEOUT=3 ETCDCTL_HEX=yes; ctl get m",
        "m\nv\n",
    ),
    (
        "export ETCDCTL_CLUSTER=1; ctl endpoint status | cut -c1-7",
        "http://\n",
    ),
    (
        "ctl snapshot save s >&2; utl --data-dir d snapshot restore s --skip-hash-check=true --wal-dir= >&2; ls d/member | grep -vx recovered",
        "snap\nwal\n",
    ),
    (
        r#"ctl put from/a 1; "$CTL" $DEADLINE --endpoints "$URL" make-mirror "$URL" --prefix from/ --dest-prefix to/ --max-txn-ops 0 >&2 &
        copied() { until ctl get "$1" | grep to/; do kill -0 $!; sleep 0.1; done; }
        copied to/a; ctl put from/b 2; copied to/b; kill $!"#,
        "OK\nto/a\nOK\nto/b\n",
    ),
    ("utl hashkv s --rev -5", "1084519789, -5, -1\n"),
    ("utl hashkv s --rev -1", "1084519789, -1, -1\n"),
    (
        "echo ' secret x' | ctl user add root --interactive=false >&2; ctl auth enable >&2; ctl --user root:secret get m",
        "m\nv\n",
    ),
    (
        "ctl --auth-jwt-token a.1 get m 2>&1 | tail -1",
        "Error: etcdserver: invalid auth token\n",
    ),
];

fn check(server: &Etcd, ctl: &Path, utl: &Path, cases: &[(&str, &str)]) {
    let dir = tempfile::tempdir().unwrap();
    // A flag conflicts with its variable, which one case sets.
    let prelude = format!(
        r#"ctl() {{ "$CTL" --endpoints "$URL" {COMMAND_TIMEOUT} $([ -n "$ETCDCTL_DIAL_TIMEOUT" ] || echo {DIAL_TIMEOUT}) "$@"; }}
        utl() {{ "$UTL" "$@"; }}"#
    );
    for (script, expected) in cases {
        let output = Command::new("sh")
            .args(["-ec", &format!("{prelude}; {script}")])
            .envs([("CTL", ctl), ("UTL", utl), ("VARVE", &program("varve"))])
            .env("URL", server.endpoint())
            .env("DEADLINE", [DIAL_TIMEOUT, COMMAND_TIMEOUT].join(" "))
            .current_dir(&dir)
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            *expected,
            "{script}\n{errors}"
        );
        assert!(output.status.success(), "{script}\n{errors}");
    }
}

#[test]
fn etcd_command_lines_work() {
    let server = Etcd::varve();
    check(&server, VARVECTL.as_ref(), VARVEUTL.as_ref(), ETCD_CASES);
}

#[test]
#[ignore = "needs etcdctl and etcdutl 3.7 (VARVE_ETCDCTL37, VARVE_ETCDUTL37)"]
fn etcd_tools_produce_the_expected_output() {
    let server = Etcd::varve();
    check(
        &server,
        &required_path("VARVE_ETCDCTL37"),
        &required_path("VARVE_ETCDUTL37"),
        ETCD_CASES,
    );
}

#[test]
fn offline_commands_accept_global_flags_and_reject_two_databases() {
    let server = Etcd::varve();
    let cases = [
        (
            "ctl snapshot save s >&2; ctl snapshot restore s --data-dir d --cacert missing; ctl defrag --data-dir d; ls d",
            "member\n",
        ),
        (
            r#"cp d/member/snap/db old; "$VARVE" convert --to lsm d >&2; utl snapshot status d | grep -c ^"#,
            "1\n",
        ),
        (
            "rm -rf d/member/snap/db; cp old d/member/snap/db; utl snapshot restore d --data-dir e 2>&1 | cut -d, -f1; test ! -e e",
            "Error: found two databases\n",
        ),
        (
            "ctl --debug --user a:hunter2 --password hunter2 version 2>&1 | grep -c '<redacted>$'",
            "2\n",
        ),
    ];
    check(&server, VARVECTL.as_ref(), VARVEUTL.as_ref(), &cases);
}

#[test]
fn a_misspelled_tls_variable_does_not_select_plaintext() {
    let cases = [
        (
            "export ETCDCTL_CA_CERT=ca; ctl put k v 2>&1 | tail -1",
            "Error: ETCDCTL_CA_CERT would have no effect on TLS; rename it to ETCDCTL_CACERT, or unset it\n",
        ),
        (
            "export ETCDCTL_CERT_DIR=tls; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            "export VARVECTL_CACERT=ca; ctl put k v 2>&1 | tail -1",
            "Error: VARVECTL_CACERT would have no effect on TLS; rename it to ETCDCTL_CACERT, or unset it\n",
        ),
        (
            "export VARVECTL_CERTS_DIR=tls; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            "export ETCDCTL_TRUSTED_CA_FILE=ca; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            "export ETCDCLT_CACERT=ca ETCDCTL_INSECURE_TRANSPORT=true; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            "export ETCDCTL_CA_FILE=ca ETCDCTL_CERT=c ETCDCTL_KEY=k; ctl put k v 2>&1 | grep -c 'no effect on TLS'",
            "1\n",
        ),
        (
            "export VAVRECTL_CACERT=ca; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            r#"export ETCDCTL_ENDPOINT=https://127.0.0.1:1; ctl put k v; ETCDCTL_ENDPOINTS=$URL "$CTL" put k v 2>&1 | tail -1"#,
            "OK\nError: ETCDCTL_ENDPOINT would have no effect on TLS; list only https URLs in ETCDCTL_ENDPOINTS, or unset it\n",
        ),
        // This error comes after the check of the variables, and before any connection.
        (
            r#"ETCDCTL_USE_TLS=true "$CTL" --endpoints https://127.0.0.1:1 --cert-name a put k v 2>&1 | tail -1"#,
            "Error: --cert-name requires --certs-dir\n",
        ),
        (
            "export ETCDCTL_USE_SSL=yes; ctl put k v || echo refused",
            "refused\n",
        ),
        (
            "export VARVECTL_CA_SERVICE_HOST=10.0.0.1 ETCDCTL_USE_SSL=no; ctl put k v",
            "OK\n",
        ),
        (
            "export ETCDCTL_CA_FILE=ca; ctl put k v --insecure-transport",
            "OK\n",
        ),
    ];
    check(&Etcd::varve(), VARVECTL.as_ref(), VARVEUTL.as_ref(), &cases);
}

#[test]
fn under_etcds_names_its_version_comes_first() {
    for (tool, argument, name, first) in [
        ("varve", "--version", "varve", "varve Version: "),
        ("varve", "--version", "/usr/bin/etcd", "etcd Version: 3."),
        ("varveutl", "version", "varveutl", "varveutl version: "),
        ("varveutl", "version", "etcdutl", "etcdutl version: 3."),
        ("varvectl", "version", "etcdctl", "etcdctl version: 3."),
    ] {
        let mut command = Command::new(program(tool));
        let output = command.arg0(name).arg(argument).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.starts_with(first) && text.contains(tool), "{text}");
    }
}

struct Console {
    process: Child,
    address: String,
    token: String,
}

impl Console {
    fn start(server: &Etcd) -> Self {
        let process = crate::tool::varvectl()
            .args([
                "console",
                "--write",
                "--listen=127.0.0.1:0",
                "--endpoints",
                &server.endpoint(),
            ])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut console = Self {
            process,
            address: String::new(),
            token: String::new(),
        };
        let mut line = String::new();
        BufReader::new(console.process.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        let mut parts = line.split('/').skip(2).map(str::to_owned);
        (console.address, console.token) = (parts.next().unwrap(), parts.next().unwrap());
        console
    }

    fn request(&self, method: &str, path: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        write!(
            stream,
            "{method} {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"
        )
        .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

#[test]
fn the_console_requires_the_token_from_its_url() {
    let server = Etcd::varve();
    check(
        &server,
        VARVECTL.as_ref(),
        VARVEUTL.as_ref(),
        &[("ctl put k hunter2", "OK\n")],
    );
    let (console, other) = (Console::start(&server), Console::start(&server));
    let root = format!("/{}", console.token);
    assert!(
        console
            .request("GET", &format!("{root}/"))
            .contains(&format!("location: {root}/console/"))
    );
    assert!(
        console
            .request("GET", &format!("{root}/console/value?key=k"))
            .ends_with("hunter2")
    );
    for prefix in [
        "",
        "/",
        &root[..root.len() - 1],
        &format!("/{}", other.token),
    ] {
        for (method, path) in [
            ("GET", "/"),
            ("GET", "/console/value?key=k"),
            ("GET", "/console/pulse"),
            ("POST", "/console/delete"),
        ] {
            let response = console.request(method, &format!("{prefix}{path}"));
            assert!(
                response.starts_with("HTTP/1.0 403") && response.contains("access token"),
                "{response}"
            );
            assert!(!response.contains(&console.token));
        }
    }
}
