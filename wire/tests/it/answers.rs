//! Answers, their windows, and graceful stops.

use bytes::Bytes;
use varve_wire::hpack::Block;
use varve_wire::{Event, Options, Reason, StreamId};

use super::client::*;

fn answer(client: &mut Client, stream: StreamId, data: Bytes) {
    let connection = &mut client.connection;
    connection.head(stream, &Block::response(200), false);
    connection.data(stream, data);
    let status = Block::trailers().with("grpc-status", "0");
    connection.finish(stream, Some(&status));
}

fn data_of(frames: &[Frame], stream: u32) -> usize {
    let data = frames
        .iter()
        .filter(|frame| frame.kind == DATA && frame.stream == stream);
    data.map(|frame| frame.payload.len()).sum()
}

#[test]
fn a_small_answer_is_one_slice() {
    let mut client = Client::new(Options::default());
    let stream = client.ask(1);
    answer(&mut client, stream, Bytes::from("hello"));
    let mut slices = [std::io::IoSlice::new(&[]); 4];
    assert_eq!(client.connection.output(&mut slices), 1);
    let said = client.read();
    let kinds: Vec<_> = said
        .iter()
        .map(|frame| (frame.kind, frame.ends()))
        .collect();
    assert_eq!(kinds, [(HEADERS, false), (DATA, false), (HEADERS, true)]);
    assert_eq!(said[1].payload, "hello");
    assert_eq!(client.connection.streams(), 0);
}

#[test]
fn small_pieces_become_one_frame() {
    let mut client = Client::new(Options::default());
    let (first, second) = (client.ask(1), client.ask(3));
    for stream in [first, second] {
        client.connection.head(stream, &Block::response(200), false);
    }
    for _ in 0..3 {
        client.connection.data(first, Bytes::from("abc"));
    }
    client.connection.data(second, Bytes::from("d"));
    client.connection.data(first, Bytes::from("e"));
    client.connection.data(first, Bytes::from("f"));
    let said = client.read();
    let data: Vec<_> = said[2..].iter().map(|frame| &frame.payload[..]).collect();
    assert_eq!(data, [&b"abcabcabc"[..], b"d", b"ef"]);

    // What is written does not grow, and no frame gets too long.
    for _ in 0..30 {
        client.connection.data(first, vec![0; 1000].into());
    }
    let lengths: Vec<_> = client
        .read()
        .iter()
        .map(|frame| frame.payload.len())
        .collect();
    assert_eq!(lengths, [16_000, 14_000]);
}

#[test]
fn answers_keep_to_both_windows() {
    let mut client = Client::new(Options::default());
    let first = client.ask(1);
    let second = client.ask(3);
    answer(&mut client, first, vec![1; 100_000].into());
    answer(&mut client, second, vec![2; 50_000].into());
    let said = client.read();
    assert_eq!(data_of(&said, 1) + data_of(&said, 3), 65_535);
    assert!(said.iter().all(|frame| frame.payload.len() <= 16_384));
    // They take turns.
    assert!(data_of(&said, 3) >= 16_384, "{}", data_of(&said, 3));

    client.open_windows(0, 1 << 20);
    client.events();
    let more = client.read();
    assert_eq!(data_of(&said, 3) + data_of(&more, 3), 50_000);
    assert_eq!(data_of(&said, 1) + data_of(&more, 1), 65_535);
    assert!(
        more.last().unwrap().stream == 3
            || more.iter().any(|frame| frame.stream == 3 && frame.ends())
    );

    client.open_windows(1, 1 << 20);
    client.events();
    let rest = client.read();
    assert_eq!(data_of(&rest, 1), 100_000 - 65_535);
    assert!(rest.last().unwrap().ends());
}

#[test]
fn a_short_answer_overtakes_a_large_one() {
    let mut client = Client::new(Options::default());
    client.open_windows(0, 1 << 28);
    client.send(SETTINGS, 0, 0, &[0, 4, 16, 0, 0, 0]);
    let large = client.ask(1);
    answer(&mut client, large, vec![1; 10 << 20].into());
    assert!(client.connection.has_output());
    let short = client.ask(3);
    answer(&mut client, short, Bytes::from("short"));
    let said = client.read();
    let before = said
        .iter()
        .position(|frame| frame.stream == 3 && frame.ends())
        .unwrap();
    assert!(data_of(&said[..before], 1) <= 512 << 10);
    assert_eq!(data_of(&said, 1), 10 << 20);
}

#[test]
fn settings_change_the_windows_of_open_streams() {
    let mut client = Client::new(Options::default());
    client.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 3]);
    let stream = client.ask(1);
    answer(&mut client, stream, Bytes::from("0123456789"));
    assert_eq!(data_of(&client.read(), 1), 3);
    // Now it is -1, and then 1.
    client.send(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 2]);
    client.events();
    assert_eq!(data_of(&client.read(), 1), 0);
    client.send(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 2]);
    client.events();
    assert_eq!(data_of(&client.read(), 1), 1);
}

#[test]
fn whoever_streams_is_told_when_more_can_go() {
    let mut client = Client::new(Options::default());
    let stream = client.ask(1);
    client.connection.head(stream, &Block::response(200), false);
    client.connection.data(stream, Bytes::from("at once"));
    assert_eq!(client.connection.queued_bytes(stream), 0);
    client.connection.data(stream, vec![0; 70_000].into());
    assert_eq!(client.connection.queued_bytes(stream), 70_000);
    assert_eq!(
        (data_of(&client.read(), 1), client.events()),
        (65_535, vec![])
    );
    client.open_windows(1, 10_000);
    client.events();
    assert_eq!(data_of(&client.read(), 1), 70_007 - 65_535);
    assert_eq!(client.events(), [Event::Sent { stream }]);
    client.connection.finish(stream, None);
    assert!(client.read()[0].ends());
}

