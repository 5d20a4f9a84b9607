//! The cgroup's memory limit must come only from limit files below a mount point.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| {
    varve_server::fuzzing::cgroup_limit(data);
});
