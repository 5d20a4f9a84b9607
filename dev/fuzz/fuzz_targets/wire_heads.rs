//! Any bytes as header blocks of one connection. What they say is encoded and decoded again.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Its allocator.
use varve_fuzz as _;
use varve_wire::hpack::{Block, Decoder};

fuzz_target!(|data: &[u8]| {
    let mut decoder = Decoder::default();
    for block in data.split(|byte| *byte == b'\n') {
        let mut fields = Vec::new();
        if decoder.decode(block, |field| fields.push(field)).is_err() {
            return;
        }
        assert!(fields.len() <= block.len());
        let mut again = Block::trailers();
        for field in &fields {
            // Names are texts on this way.
            let Ok(name) = std::str::from_utf8(&field.name) else {
                return;
            };
            again = again.with(name, &field.value);
        }
        let before = decoder.changes();
        let mut expected = fields.into_iter();
        decoder
            .decode(again.as_bytes(), |field| {
                assert_eq!(expected.next(), Some(field))
            })
            .expect("what is encoded can be decoded");
        assert!(expected.next().is_none() && decoder.changes() == before);
    }
});
