//! No request may stop or hang a member, and its log must replay to the same state.
//!
//! A whole member needs more memory than the other targets' allocator allows, so libFuzzer's limit applies instead.
#![no_main]
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    varve_server::fuzzing::member_requests(data);
});
