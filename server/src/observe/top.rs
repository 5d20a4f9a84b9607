//! Groups keys by prefix, and keeps the largest groups in bounded memory.
use std::collections::HashMap;
use std::hash::Hash;

const MAX_PREFIX_BYTES: usize = 256;

/// The directory of `key`, at most two levels below its first `base` bytes. A key in no such directory is its own
/// prefix.
pub(super) fn prefix(key: &[u8], base: usize) -> &[u8] {
    let key = &key[..key.len().min(base + MAX_PREFIX_BYTES)];
    let slashes = key
        .iter()
        .enumerate()
        .skip(base + 1)
        .filter(|(_, byte)| **byte == b'/');
    slashes.take(2).last().map_or(key, |(at, _)| &key[..=at])
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_grouped_by_two_directory_levels() {
        for (key, base, expected) in [
            ("/registry/pods/default/web", 0, "/registry/pods/"),
            ("/registry/pods/default/web", 15, "/registry/pods/default/"),
            ("/a/b", 0, "/a/"),
            ("/a/b", 3, "/a/b"),
            ("a/b/c/d", 0, "a/b/"),
            ("/a", 0, "/a"),
            ("", 0, ""),
        ] {
            assert_eq!(prefix(key.as_bytes(), base), expected.as_bytes());
        }
        assert_eq!(prefix(&[b'x'; 9000], 0).len(), MAX_PREFIX_BYTES);
    }
}
