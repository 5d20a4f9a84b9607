//! Mutated inputs for the tests of fuzz targets.

/// Returns `valid`, followed by `count` copies with one to four random edits each. The sequence is always the same.
pub fn mutations(valid: &[u8], count: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut state = 1_u64;
    let mut below = move |bound: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(state >> 33).unwrap_or(0) % bound
    };
    let mutated = (0..count).map(move |_| {
        let mut input = valid.to_vec();
        for _ in 0..=below(4) {
            if input.is_empty() {
                break;
            }
            let (at, other) = (below(input.len()), valid[below(valid.len())]);
            match below(8) {
                0 => input.truncate(at),
                1 | 2 => input[at] ^= 1 << below(8),
                3 | 4 => input[at] = other,
                5 | 6 => input.insert(at, other),
                _ => {
                    input.remove(at);
                }
            }
        }
        input
    });
    std::iter::once(valid.to_vec()).chain(mutated)
}
