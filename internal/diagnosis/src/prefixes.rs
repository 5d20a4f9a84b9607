//! Groups keys by prefix, whatever their naming scheme.
//!
//! [`group_of`] assigns a key to a group by its name alone. With IDs in the names, that leaves many small groups, which
//! [`merge_small`] combines under their common prefix. Each key is counted in exactly one group.
use crate::reports::Usage;

const MAX_PREFIX_BYTES: usize = 256;
/// A prefix with more groups than this absorbs those that have less than one part in this many of its weight.
const MAX_GROUPS: usize = 64;
/// The largest groups that stay separate in any case, so that every prefix can be broken down.
const MIN_GROUPS: usize = 32;

/// The totals of a group of keys.
pub trait Group: Default {
    /// Two measures of importance, such as size and growth. A group that stands out in either stays separate.
    fn weights(&self) -> [u64; 2];

    /// Adds another group's totals.
    fn absorb(&mut self, other: Self);
}

impl Group for Usage {
    fn weights(&self) -> [u64; 2] {
        [self.cost, self.rejected]
    }

    fn absorb(&mut self, other: Self) {
        *self += other;
    }
}

/// The directory of `key`, at most two levels below its first `base` bytes. Levels end in `/`, or in `:` if there is no
/// slash. A key in no directory is its own group.
pub fn group_of(key: &[u8], base: usize) -> &[u8] {
    let key = &key[..key.len().min(base.saturating_add(MAX_PREFIX_BYTES))];
    let directory = |separator| {
        let ends = (base.saturating_add(1)..key.len()).filter(|at| key[*at] == separator);
        ends.take(2).last().map(|at| &key[..=at])
    };
    directory(b'/').or_else(|| directory(b':')).unwrap_or(key)
}

/// Reduces groups with distinct names to fewer than 200, without changing their total. All names must share their
/// first `base` bytes.
pub fn merge_small<G: Group>(
    groups: impl IntoIterator<Item = (Vec<u8>, G)>,
    base: usize,
) -> Vec<(Vec<u8>, G)> {
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    merge_below(groups, base, 0)
}

/// Merges sorted groups that share `len` bytes, the longest prefixes first.
fn merge_below<G: Group>(groups: Vec<(Vec<u8>, G)>, len: usize, depth: usize) -> Vec<(Vec<u8>, G)> {
    if groups.len() <= MAX_GROUPS {
        return groups;
    }
    let mut merged = Vec::new();
    let mut groups = groups.into_iter().peekable();
    while let Some(first) = groups.next() {
        let Some(end) = segment_end(&first.0, len).filter(|_| depth < MAX_PREFIX_BYTES) else {
            merged.push(first);
            continue;
        };
        let mut run = vec![first];
        while let Some(next) = groups.next_if(|next| {
            next.0.starts_with(&run[0].0[..end]) && segment_end(&next.0, len) == Some(end)
        }) {
            run.push(next);
        }
        merged.extend(merge_below(run, end, depth + 1));
    }
    if merged.len() > MAX_GROUPS {
        absorb_small(&mut merged, len, if depth == 0 { MIN_GROUPS } else { 0 });
    }
    // A merged group can have the name of an existing one.
    merged.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    merged.dedup_by(|next, first| {
        let is_same = next.0 == first.0;
        if is_same {
            first.1.absorb(std::mem::take(&mut next.1));
        }
        is_same
    });
    merged
}

/// The end of the segment at `start`: after a punctuation mark, or between a word and a number.
fn segment_end(name: &[u8], start: usize) -> Option<usize> {
    let rest = name.get(start..)?;
    let letters = rest
        .iter()
        .take_while(|byte| byte.is_ascii_alphabetic())
        .count();
    // The leading letters of a hexadecimal ID are not a word.
    if rest.get(letters)?.is_ascii_digit() && !rest[..letters].iter().all(u8::is_ascii_hexdigit) {
        return Some(start + letters);
    }
    Some(start + rest.iter().position(u8::is_ascii_punctuation)? + 1)
}

/// Replaces the small groups, except for the `keep` largest, with one that is named after their common prefix.
fn absorb_small<G: Group>(groups: &mut Vec<(Vec<u8>, G)>, len: usize, keep: usize) {
    let thresholds = [0, 1].map(|measure| {
        let weights = groups.iter().map(|(_, group)| group.weights()[measure]);
        weights
            .fold(0, u64::saturating_add)
            .div_ceil(MAX_GROUPS as u64)
            .max(1)
    });
    groups.sort_by_key(|(_, group)| std::cmp::Reverse(group.weights()));
    let small = groups.extract_if(keep.., |(_, group)| {
        let [first, second] = group.weights();
        first < thresholds[0] && second < thresholds[1]
    });
    let rest = small.reduce(|(mut name, mut sum), (other, group)| {
        name.truncate(name.iter().zip(&other).take_while(|(a, b)| a == b).count());
        while name.len() > len && name.last().is_some_and(u8::is_ascii_digit) {
            name.pop();
        }
        sum.absorb(group);
        (name, sum)
    });
    groups.extend(rest);
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    impl Group for [u64; 2] {
        fn weights(&self) -> [u64; 2] {
            *self
        }

        fn absorb(&mut self, other: Self) {
            *self = [self[0] + other[0], self[1] + other[1]];
        }
    }

    #[test]
    fn keys_are_grouped_by_two_directory_levels() {
        for (key, base, expected) in [
            ("/registry/pods/default/web", 0, "/registry/pods/"),
            ("/registry/pods/default/web", 15, "/registry/pods/default/"),
            ("/a/b:c", 0, "/a/"),
            ("/a/b", 3, "/a/b"),
            ("a/b/c/d", 0, "a/b/"),
            ("session:1", 0, "session:"),
            ("/a", 0, "/a"),
            ("", 0, ""),
        ] {
            assert_eq!(group_of(key.as_bytes(), base), expected.as_bytes());
        }
        assert_eq!(group_of(&[b'x'; 9000], 0).len(), MAX_PREFIX_BYTES);
    }

    #[test]
    fn the_largest_family_comes_first_and_a_growing_key_stays_visible() {
        for (pattern, expected) in [
            ("session:N", "session:"),
            ("user:N:name", "user:"),
            ("job-H", "job-"),
            ("com.example.N", "com.example."),
            ("keyN", "key"),
            ("/lock_N", "/lock_"),
            ("/sessions/H/data", "/sessions/"),
            ("tenant:N/a/b", "tenant:"),
            ("H", ""),
        ] {
            let mut groups =
                HashMap::from([(b"/config/".to_vec(), [1000, 0]), (b"hot".to_vec(), [0, 1])]);
            for id in 0..5000_u64 {
                let hash = format!("{:016x}", id.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let key = pattern
                    .replace('N', &format!("{id:06}"))
                    .replace('H', &hash);
                groups
                    .entry(group_of(key.as_bytes(), 0).to_vec())
                    .or_default()[0] += 1;
            }
            let merged = merge_small(groups, 0);
            let (name, [weight, _]) = merged.iter().max_by_key(|(_, group)| *group).unwrap();
            assert_eq!(String::from_utf8_lossy(name), expected);
            assert!(*weight > 4900 && merged.len() < 200, "{pattern}");
            assert_eq!(merged.iter().map(|(_, group)| group[0]).sum::<u64>(), 6000);
            assert!(merged.contains(&(b"hot".to_vec(), [0, 1])), "{pattern}");
        }
    }
}
