//! A member that starts with the data of a `Db`.
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_client::proto::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use varve_mvcc::{Db, ManualClock};
use varve_server::{EngineKind, ServerBuilder};
use varve_vfs::RealFs;

use super::{TIMEOUT, builder, get, put, ready, restart};
use crate::harness::{own_address, scratch};

const HOUR: Duration = Duration::from_hours(1);

/// Writes a database as it was closed an hour ago, and returns the revision of the first color.
fn write_db(path: &Path, engine: varve_mvcc::EngineKind) -> i64 {
    let clock = Arc::new(ManualClock::new());
    let then = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap()
        .saturating_sub(HOUR);
    clock.advance_ms(then.as_millis().try_into().unwrap());
    let db = Db::options().engine(engine).clock(clock).open(path);
    let db = db.unwrap();
    let revision = db.put("color", "red").unwrap();
    db.put("color", "blue").unwrap();
    db.put_with_ttl("overdue", "", HOUR / 2).unwrap();
    db.put_with_ttl("current", "", HOUR * 3).unwrap();
    let scores = db.keyspace("scores").typed::<u64, String>();
    scores.put(7, "seven").unwrap();
    db.close().unwrap();
    revision
}

fn files(dir: &Path) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let paths = std::fs::read_dir(dir).unwrap().map(|f| f.unwrap().path());
    let mut files: Vec<_> = paths
        .map(|path| (path.clone(), std::fs::read(path).unwrap()))
        .collect();
    files.sort();
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn history_keyspaces_and_remaining_ttls_are_kept_between_engines() {
    for (from, to) in [
        (varve_mvcc::EngineKind::Btree, EngineKind::Lsm),
        (varve_mvcc::EngineKind::Lsm, EngineKind::Btree),
    ] {
        let dir = scratch();
        let revision = write_db(dir.path(), from);
        let before = files(dir.path());
        let server = builder().engine(to).start_from_db(dir.path()).unwrap();
        server.wait_ready(TIMEOUT).unwrap();
        assert!(server.client().get("overdue").await.unwrap().kvs.is_empty());
        assert!(files(dir.path()) == before);
        put(&server, "new", "value").await;

        let server = restart(server);
        let client = server.client();
        assert_eq!(get(&client, "new").await, "value");
        assert_eq!(get(&client, "color").await, "blue");
        let old = RangeRequest {
            key: "color".into(),
            revision,
            ..RangeRequest::default()
        };
        assert_eq!(client.range(old).await.unwrap().kvs[0].value, "red");

        let id = client.get("current").await.unwrap().kvs[0].lease;
        let lease = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
        let seconds = lease.await.unwrap().granted_ttl;
        assert!((3600..=7200).contains(&seconds), "{seconds}");

        let scores = Db::in_memory().unwrap().keyspace("scores");
        let namespace = client.in_namespace(scores.key(""));
        let key = scores.typed::<u64, String>().encode_key(7);
        assert_eq!(namespace.get(key).await.unwrap().kvs[0].value, "seven");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_start_that_could_lose_data_is_rejected() {
    let dir = scratch();
    let (db, data) = (dir.path().join("db"), dir.path().join("data"));
    write_db(&db, varve_mvcc::EngineKind::Btree);
    let peer_url = format!("http://{}:2480", own_address());
    let member = || builder().name("a").data_dir(&data).peer_url(&peer_url);
    let assert_fails = |builder: ServerBuilder, path: &Path, cause: &str| {
        let error = builder.start_from_db(path).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    };

    assert_fails(member(), &dir.path().join("typo"), "there is no database");
    let open = Db::open(&db).unwrap();
    assert_fails(member(), &db, "the database is locked");
    open.close().unwrap();
    let absent = format!("http://{}:2481", own_address());
    for builder in [
        member().flag("initial-cluster", format!("a={peer_url},b={absent}")),
        member().flag("initial-cluster-state", "existing"),
        member().join([&absent]),
    ] {
        assert_fails(builder, &db, "the only one of a new cluster");
    }

    // None of that has left a member behind.
    let server = member().start_from_db(&db).unwrap();
    server.wait_ready(TIMEOUT).unwrap();
    put(&server, "color", "green").await;
    server.shutdown().unwrap();
    assert_fails(member(), &db, "to restart a member, call start()");
    assert_fails(builder(), &data.join("member/snap"), "restore a snapshot");
    assert_eq!(get(&ready(member()).client(), "color").await, "green");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_whose_engine_failed_can_be_repeated() {
    let dir = scratch();
    let (db, data) = (dir.path().join("db"), dir.path().join("data"));
    write_db(&db, varve_mvcc::EngineKind::Btree);
    let member = |file: &'static str| {
        builder().data_dir(&data).custom_engine("own", move |dir| {
            BtreeEngine::open_unverified(RealFs::shared(), dir.join(file), BtreeOptions::default())
        })
    };

    let error = member("missing/file").start_from_db(&db).unwrap_err();
    assert!(error.to_string().contains("missing/file"), "{error}");
    let server = member("file").start_from_db(&db).unwrap();
    server.wait_ready(TIMEOUT).unwrap();
    assert_eq!(get(&restart(server).client(), "color").await, "blue");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_leaves_no_outdated_copy_and_keeps_other_files() {
    let dir = scratch();
    let [db, data, wal] = ["db", "data", "wal"].map(|name| dir.path().join(name));
    write_db(&db, varve_mvcc::EngineKind::Btree);
    let others = [&data, &wal].map(|volume| volume.join("lost+found"));
    for path in &others {
        std::fs::create_dir_all(path).unwrap();
    }
    let member = || builder().data_dir(&data);
    let with_wal = || member().flag("wal-dir", wal.display());
    let missing = dir.path().join("missing").display().to_string();
    let jwt = format!("jwt,pub-key={missing},priv-key={missing},sign-method=RS256");
    let archive = format!("file://{}", dir.path().display());
    let audit = dir.path().join("audit");
    std::os::unix::fs::symlink(dir.path().join("missing/log"), &audit).unwrap();
    // These fail before the WAL is moved, after it is opened, and after it is replayed.
    for (builder, cause) in [
        (
            with_wal()
                .flag("archive", archive)
                .flag("archive-key-file", &missing),
            "key file",
        ),
        (member().flag("auth-token", jwt), "JWT key"),
        (with_wal().flag("audit-log", audit.display()), "audit"),
    ] {
        let error = builder.start_from_db(&db).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        assert_eq!(std::fs::read_dir(&data).unwrap().count(), 1, "{error}");
    }

    let open = Db::open(&db).unwrap();
    open.put("color", "green").unwrap();
    open.close().unwrap();
    let server = with_wal().start_from_db(&db).unwrap();
    server.wait_ready(TIMEOUT).unwrap();
    assert_eq!(get(&restart(server).client(), "color").await, "green");
    assert!(others.iter().all(|path| path.exists()));

    // `start()` would not serve the imported data from these.
    let elsewhere = builder().flag("wal-dir", wal.display());
    for (builder, cause) in [
        (member(), "nothing shows that a member has served"),
        (elsewhere, "nothing shows that a member has served"),
        (builder().data_dir(&db), "cannot share its directory"),
    ] {
        let error = builder.start_from_db(&db).unwrap_err().to_string();
        assert!(
            error.contains(cause) && !error.contains("start()"),
            "{error}"
        );
    }
}

#[test]
fn the_example_finds_its_data_on_three_members() {
    let dir = scratch();
    let run = |command: &mut Command| {
        let output = command.current_dir(dir.path()).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr}");
        String::from_utf8(output.stdout).unwrap()
    };
    let members = ["a", "b", "c"].map(|name| format!("--member={name}=127.0.0.1"));
    let mut varveutl = Command::new(varve_testkit::program("varveutl"));
    run(varveutl.args(["certs", "create", "tls"]).args(members));
    let stdout = run(Command::new(varve_testkit::example("db_to_cluster")).arg("tls"));
    assert_eq!(stdout, "a has the data\nb has the data\nc has the data\n");
}

#[test]
fn an_import_does_not_replace_a_symbolic_link() {
    let dir = scratch();
    let [db, volume] = ["db", "volume"].map(|name| dir.path().join(name));
    write_db(&db, varve_mvcc::EngineKind::Btree);
    std::fs::create_dir(&volume).unwrap();
    for (number, name) in ["member", "member/wal", "member/snap"].iter().enumerate() {
        let data = dir.path().join(number.to_string());
        let link = data.join(name);
        std::fs::create_dir_all(link.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(&volume, &link).unwrap();
        let error = builder().data_dir(&data).start_from_db(&db).unwrap_err();
        assert!(error.to_string().contains("is a symbolic link"), "{error}");
        assert!(link.is_symlink());
    }
}
