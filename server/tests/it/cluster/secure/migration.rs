//! A full migration and rollback with certificates that Web PKI verifiers reject.
use std::fmt::Write as _;
use std::process::Command;

use varve_tls::TlsFiles;

use super::{Secure, equal_users, found_users};
use crate::certificate_matrix::generate;
use crate::cluster::group::{Group, etcd_37, varve};
use crate::cluster::traffic::{Plan, Traffic};
use crate::harness::{PEER_PORT, Program};
use crate::preflight::{expect, preflight};

/// Runs `program` in a mount namespace with its own `/etc/hosts`.
fn with_hosts(hosts: &str, program: &Program) -> Program {
    let script = "mount --bind \"$0\" /etc/hosts && exec \"$@\"";
    let flags = [
        "-rm",
        "sh",
        "-c",
        script,
        hosts,
        program.path.to_str().unwrap(),
    ];
    Program {
        path: "unshare".into(),
        flags: flags.map(str::to_owned).into(),
    }
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37), openssl 3.0 or 3.1, and mount namespaces"]
fn wildcard_peers_and_v1_clients_migrate_and_roll_back_under_load() {
    let mut group = Group::new(vec![etcd_37().unwrap(); 3]).unwrap();
    let dir = group.dir.path().to_owned();
    let file = |name: &str| dir.join(name).display().to_string();
    let [etcd, varve] =
        [etcd_37().unwrap(), varve("3.7")].map(|program| with_hosts(&file("hosts"), &program));

    // Every loopback connection comes from 127.0.0.1. Only a reverse lookup ties it to the wildcard.
    let mut hosts = "127.0.0.1 localhost source.etcd.test\n".to_owned();
    let (mut cluster, mut addresses) = (Vec::new(), Vec::new());
    for seat in &mut group.seats {
        let url = format!("https://{}.etcd.test:{PEER_PORT}", seat.name);
        writeln!(hosts, "{} {}.etcd.test", seat.address, seat.name).unwrap();
        cluster.push(format!("{}={url}", seat.name));
        addresses.push(format!("IP:{}", seat.address));
        seat.flags
            .push(format!("--initial-advertise-peer-urls={url}"));
        (seat.secure, seat.secures_clients, seat.program) = (true, true, etcd.clone());
    }
    std::fs::write(file("hosts"), hosts).unwrap();
    generate(
        &dir,
        &format!(
        "root; issue peer ca 'subjectAltName=DNS:*.etcd.test'; issue server ca subjectAltName={}
         issue root ca; issue traffic ca; openssl x509 -text -in traffic.crt | grep 'Version: 1'",
        addresses.join(",")
    ),
    );
    group.flags = vec![
        format!("--initial-cluster={}", cluster.join(",")),
        "--bcrypt-cost=4".to_owned(),
    ];
    for (side, name) in [("", "server"), ("peer-", "peer")] {
        group.flags.extend([
            format!("--{side}trusted-ca-file={}", file("ca.crt")),
            format!("--{side}cert-file={}.crt", file(name)),
            format!("--{side}key-file={}.key", file(name)),
            format!("--{side}client-cert-auth"),
        ]);
    }
    group.ctl_flags = [
        ("cacert", "ca.crt"),
        ("cert", "root.crt"),
        ("key", "root.key"),
    ]
    .map(|(flag, name)| format!("--{flag}={}", file(name)))
    .into();
    group.start_all();
    found_users(&group);

    let client = TlsFiles {
        cert: dir.join("traffic.crt"),
        key: dir.join("traffic.key"),
        trusted_ca: Some(dir.join("ca.crt")),
        ..TlsFiles::default()
    };
    let client = Secure(client.client().unwrap().with_protocols(&["h2"]));
    let plan = Plan {
        progress: false,
        ..Plan::default()
    };
    let traffic = Traffic::start_secure(group.urls(), plan, client);
    for program in [&varve, &etcd] {
        for seat in 0..3 {
            traffic.wait_progress(&group.urls());
            let mut check = Command::new(&varve.path);
            check
                .args(&varve.flags)
                .args(preflight(&group, seat).get_args());
            expect(&mut check, 0, "for connections from 127.0.0.1");
            group.seats[seat].stop();
            group.seats[seat].program = program.clone();
            group.restart(seat);
        }
        traffic.wait_progress(&group.urls());
        traffic.pause();
        group.equal_hashes();
        equal_users(&group);
        traffic.go_on();
    }
    // Checks the clients' history for linearizability, which covers lost writes.
    traffic.finish();
    group.assert_no_damage();
}
