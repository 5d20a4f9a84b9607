//! The size that an `lsm` member's data needs on `btree` or etcd is known beforehand.
use std::process::Command;

use crate::client::{Client, block_on};
use crate::harness::{Member, Server, require_varve, scratch};

fn convert(member: &Member, to: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_varve"));
    command.args(["convert", "--to", to]).arg(&member.data_dir);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The sizes of the database and of its snapshot.
fn sizes(server: &Server) -> [u64; 2] {
    let metrics = server.get("/metrics").unwrap();
    [
        "etcd_mvcc_db_total_size_in_bytes ",
        "varve_backend_snapshot_size_bytes ",
    ]
    .map(|name| {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().parse().unwrap()
    })
}

#[test]
fn the_metric_and_convert_report_the_uncompressed_size() {
    const DATA: u64 = 800 * 10_000;
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--backend=btree".to_owned());
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        for n in 0..800 {
            client.put(&format!("k{n}"), &"x".repeat(10_000)).await;
        }
    });
    let [database, snapshot] = sizes(&server);
    assert_eq!(database, snapshot);
    server.stop();

    let said = convert(&member, "lsm");
    assert!(said.starts_with("converted"), "{said}");
    member.flags.pop();
    member.flags.push("--backend=lsm".to_owned());
    let server = member.start();
    let [database, snapshot] = sizes(&server);
    assert!(database < DATA / 2, "{database}");
    assert!((DATA..2 * DATA).contains(&snapshot), "{snapshot}");
    server.stop();

    let said = convert(&member, "btree");
    assert!(said.starts_with("btree does not compress"), "{said}");
}
