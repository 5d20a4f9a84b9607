//! Arbitrary bytes as PEM files, certificates, chains and CRLs.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Installs the memory-limited allocator.
use varve_fuzz as _;

fuzz_target!(|data: &[u8]| varve_tls::fuzzing::certificates(data));
