//! Any bytes after a valid beginning. However they arrive, the events and the output are the same.
#![no_main]
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use varve_fuzz::{hear, in_any_parts};
use varve_wire::hpack::Block;
use varve_wire::{Connection, Event, Options};

fuzz_target!(|data: &[u8]| in_any_parts(data, outcome));

/// What a server makes of the bytes, in parts of this length, and what it says.
fn outcome(data: &[u8], part: usize) -> (Vec<Event>, Vec<u8>) {
    let options = Options {
        max_streams: Some(4),
        max_head_bytes: 1000,
        max_idle_frames: 50,
        ..Options::default()
    };
    let mut connection = Connection::new(options);
    let mut input = BytesMut::from(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"[..]);
    let (mut events, mut said) = (Vec::new(), Vec::new());
    for part in data.chunks(part) {
        input.extend_from_slice(part);
        loop {
            let Ok(Some(event)) = connection.next(&mut input, Duration::ZERO) else {
                break;
            };
            match &event {
                Event::Data { stream, data, ends } => {
                    connection.release(*stream, data.len());
                    if *ends {
                        connection.head(*stream, &Block::response(200), false);
                        connection.data(*stream, Bytes::from_static(&[7; 3000]));
                        connection.finish(*stream, Some(&Block::trailers()));
                    }
                }
                Event::Head {
                    stream, ends: true, ..
                } => {
                    connection.head(*stream, &Block::response(404), true);
                }
                _ => {}
            }
            events.push(event);
            // At once, so that it does not matter what came together.
            hear(&mut connection, &mut said);
        }
    }
    (events, said)
}
