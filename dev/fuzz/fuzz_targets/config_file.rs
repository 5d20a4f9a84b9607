//! Any text as a configuration file, up to the flags it stands for.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| {
    varve_server::fuzzing::config_file(data);
});
