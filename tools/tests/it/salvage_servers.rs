//! Varve and etcd restore a salvaged snapshot and serve its keys.
use std::path::Path;
use std::process::Command;

use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, loopback_address, member_args,
};

use crate::member_fixture::{KINDS, Member, flip, salvage};
use crate::tool::{COMMAND_TIMEOUT, DIAL_TIMEOUT};

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn restore_and_serve(utl: &Path, server: &Path) {
    let _permit = ClusterPermit::acquire();
    for kind in KINDS {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let mut member = Member::create(&dir.join("data"), kind);
        // Every server writes this at its first start. It shows that no user ever existed.
        let revision = 1_u64.to_be_bytes().to_vec();
        member.apply(|txn| {
            txn.put_raw(
                varve_mvcc::schema::AUTH,
                "authRevision".into(),
                revision.into(),
            );
        });
        member.fill();
        member.put("lost", "corrupt value");
        member.put("kept", "intact value");
        member.close();
        flip(&dir.join("data"), b"corrupt value", -1);
        flip(
            &dir.join("data"),
            &crate::member_fixture::LEASE.to_be_bytes(),
            7,
        );
        assert_eq!(salvage(dir, "data", &[]).0, 2);

        let address = loopback_address();
        let [client, peer] =
            [CLIENT_PORT, PEER_PORT].map(|port| format!("http://{address}:{port}"));
        let identity = [
            "--data-dir=restored".to_owned(),
            format!("--initial-cluster=default={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
        ];
        let mut restore = Command::new(utl);
        output(
            restore
                .args(["snapshot", "restore", "out.db"])
                // Old releases of etcdutl lack the flag.
                .args(
                    Path::new(utl)
                        .ends_with("varveutl")
                        .then_some("--bump-revision=0"),
                )
                .args(&identity)
                .current_dir(dir),
        );
        let mut serve = Command::new(server);
        serve
            .args(member_args(
                "default",
                Path::new("restored"),
                &client,
                &peer,
            ))
            .args(&identity)
            .current_dir(dir);
        let _server = Process::spawn(&mut serve, dir.join("log")).unwrap();
        let ctl = |args: &[&str]| {
            let mut ctl = Command::new(env!("CARGO_BIN_EXE_varvectl"));
            ctl.args(["--endpoints", &client, DIAL_TIMEOUT, COMMAND_TIMEOUT]);
            output(ctl.args(args))
        };
        assert_eq!(ctl(&["get", "kept"]), "kept\nintact value\n");
        assert_eq!(ctl(&["get", "lost"]), "");
        assert_eq!(ctl(&["put", "/app/09", "new"]), "OK\n");
        assert!(ctl(&["compaction", "--physical", "124"]).contains("compacted"));
        assert!(ctl(&["get", "--prefix", "/app/"]).contains("/app/09\nnew\n"));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn varve_serves_a_salvaged_snapshot() {
    let utl = Path::new(env!("CARGO_BIN_EXE_varveutl"));
    restore_and_serve(utl, &varve_testkit::program("varve"));
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn etcd_serves_a_salvaged_snapshot() {
    restore_and_serve(
        &varve_testkit::etcd35("etcdutl"),
        &varve_testkit::etcd35("etcd"),
    );
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37, VARVE_ETCDUTL37)"]
fn etcd_37_serves_a_salvaged_snapshot() {
    let [utl, etcd] = ["VARVE_ETCDUTL37", "VARVE_ETCD37"].map(varve_testkit::required_path);
    restore_and_serve(&utl, &etcd);
}
