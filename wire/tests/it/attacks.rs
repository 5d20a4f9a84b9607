//! One test for each known attack. Bounds are counts, never times.

use std::time::Duration;

use bytes::Bytes;
use varve_wire::hpack::Block;
use varve_wire::{Event, Options, Reason};

use super::client::*;

/// Idle frames that the tests' server bears.
const MOST: u32 = 500;

fn client() -> Client {
    Client::new(Options {
        max_idle_frames: MOST,
        min_ping_interval: None,
        ..Options::default()
    })
}

/// Repeats `attack` until the server ends the connection, while the client reads everything. Returns how often it was
/// possible, and what was read.
fn repeat(mut client: Client, mut attack: impl FnMut(&mut Client, u32)) -> (u32, Vec<Frame>) {
    let mut said = Vec::new();
    for round in 0..100 * MOST {
        attack(&mut client, round);
        let outcome = client.outcome();
        said.extend(client.read());
        if let Err(error) = outcome {
            assert_eq!(error.reason, Reason::ENHANCE_YOUR_CALM, "{error}");
            return (round, said);
        }
    }
    panic!("the attack goes on for ever");
}

fn assert_ends(attack: impl FnMut(&mut Client, u32)) {
    let (rounds, said) = repeat(client(), attack);
    assert!((MOST / 4..=MOST).contains(&rounds), "{rounds}");
    assert!(said.len() <= 3 * (MOST as usize), "{}", said.len());
}

/// CVE-2023-44487: requests that are cancelled at once get around the limit of open streams.
#[test]
fn rapid_reset() {
    assert_ends(|client, round| {
        client.send(HEADERS, END_HEADERS | END_STREAM, 2 * round + 1, POST);
        client.send(RST_STREAM, 0, 2 * round + 1, &[0, 0, 0, 8]);
    });
}

/// During an outage, every caller stops waiting.
#[test]
fn canceling_requests_that_waited_is_no_attack() {
    let mut client = client();
    for number in 0..2 * MOST {
        client.ask(2 * number + 1);
    }
    client.now += Duration::from_millis(100);
    for number in 0..2 * MOST {
        client.send(RST_STREAM, 0, 2 * number + 1, &[0, 0, 0, 8]);
    }
    assert_eq!(client.events().len(), 2 * MOST as usize);
}

/// grpc-go estimates the bandwidth with a ping after each DATA frame, also on a watch that never ends.
#[test]
fn a_ping_after_each_data_frame_is_no_attack() {
    // The first is sent at once, and the second is queued.
    for bytes in [10, 20_000] {
        let mut client = client();
        let stream = client.ask(1);
        client.open_windows(1, 1 << 30);
        client.connection.head(stream, &Block::response(200), false);
        for _ in 0..2 * MOST {
            client.connection.data(stream, vec![0; bytes].into());
            client.read();
            client.send(PING, 0, 0, &[0; 8]);
            client.events();
        }
    }
}

/// CVE-2025-8671: the same, by mistakes for which the server resets the streams.
#[test]
fn made_you_reset() {
    assert_ends(|client, round| {
        client.send(HEADERS, END_HEADERS | END_STREAM, 2 * round + 1, POST);
        client.send(WINDOW_UPDATE, 0, 2 * round + 1, &[0; 4]);
    });
    assert_ends(|client, round| {
        client.send(HEADERS, END_HEADERS | END_STREAM, 2 * round + 1, b"\x83");
    });
}

/// CVE-2019-9515.
#[test]
fn settings_flood() {
    assert_ends(|client, _| client.send(SETTINGS, 0, 0, &[]));
}

/// Each change of the first window touches every open stream.
#[test]
fn settings_that_touch_many_streams() {
    let mut client = client();
    for number in 0..6400 {
        client.ask(2 * number + 1);
    }
    let (rounds, _) = repeat(client, |client, round| {
        let [.., low] = round.to_be_bytes();
        client.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 1, low]);
    });
    assert!(rounds <= MOST / 100, "{rounds}");
}

/// CVE-2019-9512, by a client whose pings nobody limits.
#[test]
fn ping_flood() {
    assert_ends(|client, _| client.send(PING, 0, 0, &[0; 8]));
}

/// And by one whose pings are limited.
#[test]
fn pings_too_often() {
    let client = Client::new(Options::default());
    let (rounds, said) = repeat(client, |client, _| client.send(PING, 0, 0, &[0; 8]));
    assert_eq!(rounds, 3);
    assert_eq!(said.last().unwrap().payload[8..], b"too_many_pings"[..]);
}

