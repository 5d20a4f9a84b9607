//! Sockets of the file system instead of ports: for clients with and without TLS, and between members.

use std::os::unix::net::UnixStream;
use std::process::Command;

use crate::certificates::Authority;
use crate::cluster::group::{Group, varve};
use crate::harness::{CLIENT_PORT, Member, etcd_351, require_varve, scratch};

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), curl"]
fn clients_come_in_at_sockets_of_the_file_system() {
    let ctl = etcd_351("etcdctl").unwrap();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let socket = |name: &str| dir.path().join(name).display().to_string();
    let (plain, secure) = (socket("plain"), socket("secure"));
    let authority = Authority::new(&dir.path().join("authority"));
    let served = authority.issue("localhost", 1, &[]);
    // What a member leaves that was killed.
    drop(std::os::unix::net::UnixListener::bind(&plain).unwrap());
    member.flags.extend([
        format!(
            "--listen-client-urls=http://{}:{CLIENT_PORT},unix://{plain},unixs://{secure}",
            member.address
        ),
        format!("--cert-file={}", served.cert),
        format!("--key-file={}", served.key),
    ]);
    let server = member.start();
    let output = Command::new(ctl)
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", &format!("unix://{plain}"), "put", "k", "v"])
        .output()
        .unwrap();
    assert_eq!(output.stdout, b"OK\n", "{output:?}");
    for (socket, url) in [(&plain, "http://x/health"), (&secure, "https://x/health")] {
        let output = Command::new("curl")
            .args(["--silent", "--show-error", "--insecure", "--max-time", "20"])
            .args(["--unix-socket", socket, url])
            .output()
            .unwrap();
        let answer = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            answer.contains(r#""health":"true""#),
            "{socket}: {output:?}"
        );
    }
    server.stop();
    for socket in [plain, secure] {
        assert!(UnixStream::connect(&socket).is_err());
        assert!(
            !std::fs::exists(&socket).unwrap(),
            "{socket} is left behind"
        );
    }
}

#[test]
fn members_reach_each_other_at_sockets_of_the_file_system() {
    require_varve();
    let mut group = Group::new(vec![varve("3.6"), varve("3.6")]).unwrap();
    for seat in &mut group.seats {
        seat.socket = true;
    }
    group.start_all();
    assert_eq!(group.ctl(&[0], &["put", "a", "v"]), "OK\n");
    assert_eq!(group.ctl(&[1], &["put", "b", "v"]), "OK\n");
    group.equal_hashes();
    group.assert_no_damage();
}
