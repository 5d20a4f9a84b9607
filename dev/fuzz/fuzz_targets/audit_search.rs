//! Corrupt audit log lines must not hide later records or invent authors.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| {
    varve_server::fuzzing::audit_search(data);
});
