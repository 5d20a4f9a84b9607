use super::*;

/// How many samples there are at this address.
fn samples(address: usize) -> usize {
    usize::from(SAMPLES.lock().contains_key(&address))
}

#[test]
fn one_allocation_in_so_many_bytes_is_kept_until_it_is_freed() {
    // Addresses that no block of this process has.
    let (small, large) = (16, 32);
    allocated(large, PERIOD_BYTES);
    assert_eq!(samples(large), 0, "nobody watches");
    watch();
    allocated(small, 1);
    assert_eq!(samples(small), 0, "the next sample is far");
    allocated(large, PERIOD_BYTES);
    assert_eq!(samples(large), 1);
    assert!(profile().unwrap().starts_with(&[0x1f, 0x8b]));
    let calls = SAMPLES.lock()[&large].calls.clone();
    let names: Vec<Frame> = calls.into_iter().flat_map(named).collect();
    let here = "one_allocation_in_so_many_bytes_is_kept_until_it_is_freed";
    assert!(
        names.iter().any(|place| place.function.contains(here)),
        "{names:?}"
    );
    freed(small);
    freed(large);
    assert_eq!(samples(large), 0);
}
