//! varvectl's flag and transaction parsers must not panic on any input.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Provides the allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_tools::fuzzing::command_line(data));
