//! Members that run inside the test process.
mod abandoned_scans;
mod blocked_exports;
mod blocked_reads;
mod client;
mod custom_engine;
mod descriptors;
mod from_db;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use varve_client::proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};
use varve_client::{Client, Config};
use varve_server::{EngineKind, Server, ServerBuilder};
use varve_testkit::TIMEOUT;

use crate::harness::{PEER_PORT, own_address, scratch};

/// On Linux, a private loopback address, so that no other test takes the ports between a shutdown and a restart.
fn host() -> Ipv4Addr {
    if cfg!(target_os = "linux") {
        own_address()
    } else {
        Ipv4Addr::LOCALHOST
    }
}

fn builder() -> ServerBuilder {
    let url = format!("http://{}:0", host());
    Server::builder()
        .temporary()
        .client_url(&url)
        .peer_url(&url)
}

fn ready(builder: ServerBuilder) -> Server {
    let server = builder.start().unwrap();
    server.wait_ready(TIMEOUT).unwrap();
    server
}

fn ready_cluster(members: Vec<Server>) -> Vec<Server> {
    for member in &members {
        member.wait_ready(TIMEOUT).unwrap();
    }
    members
}

fn restart(server: Server) -> Server {
    let builder = server.to_builder();
    server.shutdown().unwrap();
    ready(builder)
}

