//! Failpoint settings must be rejected or parsed without a panic.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|text: &str| {
    varve_server::fuzzing::failpoint_settings(text);
});
