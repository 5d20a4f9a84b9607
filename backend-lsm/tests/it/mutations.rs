//! Changed files, as the fuzz target has them: some thousand in every run, more with `VARVE_LSM_MUTATIONS`.
use crate::any_bytes::try_store;
use crate::common::Numbers;

#[test]
fn no_change_of_the_files_makes_a_store_panic() {
    let wanted = std::env::var("VARVE_LSM_MUTATIONS").ok();
    let wanted: u64 = wanted.map_or(3000, |wanted| wanted.parse().unwrap());
    assert!(try_store(false, &[]) && try_store(true, &[]));
    let mut opened = 0;
    for seed in 0..wanted {
        let mut numbers = Numbers(0x9e37_79b9 + seed);
        numbers.below(2);
        let edits = 1 + numbers.below(4);
        let input: Vec<u8> = (0..4 * edits)
            .map(|_| u8::try_from(numbers.below(256)).unwrap())
            .collect();
        let outcome = std::panic::catch_unwind(|| try_store(seed % 3 == 0, &input));
        opened += u64::from(outcome.unwrap_or_else(|_| panic!("input {input:?}")));
    }
    println!("{opened} of {wanted} stores opened");
    assert!(
        opened * 10 > wanted,
        "{opened} opened: the rest tests nothing but checksums"
    );
}
