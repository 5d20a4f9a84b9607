//! Any bytes of a server after a valid beginning. However they arrive, a client with open requests makes the same of them.
#![no_main]
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use varve_fuzz::{hear, in_any_parts};
use varve_wire::hpack::Block;
use varve_wire::{Connection, Event, Options};

fuzz_target!(|data: &[u8]| in_any_parts(data, outcome));

/// What a client makes of the bytes, in parts of this length, and what it says.
fn outcome(data: &[u8], part: usize) -> (Vec<Event>, Vec<u8>) {
    let options = Options {
        max_head_bytes: 1000,
        ..Options::default()
    };
    let mut connection = Connection::client(options);
    let mut input = BytesMut::from(&b"\0\0\0\x04\0\0\0\0\0"[..]);
    let head = Block::post("/a").with(":scheme", "http");
    // One request that is over, one that goes on, and one that waits for its window.
    for length in [10, 0, 100_000] {
        if let Some(stream) = connection.open(&head, false) {
            connection.data(stream, Bytes::from(vec![7; length]));
            if length > 0 {
                connection.finish(stream, None);
            }
        }
    }
    let (mut events, mut said) = (Vec::new(), Vec::new());
    for part in data.chunks(part) {
        input.extend_from_slice(part);
        while let Ok(Some(event)) = connection.next(&mut input, Duration::ZERO) {
            if let Event::Data { stream, data, .. } = &event {
                connection.release(*stream, data.len());
            }
            events.push(event);
            // At once, so that it does not matter what came together.
            hear(&mut connection, &mut said);
        }
    }
    (events, said)
}
