//! Keeps the largest entries of a table in bounded memory.
use std::collections::HashMap;
use std::hash::Hash;

/// Removes and returns all but the `keep` entries with the highest rank.
pub(super) fn evict<K: Eq + Hash, V>(
    map: &mut HashMap<K, V>,
    keep: usize,
    rank: impl Fn(&V) -> u64,
) -> Vec<(K, V)> {
    if map.len() <= keep {
        return Vec::new();
    }
    let mut entries: Vec<_> = map.drain().collect();
    entries.select_nth_unstable_by_key(keep, |(_, value)| std::cmp::Reverse(rank(value)));
    let evicted = entries.split_off(keep);
    map.extend(entries);
    evicted
}
