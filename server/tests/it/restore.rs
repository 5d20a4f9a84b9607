//! Snapshots and archives restored by `varveutl` and by etcdutl, each opened by Varve and by etcd.
use std::process::Command;

use varve_proto::etcdserverpb::HashKvRequest;

use crate::client::{Client, State, block_on};
use crate::cluster::group::etcd_36;
use crate::harness::{Member, PEER_PORT, Program, Server, require_varve, scratch};

/// What a client sees, and the hash of the key space.
fn look(server: &Server) -> (State, u32) {
    block_on(async {
        let mut client = Client::connect(server).await;
        let state = State::of(&mut client).await;
        let request = HashKvRequest { revision: 0 };
        let hash = client.maintenance.hash_kv(request).await.unwrap();
        (state, hash.into_inner().hash)
    })
}

fn run(command: &mut Command) {
    let output = command.env("ETCDCTL_API", "3").output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
}

#[test]
#[ignore = "needs etcd 3.5 and 3.6 (VARVE_ETCD_DIR, VARVE_ETCD36)"]
fn clusters_restored_by_either_tool_answer_alike_on_either_server() {
    require_varve();
    let varveutl = varve_testkit::program("varveutl");
    let [etcd, etcdctl, etcdutl] = ["etcd", "etcdctl", "etcdutl"].map(varve_testkit::etcd35);
    let (dir, archive) = (scratch(), scratch());
    let archive = format!("file://{}", archive.path().display());
    let mut source = Member::new(dir.path()).in_etcds_file();
    source.flags.push(format!("--archive={archive}"));
    let server = source.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        let lease = client.grant(100_000, 7).await;
        for n in 0..50 {
            client.put(&format!("k{}", n % 30), &format!("{n}")).await;
        }
        assert_eq!(lease, 7);
    });
    let before = look(&server);
    let kvs = block_on(async { Client::connect(&server).await.all(0).await }).kvs;
    let saved = dir.path().join("saved.db");
    let endpoint = format!("--endpoints={}", server.url());
    run(Command::new(etcdctl)
        .args([&endpoint, crate::harness::DIAL_TIMEOUT, "snapshot", "save"])
        .arg(&saved));
    server.stop();

    let etcd = Program {
        path: etcd,
        flags: Vec::new(),
    };
    let snapshot = ["snapshot", "restore", saved.to_str().unwrap()];
    for (tool, name, command, flag) in [
        (&varveutl, "ours", snapshot, Some("--bump-revision=0")),
        (&varveutl, "bumped", snapshot, None),
        (&varveutl, "archived", ["restore", "--from", &archive], None),
        (&etcdutl, "theirs", snapshot, None),
    ] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
        let ours = Member::new(&dir.path().join(name)).in_etcds_file();
        let peer = format!("http://{}:{PEER_PORT}", ours.address);
        run(Command::new(tool)
            .args(command)
            .args(["--name", "s1"])
            .args(flag)
            .args(["--initial-cluster", &format!("s1={peer}")])
            .args(["--initial-cluster-token", "tkn"])
            .args(["--initial-advertise-peer-urls", &peer])
            .arg("--data-dir")
            .arg(&ours.data_dir));
        let theirs = Member {
            program: etcd.clone(),
            ..ours.clone()
        };
        let mut members = vec![theirs, ours.clone()];
        if name == "archived" {
            // etcd 3.6 upgrades the directory, so it needs an untouched one of its own.
            let newer = Member {
                program: etcd_36().unwrap(),
                data_dir: ours.data_dir.with_extension("3.6"),
                ..ours.clone()
            };
            run(Command::new("cp")
                .arg("-r")
                .args([&ours.data_dir, &newer.data_dir]));
            members.push(newer);
        } else {
            members.reverse();
        }
        for member in members {
            let server = member.start();
            let found = block_on(async { Client::connect(&server).await.all(0).await });
            assert_eq!(found.kvs, kvs, "{name}, {:?}", member.program);
            if ["bumped", "archived"].contains(&name) {
                assert!(found.header.unwrap().revision > 1 << 40);
            } else {
                assert_eq!(look(&server), before, "{name}, {:?}", member.program);
            }
            server.stop();
        }
    }
}

/// The Helm chart sets this state once its cluster exists.
#[test]
fn an_existing_sole_member_restores_from_its_archive_and_never_starts_empty() {
    require_varve();
    let (dir, archive, unrelated) = (scratch(), scratch(), scratch());
    let flag =
        |archive: &tempfile::TempDir| format!("--archive=file://{}", archive.path().display());
    let mut member = Member::new(dir.path());
    member.flags.push(flag(&archive));
    let server = member.start();
    block_on(async { Client::connect(&server).await.put("key", "value").await });
    server.stop();

    std::fs::remove_dir_all(&member.data_dir).unwrap();
    let own_archive = member.flags.pop().unwrap();
    member
        .flags
        .push("--initial-cluster-state=existing".to_owned());
    member.start_refused();
    member.flags.push(flag(&unrelated));
    member.start_refused();
    std::fs::remove_dir_all(&member.data_dir).unwrap();
    *member.flags.last_mut().unwrap() = own_archive;
    let server = member.start();
    let stored = block_on(async { Client::connect(&server).await.all(0).await });
    assert_eq!(stored.kvs[0].value, "value");
}
