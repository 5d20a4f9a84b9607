//! Any bytes in the files of a log-structured store: opening, reading, checking, writing and copying end, without a
//! panic. What an input means is in the file that the engine's own tests share.
#![no_main]
use libfuzzer_sys::fuzz_target;

#[path = "../../../backend-lsm/tests/it/any_bytes.rs"]
mod any_bytes;

fuzz_target!(|data: &[u8]| {
    any_bytes::try_store(data);
});
