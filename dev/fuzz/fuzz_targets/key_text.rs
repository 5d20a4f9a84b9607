//! Keys must survive the text form that the diagnosis reports use.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_server::fuzzing::key_text(data));
