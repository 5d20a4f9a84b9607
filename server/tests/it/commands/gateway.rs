//! The gateway in front of a member that comes and goes.
use varve_client::{Client, Config};
use varve_testkit::TIMEOUT;

use crate::commands::dns::{self, NameServer};
use crate::commands::{Process, ask, block_on, client};
use crate::harness::{CLIENT_PORT, Member, own_address, scratch};

#[test]
fn a_gateway_passes_clients_on_and_leaves_out_who_is_gone() {
    let dir = scratch();
    let member = Member::new(dir.path());
    let server = member.start();
    let address = format!("{}:23790", own_address());
    let nobody = own_address();
    let endpoints = format!("--endpoints=http://{nobody}:{CLIENT_PORT},{}", server.url());
    let listen = format!("--listen-addr={address}");
    let mut gateway = Process::start(
        dir.path(),
        &["gateway", "start", &listen, &endpoints, "--retry-delay=1s"],
    );
    gateway.wait_for("ready to proxy client requests");
    block_on(async {
        for n in 0..4 {
            // A new connection each time.
            let client = client(&address);
            client.put("k", format!("{n}")).await.unwrap();
            assert_eq!(client.get("k").await.unwrap().kvs[0].value, format!("{n}"));
        }
        let old = client(&address);
        old.get("k").await.unwrap();
        server.kill();
        let server = member.start();
        assert_eq!(old.get("k").await.unwrap().kvs[0].value, "3");
        drop(server);
    });
    assert!(gateway.output().contains("deactivated endpoint"));
}

#[test]
fn proxies_raise_their_file_descriptor_limit() {
    let dir = scratch();
    for (command, ready) in [
        ("gateway", "ready to proxy"),
        ("grpc-proxy", "started gRPC"),
    ] {
        let script = r#"ulimit -n 500 && ulimit -Sn 200 && exec "$0" "$@""#;
        let mut shell = std::process::Command::new("sh");
        shell
            .args(["-c", script])
            .arg(crate::harness::binary().path)
            .args([command, "start"])
            .arg(format!("--listen-addr={}:23790", own_address()))
            .arg(format!("--endpoints={}:{CLIENT_PORT}", own_address()));
        let mut proxy = Process::run(dir.path(), &mut shell);
        proxy.wait_for(ready);
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", proxy.0.id())).unwrap();
        let line = limits
            .lines()
            .find_map(|l| l.strip_prefix("Max open files"));
        assert_eq!(line.unwrap().split_whitespace().next(), Some("500"));
    }
}

#[test]
#[ignore = "needs root, to create a mount namespace"]
fn proxies_reach_a_member_while_the_first_name_server_is_down() {
    let dir = scratch();
    let member = Member::new(dir.path());
    let _server = member.start();
    let names = NameServer::start(dir.path(), vec![member.address], &[]).unwrap();
    let _silent = names.add_silent_server(6);
    let check = |command: &str, ready: &str| {
        let (dir, address) = (scratch(), own_address());
        let listen = format!("{address}:23790");
        let mut program = names.command(&crate::harness::binary().path);
        program
            .args([command, "start"])
            .arg(format!("--listen-addr={listen}"))
            .arg(format!("--endpoints={}:{CLIENT_PORT}", dns::host(0)));
        let mut proxy = Process::run(dir.path(), &mut program);
        proxy.wait_for(ready);
        // The client's dial timeout is shorter than a lookup.
        let client = Client::new(&Config::new([listen]))
            .unwrap()
            .with_timeout(TIMEOUT);
        block_on(client.put("k", "v")).unwrap();
        if command == "grpc-proxy" {
            assert_eq!(ask(address, 23790, "GET", "/metrics", "").0, 200);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("gateway", "ready to proxy"));
        check("grpc-proxy", "started gRPC");
    });
}

#[test]
fn a_gateway_is_not_its_own_member() {
    let dir = scratch();
    let address = format!("{}:1", own_address());
    let (listen, endpoints) = (
        format!("--listen-addr={address}"),
        format!("--endpoints={address}"),
    );
    let refused = Process::start(dir.path(), &["gateway", "start", &listen, &endpoints]).refused();
    assert!(
        refused.contains("should not resolve to the gateway listen addr"),
        "{refused}"
    );
    let refused = Process::start(dir.path(), &["gateway", "start", "--endpoints=x"]).refused();
    assert!(refused.contains("error parsing endpoint"), "{refused}");
}