#[test]
fn released_data_opens_the_clients_windows() {
    let mut client = Client::new(Options {
        stream_window_bytes: 65_535,
        connection_window_bytes: 100_000,
        ..Options::default()
    });
    client.send(HEADERS, END_HEADERS, 1, POST);
    let stream = client.opened();
    for _ in 0..4 {
        client.send(DATA, 8, 1, &[&[100][..], &[0; 16_000]].concat());
    }
    assert_eq!((client.events().len(), client.read().len()), (4, 0));
    client.connection.release(stream, 4 * 15_900);
    let said = client.read();
    let updates: Vec<_> = said
        .iter()
        .map(|frame| (frame.stream, frame.number()))
        .collect();
    // Padding is released at once.
    assert_eq!(updates, [(1, 4 * 16_001), (0, 4 * 16_001)]);

    // What a stream leaves behind comes back with its end.
    for _ in 0..4 {
        client.send(DATA, 0, 1, &[0; 16_000]);
    }
    client.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    assert_eq!(client.events().len(), 5);
    client.connection.release(stream, 64_000);
    assert_eq!(client.read()[0].number(), 64_000);
}

#[test]
fn more_data_than_a_window_is_a_mistake() {
    let options = Options {
        stream_window_bytes: 65_535,
        connection_window_bytes: 65_535,
        ..Options::default()
    };
    let mut client = Client::new(options.clone());
    client.send(HEADERS, END_HEADERS, 1, POST);
    client.opened();
    for _ in 0..5 {
        client.send(DATA, 0, 1, &[0; 16_000]);
    }
    assert_eq!(
        client.outcome().unwrap_err().reason,
        Reason::FLOW_CONTROL_ERROR
    );

    let mut client = Client::new(Options {
        connection_window_bytes: 1 << 20,
        ..options
    });
    client.send(HEADERS, END_HEADERS, 1, POST);
    client.opened();
    for _ in 0..5 {
        client.send(DATA, 0, 1, &[0; 16_000]);
    }
    assert_eq!(client.events().len(), 5);
    assert_eq!(resets(&client.read()), [(1, Reason::FLOW_CONTROL_ERROR)]);
}

#[test]
fn a_graceful_stop_answers_what_was_asked() {
    let mut client = Client::new(Options::default());
    let first = client.ask(1);
    client.connection.stop();
    let said = client.read();
    assert_eq!((said[0].kind, said[0].number()), (GOAWAY, u32::MAX >> 1));
    // This one was sent before the client heard of it.
    let second = client.ask(3);
    client.send(PING, END_STREAM, 0, &said[1].payload);
    assert_eq!(client.events(), []);
    let said = client.read();
    assert_eq!((said[0].kind, said[0].number()), (GOAWAY, 3));
    client.send(HEADERS, END_HEADERS | END_STREAM, 5, POST);
    assert_eq!(client.events(), []);
    assert_eq!(resets(&client.read()), [(5, Reason::REFUSED_STREAM)]);
    for stream in [first, second] {
        assert!(!client.connection.is_finished());
        answer(&mut client, stream, Bytes::from("x"));
        client.read();
    }
    assert!(client.connection.is_finished());
}

#[test]
fn a_client_that_leaves_gets_its_answers() {
    let mut client = Client::new(Options::default());
    let stream = client.ask(1);
    client.send(GOAWAY, 0, 0, &[0; 8]);
    assert_eq!(client.events(), []);
    assert!(!client.connection.is_finished());
    answer(&mut client, stream, Bytes::from("x"));
    client.read();
    assert!(client.connection.is_finished());
}

#[test]
fn a_ping_is_answered_and_ours_are_asked() {
    let mut client = Client::new(Options::default());
    client.send(PING, 0, 0, b"12345678");
    client.events();
    client.connection.ping();
    let said = client.read();
    assert_eq!((said[0].flags, &said[0].payload[..]), (1, &b"12345678"[..]));
    assert_eq!((said[1].kind, said[1].flags), (PING, 0));
}

#[test]
fn a_smaller_header_table_is_confirmed_once() {
    let mut client = Client::new(Options::default());
    client.send(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]);
    for (number, expected) in [(1, &b"\x20\x88"[..]), (3, b"\x88")] {
        let stream = client.ask(number);
        client.connection.head(stream, &Block::response(200), true);
        assert_eq!(client.read().last().unwrap().payload, expected);
    }
}

#[test]
fn data_released_from_the_connection_is_not_returned_twice() {
    let mut client = Client::new(Options {
        stream_window_bytes: 65_535,
        connection_window_bytes: 100_000,
        ..Options::default()
    });
    client.send(HEADERS, END_HEADERS, 1, POST);
    let stream = client.opened();
    let updates = |client: &mut Client| {
        let frames = client.read();
        let updates = frames.iter().map(|frame| (frame.stream, frame.number()));
        updates.collect::<Vec<_>>()
    };
    let receive = |client: &mut Client| {
        for _ in 0..4 {
            client.send(DATA, 0, 1, &[0; 16_000]);
        }
        assert_eq!(client.events().len(), 4);
        client.connection.release_from_connection(stream);
        client.connection.release_from_connection(stream);
        assert_eq!(updates(client), [(0, 64_000)]);
    };
    receive(&mut client);
    client.connection.release(stream, 64_000);
    assert_eq!(updates(&mut client), [(1, 64_000)]);
    receive(&mut client);
    client.send(RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    assert_eq!(client.events().len(), 1);
    assert!(client.read().is_empty());
}
