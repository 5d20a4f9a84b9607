//! Arbitrary entries in the log of an embedded database. Opening applies all of them or fails, and loses no data.
#![no_main]
use libfuzzer_sys::fuzz_target;

#[path = "../../../mvcc/tests/it/db/any_log.rs"]
mod any_log;

fuzz_target!(|data: &[u8]| {
    any_log::try_log(data);
});
