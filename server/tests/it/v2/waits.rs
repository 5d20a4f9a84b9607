//! Clients that wait.
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::http::{keys, wait};
use super::member;
use crate::harness::{CLIENT_PORT, scratch};

#[test]
fn a_wait_gives_one_event_and_a_stream_all() {
    let dir = scratch();
    let member = member(dir.path());
    let at = member.address;
    let server = member.start();
    let index = keys(at, "PUT", "/a", "value=0").1;
    let mut one = wait(at, "/a?wait=true");
    let mut all = wait(at, "/?wait=true&recursive=true&stream=true");
    assert_eq!(one.status, 200);
    assert_eq!(one.headers["x-etcd-index"], index.to_string());
    for n in 1..=3 {
        let written = keys(at, "PUT", "/a", &format!("value={n}")).2;
        assert_eq!(all.next().unwrap(), written);
        if n == 1 {
            assert_eq!(one.next().unwrap(), written);
            assert_eq!(one.next(), None);
        }
    }
    // What happened already is answered at once, and ends the stream.
    let mut past = wait(
        at,
        &format!("/a?wait=true&stream=true&waitIndex={}", index + 2),
    );
    assert!(past.next().unwrap().contains(r#""value":"2""#));
    assert_eq!(past.next(), None);
    // A server that stops ends its streams, and does not wait for those who wait.
    server.stop();
    assert_eq!(all.next(), None);
}

/// One connection, as a client keeps it: a wait, and what was asked behind it before it ended.
#[test]
fn a_connection_goes_on_behind_a_wait() {
    let dir = scratch();
    let member = member(dir.path());
    let at = member.address;
    let server = member.start();
    let mut stream = TcpStream::connect((at, CLIENT_PORT)).unwrap();
    let ask = |stream: &mut TcpStream, target: &str| {
        let request = format!("GET /v2/keys{target} HTTP/1.1\r\nHost: h\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
    };
    let mut answers = stream.try_clone().unwrap();
    let mut until = |end: &str| {
        let mut text = Vec::new();
        while !text.ends_with(end.as_bytes()) {
            let mut byte = [0];
            answers.read_exact(&mut byte).unwrap();
            text.extend(byte);
        }
        String::from_utf8(text).unwrap()
    };
    for n in 0..3 {
        ask(&mut stream, "/a?wait=true");
        let head = until("\r\n\r\n");
        assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        // Before the answer has ended, and in two parts.
        stream.write_all(b"GET /v2/keys/a HT").unwrap();
        let written = keys(at, "PUT", "/a", &format!("value={n}")).2;
        let event = until("\r\n0\r\n\r\n");
        assert!(event.contains(written.trim_end()), "{event}");
        stream.write_all(b"TP/1.1\r\nHost: h\r\n\r\n").unwrap();
        let read = until("}}\n");
        assert!(read.contains(&format!(r#""value":"{n}""#)), "{read}");
    }
    server.stop();
}

/// etcd 3.5.1 needs 29 kB for each.
#[test]
fn many_clients_wait_in_little_memory_and_all_hear() {
    varve_testkit::in_separate_process(wait_with_many_clients);
}

fn wait_with_many_clients() {
    // The server accepts 874 connections under a limit of 1,024 open files.
    const CLIENTS: usize = 800;
    const BYTES_EACH: u64 = 28 << 10;
    let dir = scratch();
    let member = member(dir.path());
    let at = member.address;
    let server = member.start();
    keys(at, "PUT", "/a", "value=0");
    let before = server.peak_bytes();
    let mut waiting: Vec<_> = (0..CLIENTS).map(|_| wait(at, "/a?wait=true")).collect();
    let grown = server.peak_bytes() - before;
    let stats = server.get("/v2/stats/store").unwrap();
    assert!(
        stats.contains(&format!(r#""watchers":{CLIENTS}"#)),
        "{stats}"
    );
    let written = keys(at, "PUT", "/a", "value=1").2;
    for client in &mut waiting {
        assert_eq!(client.next().unwrap(), written);
    }
    assert!(
        grown < BYTES_EACH * CLIENTS as u64,
        "{grown} bytes for {CLIENTS} clients"
    );
    server.stop();
}
