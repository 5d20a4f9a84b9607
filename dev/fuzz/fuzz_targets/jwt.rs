//! Any bytes as a token, and as header and claims of one that is signed: nobody's, or whose it says.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Its allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_server::fuzzing::token(data));
