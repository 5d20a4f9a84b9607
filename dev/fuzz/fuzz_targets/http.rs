//! Connections of any bytes to a client URL: HTTP/1 and 2, the operational endpoints, the JSON gateway, WebSockets.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Its allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_server::fuzzing::connection(data));