/// Retries through leader elections.
async fn put(server: &Server, key: &str, value: &str) {
    let client = server.client();
    let retried = async {
        while client.put(key.to_owned(), value.to_owned()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, retried).await.unwrap();
}

async fn get(client: &Client, key: &str) -> bytes::Bytes {
    client
        .get(key.to_owned())
        .await
        .unwrap()
        .kvs
        .remove(0)
        .value
}

fn start_error(builder: ServerBuilder) -> String {
    builder.start().unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn port_zero_is_bound_and_advertised() {
    let server = ready(
        Server::builder()
            .temporary()
            .client_url("http://localhost:0")
            .flag("listen-metrics-urls", "http://127.0.0.1:0"),
    );
    put(&server, "key", "value").await;
    let remote = Client::new(&Config::new([server.client_url().to_string()])).unwrap();
    assert_eq!(get(&remote, "key").await, "value");
    let members = remote
        .member_list(MemberListRequest::default())
        .await
        .unwrap()
        .members;
    assert_eq!(members[0].id, server.member_id());
    assert_eq!(members[0].client_urls, [server.client_url().to_string()]);
    assert_eq!(members[0].peer_urls, [server.peer_url().to_string()]);
    TcpStream::connect(server.client_addr().unwrap()).unwrap();
    TcpStream::connect(server.config().listen_metrics_urls[0].address()).unwrap();

    let dir = server.data_dir().to_owned();
    assert!(dir.is_dir());
    drop(server);
    assert!(!dir.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_data_while_old_clients_exist() {
    for engine in [EngineKind::Btree, EngineKind::Lsm] {
        let mut server = ready(builder().engine(engine));
        let mut old_clients = Vec::new();
        for round in ["a", "b"] {
            put(&server, round, round).await;
            let client = server.client();
            old_clients.push((client.get(round).await.unwrap(), client));
            let url = server.client_url().clone();
            server = restart(server);
            assert_eq!(*server.client_url(), url);
            assert_eq!(get(&server.client(), round).await, round);
        }
        let stale = old_clients[0]
            .1
            .clone()
            .with_timeout(Duration::from_millis(200));
        stale.get("a").await.unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_survives_the_restart_of_each_member() {
    let mut cluster = ready_cluster(builder().start_cluster(3).unwrap());
    for round in ["a", "b", "c"] {
        let member = cluster.remove(0);
        let stopped = member.to_builder();
        member.shutdown().unwrap();
        put(&cluster[0], round, round).await;

        let error = start_error(stopped.clone().peer_url("http://127.0.0.1:0"));
        assert!(
            error.contains("the cluster expects this member at"),
            "{error}"
        );

        cluster.push(ready(stopped));
        assert_eq!(get(&cluster[2].client(), round).await, round);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_stops_without_ending_the_process() {
    let mut cluster = ready_cluster(
        builder()
            .flag("strict-reconfig-check", false)
            .start_cluster(3)
            .unwrap(),
    );
    let removed = cluster.remove(2);
    let request = MemberRemoveRequest {
        id: removed.member_id(),
    };
    cluster[0].client().member_remove(request).await.unwrap();
    tokio::time::timeout(TIMEOUT, removed.stopped())
        .await
        .unwrap();
    let error = removed.ready().await.unwrap_err().to_string();
    assert!(error.contains("removed from its cluster"), "{error}");
    removed.shutdown().unwrap();
    put(&cluster[0], "key", "value").await;
}

/// With `--auto-rejoin`, an empty member would wait ten minutes for the one that has failed.
#[test]
fn a_cluster_that_fails_to_start_stops_its_waiting_members() {
    let dir = scratch();
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    let members = [
        builder().name("a").data_dir(file),
        builder().name("b").flag("auto-rejoin", true),
    ];
    let (done, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || done.send(Server::start_cluster(members).is_err()));
    assert!(result.recv_timeout(TIMEOUT).unwrap());
}

#[test]
fn a_member_without_a_quorum_is_not_ready_and_shuts_down() {
    let absent = builder().name("b").bind().unwrap();
    let peer_url = format!("http://{}:{PEER_PORT}", own_address());
    let members = format!("a={peer_url},b={}", absent.peer_url());
    let server = builder()
        .name("a")
        .peer_url(peer_url)
        .flag("initial-cluster", members)
        .start()
        .unwrap();
    let error = server
        .wait_ready(Duration::from_millis(50))
        .unwrap_err()
        .to_string();
    assert!(error.contains("quorum"), "{error}");
    server.shutdown().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_certificates_work_with_port_zero() {
    let url = format!("https://{}:0", host());
    let secure = builder()
        .client_url(&url)
        .peer_url(&url)
        .flag("auto-tls", true)
        .flag("peer-auto-tls", true);
    let cluster = ready_cluster(secure.start_cluster(2).unwrap());
    put(&cluster[0], "key", "value").await;
    assert_eq!(get(&cluster[1].client(), "key").await, "value");
}

#[test]
fn invalid_settings_name_their_cause() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = scratch();
    let unused = dir.path().join("unused");
    for (builder, message) in [
        (Server::builder(), "no data directory is set"),
        (builder().flag("no-such-flag", 1), "no-such-flag"),
        (builder().flag("snapshot-count", "many"), "many"),
        (builder().flag("log-level", "debug"), "tracing subscriber"),
        (builder().flag("config-file", "a.yml"), "--config-file"),
        (builder().flag("enable-pprof", true), "signal handler"),
        (builder().flag("memory-mlock", true), "memory_map(true)"),
        (builder().peer_url(""), "invalid flags"),
        (
            builder()
                .data_dir(&unused)
                .client_url(format!("http://{}", taken.local_addr().unwrap())),
            "failed to listen",
        ),
    ] {
        let error = start_error(builder);
        assert!(error.contains(message), "{error}");
    }
    assert!(!unused.exists());
    let error = Server::start_cluster([builder(), builder()])
        .unwrap_err()
        .to_string();
    assert!(error.contains("two members are named"), "{error}");
    builder().start_cluster(0).unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_in_use_is_rejected() {
    let first = ready(builder());
    put(&first, "key", "value").await;
    let error = start_error(builder().data_dir(first.data_dir()));
    assert!(error.contains("lock"), "{error}");
    assert_eq!(get(&restart(first).client(), "key").await, "value");
}

/// Runs again in a process of its own, where no other test changes the process-wide state.
#[test]
fn members_leave_no_process_wide_state() {
    const CHILD: &str = "VARVE_TEST_EMBEDDED_CHILD";
    if std::env::var_os(CHILD).is_some() {
        check_process_wide_state();
    } else {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "embedded::members_leave_no_process_wide_state"])
            .env(CHILD, "1")
            .env("ETCD_NAME", "ignored")
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && stdout.contains("1 passed"),
            "{stdout}"
        );
    }
}

fn check_process_wide_state() {
    let proc_file = |name: &str| std::fs::read_to_string(format!("/proc/self/{name}")).unwrap();
    let caught_signals = || {
        proc_file("status")
            .lines()
            .find(|line| line.starts_with("SigCgt"))
            .unwrap()
            .to_owned()
    };
    let entries =
        |dir: &str, read: &dyn Fn(std::path::PathBuf) -> Option<String>| -> BTreeSet<String> {
            std::fs::read_dir(dir)
                .unwrap()
                .filter_map(|entry| read(entry.unwrap().path()))
                .collect()
        };
    let threads = || {
        entries("/proc/self/task", &|task| {
            std::fs::read_to_string(task.join("comm")).ok()
        })
    };
    let files = || {
        entries("/proc/self/fd", &|fd| {
            Some(std::fs::read_link(fd).ok()?.display().to_string())
                .filter(|file| file.contains("varve-"))
        })
    };
    let before = (caught_signals(), threads(), files());

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let members = [("a", EngineKind::Btree), ("b", EngineKind::Lsm)];
    let cluster = ready_cluster(
        Server::start_cluster(members.map(|(name, engine)| builder().name(name).engine(engine)))
            .unwrap(),
    );
    runtime.block_on(put(&cluster[0], "key", "value"));
    drop(runtime);
    assert_eq!(caught_signals(), before.0);
    // The SIGBUS handler comes with the first mapped file.
    assert!(!proc_file("maps").contains("member/snap"));
    assert!(!tracing::dispatcher::has_been_set());
    drop(cluster);
    let single = ready(builder());
    assert_eq!(single.name(), "default");
    drop(single);

    assert_eq!(files(), before.2);
    // A joined thread can stay visible for a moment.
    varve_testkit::try_wait_for(TIMEOUT, || (threads() == before.1).then_some(()));
    assert_eq!(threads(), before.1);

    let _mapped = ready(builder().memory_map(true));
    assert!(proc_file("maps").contains("member/snap"));
}
