//! A member starts, commits and stops without the files that it derives from its data, and reports them.
use std::fs;

use super::client::{Client, block_on};
use super::cluster::group::wait_for;
use super::harness::{Member, Server, require_varve, scratch};

fn put(server: &Server) -> i64 {
    block_on(async { Client::connect(server).await.put("key", "value").await })
}

fn wait_for_gauge(server: &Server, file: &str, value: u8) {
    let line = format!("varve_derived_file_failed{{file=\"{file}\"}} {value}");
    wait_for(&line, || {
        put(server);
        server.get("/metrics")?.contains(&line).then_some(())
    });
}

#[test]
fn unusable_derived_files_are_reported_and_rebuilt() {
    require_varve();
    let dir = scratch();
    let member = Member::new(dir.path()).in_etcds_file();
    member.start().stop();
    // Unlike a permission, a directory in a file's place also stops root.
    let paths = [
        "snap/db.sums",
        "snap/db.index",
        "snap/db.freelist",
        "tmp.times",
    ]
    .map(|name| member.data_dir.join("member").join(name));
    for path in &paths {
        drop(fs::remove_file(path));
        fs::create_dir(path).unwrap();
    }
    let server = member.start();
    let revision = put(&server);
    server.stop();

    let server = member.start();
    assert_eq!(put(&server), revision + 1);
    wait_for_gauge(&server, "checksums", 1);
    wait_for_gauge(&server, "times", 1);
    assert!(server.output().contains("failed to update a derived file"));
    for path in &paths {
        fs::remove_dir(path).unwrap();
    }
    wait_for_gauge(&server, "checksums", 0);
    wait_for_gauge(&server, "times", 0);
    assert!(paths[0].is_file());
}
