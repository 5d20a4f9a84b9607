//! Arbitrary keys of typed keyspaces. Each is rejected or is the only encoding of its key, and sorts as that does.
#![no_main]
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use varve_mvcc::Db;

#[path = "../../../mvcc/tests/it/db/any_key.rs"]
mod any_key;

static DB: LazyLock<Db> = LazyLock::new(|| Db::in_memory().unwrap());

fuzz_target!(|data: &[u8]| {
    any_key::try_keys(&DB, data);
});
