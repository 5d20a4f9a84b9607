//! Profiles of a running server, in the format of Go's `pprof`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::harness::{Member, Server, require_varve, scratch};

/// Status and body of the answer to a GET.
fn get(server: &Server, path: &str) -> (u16, Vec<u8>) {
    let host = server.url().replace("http://", "");
    let mut stream = TcpStream::connect(&host).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let head = answer
        .windows(4)
        .position(|end| end == b"\r\n\r\n")
        .unwrap();
    let status = String::from_utf8_lossy(&answer[9..12]).parse().unwrap();
    (status, answer.split_off(head + 4))
}

#[test]
fn a_profile_is_there_when_it_is_switched_on() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.flags.push("--enable-pprof".to_owned());
    let server = member.start();
    let (status, profile) = get(&server, "/debug/pprof/profile?seconds=1");
    assert_eq!(
        (status, &profile[..2]),
        (200, &[0x1f, 0x8b][..]),
        "a file of gzip"
    );
    let (status, profile) = get(&server, "/debug/pprof/heap");
    assert_eq!((status, &profile[..2]), (200, &[0x1f, 0x8b][..]), "another");
    let (status, arguments) = get(&server, "/debug/pprof/cmdline");
    let arguments = String::from_utf8(arguments).unwrap();
    assert_eq!(
        (status, arguments.contains("\0--enable-pprof")),
        (200, true)
    );
    // What only Go has says so, and what nobody has is not found.
    for (path, expected) in [
        ("goroutine", 501),
        ("nosuch", 404),
        ("profile?seconds=x", 400),
    ] {
        let (status, text) = get(&server, &format!("/debug/pprof/{path}"));
        assert_eq!(status, expected, "{path}");
        assert!(text.ends_with(b"\n") && text.len() > 10, "{path}");
    }
    server.stop();
}
