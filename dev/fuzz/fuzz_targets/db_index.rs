//! Arbitrary records with valid checksums in the file of the key index. Nothing panics or hangs.
#![no_main]
use libfuzzer_sys::fuzz_target;

#[path = "../../../mvcc/tests/it/db/any_index.rs"]
mod any_index;

fuzz_target!(|data: &[u8]| {
    any_index::try_index(data);
});
