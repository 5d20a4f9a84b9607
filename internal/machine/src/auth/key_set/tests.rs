use proptest::prelude::*;

use super::*;

fn set(ranges: &[(&'static str, &'static str)]) -> KeySet {
    let ranges: Vec<(Bytes, Bytes)> = ranges
        .iter()
        .map(|(key, end)| {
            (
                Bytes::from_static(key.as_bytes()),
                Bytes::from_static(end.as_bytes()),
            )
        })
        .collect();
    KeySet::new(ranges.iter().map(|(key, end)| (key, end)))
}

#[test]
fn a_single_key_permits_itself_alone() {
    let keys = set(&[("foo", "")]);
    assert!(keys.contains(b"foo", b""));
    assert!(!keys.contains(b"fo", b""));
    assert!(!keys.contains(b"foo1", b""));
    assert!(!keys.contains(b"foo", b"fop"));
    assert!(!keys.contains(b"foo", b"\0"));
}

#[test]
fn ranges_that_touch_permit_what_spans_them() {
    let keys = set(&[("b", "c"), ("a", "b"), ("x", "")]);
    assert!(keys.contains(b"a", b"c"));
    assert!(keys.contains(b"abc", b"bcd"));
    assert!(!keys.contains(b"a", b"ca"));
    assert!(!keys.contains(b"a", b"y"));
}

#[test]
fn an_open_end_permits_everything_behind_it() {
    let keys = set(&[("m", "\0")]);
    assert!(keys.contains(b"m", b"\0"));
    assert!(keys.contains(b"zzz", b""));
    assert!(!keys.contains(b"l", b"\0"));
    assert!(set(&[("\0", "\0")]).contains(b"\0", b"\0"));
}

#[test]
fn nothing_is_permitted_by_no_permission() {
    assert!(!KeySet::default().contains(b"a", b""));
    assert!(!KeySet::default().contains(b"\0", b"\0"));
}

/// Over short keys of two letters, every key can be looked at.
fn keys() -> Vec<Vec<u8>> {
    let mut all = vec![Vec::new()];
    for length in 0..4 {
        let longer: Vec<Vec<u8>> = all
            .iter()
            .filter(|key| key.len() == length)
            .flat_map(|key| [1, 2].map(|letter| [key.as_slice(), &[letter]].concat()))
            .collect();
        all.extend(longer);
    }
    all.retain(|key| !key.is_empty());
    all.sort();
    all
}

proptest! {
    #[test]
    fn a_range_is_permitted_if_each_of_its_keys_is(
        permissions in proptest::collection::vec((0..30_usize, 0..31_usize), 0..6),
        begin in 0..30_usize,
        end in 0..30_usize,
    ) {
        let keys = keys();
        let mut granted = Vec::new();
        for (from, to) in permissions {
            match keys.get(to) {
                Some(to) if *to > keys[from] => granted.push((Bytes::from(keys[from].clone()), Bytes::from(to.clone()))),
                Some(_) => granted.push((Bytes::from(keys[from].clone()), Bytes::new())),
                None => granted.push((Bytes::from(keys[from].clone()), Bytes::from_static(OPEN_END))),
            }
        }
        let set = KeySet::new(granted.iter().map(|(key, end)| (key, end)));
        let has = |key: &[u8]| granted.iter().any(|(from, to)| match to.as_ref() {
            [] => key == from.as_ref(),
            OPEN_END => key >= from.as_ref(),
            to => key >= from.as_ref() && key < to,
        });
        for key in &keys {
            prop_assert_eq!(set.contains(key, b""), has(key));
        }
        if begin < end && set.contains(&keys[begin], &keys[end]) {
            prop_assert!(keys[begin..end].iter().all(|key| has(key)));
        }
    }
}
