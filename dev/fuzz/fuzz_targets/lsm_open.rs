//! Any bytes in the files of a log-structured store: opening, reading, checking, writing and copying end, without a
//! panic. The first byte selects the format version, and the file that the engine's own tests share explains the rest.
#![no_main]
use libfuzzer_sys::fuzz_target;

#[path = "../../../backend-lsm/tests/it/any_bytes.rs"]
mod any_bytes;

fuzz_target!(|data: &[u8]| {
    if let [version, edits @ ..] = data {
        any_bytes::try_store(version % 2 == 1, edits);
    }
});
