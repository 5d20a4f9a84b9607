//! Clients of the gRPC libraries of other languages: `server/tests/clients/README.md`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::certificates::Authority;
use crate::harness::{CLIENT_PORT, Member, scratch};

/// What each of them prints beside etcd 3.5.1 and 3.7.4.
const ETCDS_ANSWERS: &str = "\
put of 1 MB: 0
put of 1 MB: 0
put of 1 MB: 0
put of 1 MB: 0
put of 1 MB: 0
put of 1 MB: 0
list: 0, 6 MB
put of 1.8 MB: 3 etcdserver: request is too large
put of 3 MB: 8 grpc: received message larger than max (3000008 vs. 2097152)
unknown method: 12 unknown method Nothing for service etcdserverpb.KV
watch with a deadline: 1 messages
cancelled watch: 0 messages, ends with 1
put after cancelled downloads: 0
event after half-closing: came, then 0 messages, ends with 1
half-closed keep-alive: 3 messages, ends with 0
snapshot: 0, more than 6 MB
200 calls at once: 200 answered
";

/// The clients whose libraries are in `dir`.
fn clients(dir: &Path) -> Vec<Command> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    let command = |program: PathBuf, library: &str, args: &[&str]| {
        let library = dir.join(library);
        assert!(library.exists(), "{} is not installed", library.display());
        let mut command = Command::new(program);
        command
            .env("PYTHONPATH", &library)
            .env("NODE_PATH", library.join("node_modules"))
            .env("CLASSPATH", library.join("*"))
            .current_dir(&source)
            .args(args);
        command
    };
    vec![
        command("python3".into(), "python", &["client.py"]),
        command("node".into(), "node", &["client.js"]),
        command("java".into(), "java", &["Client.java"]),
        command(dir.join("go"), "go", &[]),
    ]
}

#[test]
#[ignore = "needs gRPC libraries (VARVE_GRPC_CLIENTS)"]
fn clients_of_every_grpc_library_get_etcds_answers() {
    const SECURE_PORT: u16 = 2378;
    let libraries = varve_testkit::required_path("VARVE_GRPC_CLIENTS");
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let authority = Authority::new(&dir.path().join("authority"));
    let issued = authority.issue("everybody", 1, &[member.address.into()]);
    let (plain, secure) = (
        format!("{}:{CLIENT_PORT}", member.address),
        format!("{}:{SECURE_PORT}", member.address),
    );
    member.flags.extend([
        format!("--listen-client-urls=http://{plain},https://{secure}"),
        format!("--cert-file={}", issued.cert),
        format!("--key-file={}", issued.key),
        format!("--trusted-ca-file={}", authority.ca()),
        "--client-cert-auth".to_owned(),
    ]);
    let server = member.start();
    let with_certificate = [secure, authority.ca(), issued.cert, issued.key];
    for args in [&[plain][..], &with_certificate] {
        for mut client in clients(&libraries) {
            let output = client.args(args).output().unwrap();
            let (said, complained) = (
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr),
            );
            assert_eq!(said, ETCDS_ANSWERS, "{client:?}: {complained}");
        }
    }
    server.stop();
}
