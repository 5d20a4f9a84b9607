//! Times and ages must be rejected or survive a round trip.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| {
    varve_tools::fuzzing::point_in_time(data);
});