/// CVE-2019-9513.
#[test]
fn priority_flood() {
    assert_ends(|client, _| client.send(PRIORITY, 0, 1, &[0; 5]));
    assert_ends(|client, _| client.send(0xbb, 0, 1, &[0; 5]));
}

/// CVE-2019-9518.
#[test]
fn empty_frames_flood() {
    let mut client = client();
    client.send(HEADERS, END_HEADERS, 1, POST);
    client.opened();
    // The first settings were one already.
    let (rounds, said) = repeat(client, |client, _| client.send(DATA, 0, 1, &[]));
    assert_eq!((rounds, said.len()), (MOST - 1, 1));
}

/// CVE-2024-27316 and others: a header block without an end.
#[test]
fn continuation_flood() {
    for part in [&[][..], b"\x00\x01a\x01b", &[0x84; 16_000]] {
        let mut client = client();
        client.send(HEADERS, 0, 1, POST);
        let mut most = 0;
        let (rounds, said) = repeat(client, |client, _| {
            client.send(CONTINUATION, 0, 1, part);
            most = most.max(client.connection.open_head_bytes());
        });
        assert!(rounds <= MOST && most <= 64 << 10 && said.len() == 1);
    }
}

/// CVE-2016-6581: one byte of a block stands for a field of 4 KB.
#[test]
fn hpack_bomb() {
    let mut client = client();
    let large = [POST, b"\x40\x01a\x7f\xa1\x1e", &[b'a'; 4000]].concat();
    client.send(HEADERS, END_HEADERS | END_STREAM, 1, &large);
    let Event::Head { head, .. } = client.events().remove(0) else {
        panic!("no request");
    };
    // As many as the limit of 64 KiB allows, and they share the bytes.
    let some = [POST, &[0xbe; 15]].concat();
    client.send(HEADERS, END_HEADERS | END_STREAM, 3, &some);
    let Event::Head { head: bomb, .. } = client.events().remove(0) else {
        panic!("no request");
    };
    let one = head.get("a").unwrap().as_ptr();
    assert_eq!(bomb.fields().len(), 15);
    assert!(
        bomb.fields()
            .iter()
            .all(|field| field.value.as_ptr() == one)
    );

    let more = [POST, &[0xbe; 16_000]].concat();
    client.send(HEADERS, END_HEADERS | END_STREAM, 5, &more);
    assert_eq!(client.events(), []);
    assert_eq!(client.read()[0].payload[..], b"\x08\x03431"[..]);
}

/// CVE-2019-9511 and CVE-2019-9517: the client takes its answer byte by byte.
#[test]
fn tiny_windows() {
    let mut client = client();
    client.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]);
    let stream = client.ask(1);
    client.connection.head(stream, &Block::response(200), false);
    client.connection.data(stream, vec![0; 100_000].into());
    let (rounds, said) = repeat(client, |client, _| {
        client.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1]);
    });
    assert!(rounds <= MOST + 1, "{rounds}");
    assert!(said.iter().filter(|frame| frame.kind == DATA).count() <= MOST as usize + 1);
}

/// A client that asks and never reads: what waits for it stays bounded, and its frames stay where they are.
#[test]
fn answers_that_nobody_reads() {
    let mut client = Client::new(Options::default());
    client.open_windows(0, 1 << 29);
    client.events();
    let (mut asked, mut answered) = (0, 0);
    while asked < 100_000 {
        client.send(HEADERS, END_HEADERS | END_STREAM, 2 * asked + 1, POST);
        asked += 1;
        for event in client.events() {
            if let Event::Head { stream, .. } = event {
                client.connection.head(stream, &Block::response(200), false);
                client
                    .connection
                    .data(stream, Bytes::from_static(&[0; 100]));
                client.connection.finish(stream, None);
                answered += 1;
            }
        }
    }
    assert!(answered < 6000, "{answered}");
    // Whoever reads is served again.
    let said = client.read();
    assert!(said.len() < 3 * 6000);
    assert!(!client.events().is_empty());
}

/// Closed streams do not stay in the line of those that wait for the connection's window.
#[test]
fn streams_that_wait_for_a_closed_window() {
    let mut client = client();
    let first = client.ask(1);
    client.connection.head(first, &Block::response(200), false);
    client.connection.data(first, vec![0; 65_535].into());
    client.read();
    client.events();
    for number in 1..50_000 {
        let stream = client.ask(2 * number + 1);
        client.connection.head(stream, &Block::response(200), false);
        client.connection.data(stream, Bytes::from("waits"));
        client.send(RST_STREAM, 0, 2 * number + 1, &[0; 4]);
        assert_eq!(client.events().len(), 1);
        client.read();
    }
    let size = format!("{:?}", client.connection).len();
    assert!(size < 100_000, "{size}");
}
