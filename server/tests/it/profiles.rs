//! Profiles of a running server, in the format of Go's `pprof`.

use std::net::SocketAddr;

use super::harness::{Member, Server, require_varve, scratch};

/// Status and body of the answer to a GET.
fn get(server: &Server, path: &str) -> (u16, Vec<u8>) {
    let address: SocketAddr = server.url().replace("http://", "").parse().unwrap();
    let response = varve_testkit::HttpRequest::get(path).send(address).unwrap();
    (response.status(), response.body().to_vec())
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
