//! On which addresses a member listens, beside a genuine etcd.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use super::harness::{CLIENT_PORT, Member, Program, binary, own_address, scratch};

/// Whether somebody takes connections at each of these addresses of this machine.
fn taken(port: u16) -> [bool; 3] {
    [
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V4(Ipv4Addr::new(127, 9, 9, 9)),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    ]
    .map(|ip| {
        let address = SocketAddr::from((ip, port));
        TcpStream::connect_timeout(&address, Duration::from_secs(5)).is_ok()
    })
}

/// Ports for clients and members that nobody has on any address.
fn free_ports() -> [u16; 2] {
    let sockets = [(); 2].map(|()| TcpListener::bind("[::]:0").unwrap());
    sockets.map(|socket| socket.local_addr().unwrap().port())
}

/// Where a server that listens on this host for everybody can be reached.
fn reached(program: &Program, host: &str) -> [[bool; 3]; 2] {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program.clone();
    let [client, peer] = free_ports();
    let own = format!("http://{}:{CLIENT_PORT}", member.address);
    member.flags.extend([
        format!("--listen-client-urls={own},http://{host}:{client}"),
        format!("--listen-peer-urls=http://{host}:{peer}"),
    ]);
    let server = member.start();
    let reached = [taken(client), taken(peer)];
    server.stop();
    reached
}

fn check_wildcards(program: &Program) {
    for host in ["[::]", "0.0.0.0"] {
        assert_eq!(reached(program, host), [[true; 3]; 2], "{host}");
    }
}

#[test]
#[ignore = "needs IPv6"]
fn a_wildcard_stands_for_all_addresses_of_both_families() {
    check_wildcards(&binary());
}

#[test]
#[ignore = "needs IPv6"]
fn the_gateway_also_binds_wildcards_to_both_families() {
    let dir = scratch();
    let [port, _] = free_ports();
    let mut command = std::process::Command::new(binary().path);
    command
        .args(["gateway", "start"])
        .arg(format!("--listen-addr=0.0.0.0:{port}"))
        .arg(format!("--endpoints={}:{CLIENT_PORT}", own_address()));
    let mut gateway = crate::commands::Process::run(dir.path(), &mut command);
    gateway.wait_for("ready to proxy");
    assert_eq!(taken(port), [true; 3]);
}

#[test]
#[ignore = "needs IPv6, etcd 3.5 (VARVE_ETCD_DIR)"]
fn etcd_also_binds_wildcards_to_both_families() {
    check_wildcards(&crate::cluster::group::etcd().unwrap());
}
