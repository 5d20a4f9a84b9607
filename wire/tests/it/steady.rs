//! A repeated request allocates nothing.

use bytes::Bytes;
use varve_wire::hpack::Block;
use varve_wire::{Event, Options};

use super::client::*;

/// All responses together must fit into the initial connection window, because the client never extends it.
const ROUNDS: u32 = 50;

#[test]
fn a_repeated_request_allocates_nothing() {
    let mut client = Client::new(Options::default());
    let head = Block::response(200).with("content-type", "application/grpc");
    let status = Block::trailers().with("grpc-status", "0");
    let message = Bytes::from_static(&[0; 40]);
    let mut next = 1;
    let mut run = || {
        // Eight streams at a time, as a busy client has them.
        for _ in 0..ROUNDS {
            for stream in 0..8 {
                client.send(HEADERS, END_HEADERS, next + 2 * stream, POST);
                client.send(DATA, END_STREAM, next + 2 * stream, &[0; 100]);
            }
            next += 16;
            while let Some(event) = client
                .connection
                .next(&mut client.input, client.now)
                .unwrap()
            {
                if let Event::Data { stream, data, .. } = event {
                    client.connection.release(stream, data.len());
                    client.connection.head(stream, &head, false);
                    client.connection.data(stream, message.clone());
                    client.connection.finish(stream, Some(&status));
                }
            }
            let mut slices = [std::io::IoSlice::new(&[]); 4];
            let count = client.connection.output(&mut slices);
            let bytes = slices[..count].iter().map(|slice| slice.len()).sum();
            client.connection.wrote(bytes);
            assert!(bytes > 8 * 40 && client.connection.streams() == 0);
        }
    };
    // The counts cover this thread only. The first run grows the buffers.
    assert_ne!(allocation_counter::measure(&mut run).count_total, 0);
    assert_eq!(allocation_counter::measure(&mut run).count_total, 0);
}
