//! The flags for limits and auditing must be rejected or survive a round trip.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| {
    varve_server::fuzzing::limit_flags(data);
});
