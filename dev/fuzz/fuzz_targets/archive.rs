//! Archive object names and log segments must not panic the parsers, and must survive a round trip.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_archive::fuzz(data));
