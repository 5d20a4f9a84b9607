//! Valid sessions, step by step, beside the model that the crate's own tests use.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Its allocator.
use varve_fuzz as _;

#[path = "../../../wire/tests/it/client.rs"]
#[allow(dead_code, reason = "other tests need the rest")]
mod client;
#[path = "../../../wire/tests/it/session.rs"]
mod session;

use session::{Session, Step};

fuzz_target!(|data: &[u8]| {
    let mut session = Session::new();
    for step in data.as_chunks::<3>().0 {
        let [kind, which, size] = *step;
        // Small sizes and large ones.
        let size = u32::from(size) << (kind >> 3 & 7);
        session.take(match kind & 7 {
            0 | 1 => Step::Ask {
                answer: size,
                data: usize::from(which) * 8,
            },
            2 => Step::Cancel(which.into()),
            3 => Step::OpenStream(which.into(), size + 1),
            4 => Step::OpenConnection(size + 1),
            5 => Step::Resize(size),
            6 => Step::Deliver(size as usize),
            _ => Step::Read(size as usize),
        });
    }
    session.finish();
});
